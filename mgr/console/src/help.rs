//! What help texts have beyond clap's: groups of commands, and examples from a text file.

use clap::Command;

/// A heading, and the names of the commands under it.
pub type Group = (&'static str, &'static [&'static str]);

/// Lists the subcommands of a built command under headings, in the order of `groups`.
pub fn with_groups(root: Command, groups: &[Group]) -> Command {
    let names = Vec::from_iter(groups.iter().flat_map(|(_, names)| names.iter().copied()));
    let root = root.mut_subcommands(|command| {
        let position = names.iter().position(|name| *name == command.get_name());
        command.display_order(position.unwrap_or(names.len()))
    });

    // clap has one heading for all subcommands. So it renders the list, aligned and wrapped as
    // usual, and each heading is inserted above its first command.
    let list = root.clone().help_template("{subcommands}").render_help();
    let style = *root.get_styles().get_header();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (plain, styled) in list.to_string().lines().zip(list.ansi().to_string().lines()) {
        let name = plain.strip_prefix("  ").and_then(|entry| entry.split(' ').next());
        if let Some((heading, _)) = groups.iter().find(|(_, names)| names.first().copied() == name)
        {
            template += &format!("\n{style}{heading}:{style:#}\n");
        }
        template += &format!("{styled}\n");
    }
    template += &format!("\n{style}Options:{style:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

/// The sections of a file of examples: the words of a command in brackets, then lines of shell.
pub fn sections(file: &str) -> impl Iterator<Item = (&str, &str)> {
    file.split("\n[").filter_map(|section| section.split_once("]\n"))
}

/// Adds its examples to the help of a command and of all below it. `path` has the words between the
/// program's name and this command's arguments.
pub fn with_examples(mut command: Command, path: &str, sections: &[(&str, &str)]) -> Command {
    if let Some((_, lines)) = sections.iter().find(|(words, _)| *words == path) {
        let indented: String = lines.lines().map(|line| format!("\n  {line}")).collect();
        command = command.after_help(format!("Examples:{indented}"));
    }
    command.mut_subcommands(|inner| {
        let path = format!("{path} {}", inner.get_name());
        with_examples(inner, path.trim_start(), sections)
    })
}
