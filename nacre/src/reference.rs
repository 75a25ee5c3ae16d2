//! Generates `cli.md`, `configuration.md` and `health-checks.md` in `docs/reference/`, and checks
//! the help texts that the first is made from.
//!
//! A test fails when its page is stale. With `NACRE_UPDATE_DOCS=1` it rewrites the page instead.

use crate::help::{GROUPS, documented};
use clap::{Arg, ArgAction, Command};
use nacre_mon::options::{Kind, OPTIONS};
use std::path::Path;

const REGENERATE: &str = "NACRE_UPDATE_DOCS=1 cargo test -p nacre reference::";

const CLI_INTRO: &str = "\
# Command line

This page has the same texts as `nacre COMMAND --help`. An option that is listed for `nacre` or for
a group of commands applies to every command below it.

These spellings work in every command. The forms of earlier releases keep their meaning, such as
`FS NAME`, `--subvolume NAME`, or a bare number where an option took one.
";

const CONFIGURATION_INTRO: &str = "\
# Configuration

The monitors store these settings, and running daemons apply a change without a restart.
[`nacre config`](cli.md#nacre-config) shows and changes them. A value has a scope: `global`, a
daemon type such as `osd`, or one daemon such as `osd.3`. The narrowest scope wins.

Addresses and other local settings are in each daemon's
[`settings.toml`](../operations/install-manual.md#daemon-settings). Pools have
[their own settings](cli.md#nacre-pool-set).

| Setting | Read by | Default | Values | Description |
|---|---|---|---|---|
";

const HEALTH_INTRO: &str = "\
# Health checks

`nacre health detail` reports these codes. The overall status is the worst severity among them.
[Monitoring](../operations/monitoring.md#alerts) lists what health does not cover.

| Code | Status | Meaning | Cost | Fix |
|---|---|---|---|---|
";

/// A command that `--help` shows.
pub struct Entry {
    /// What a user types, such as `nacre osd tree`.
    pub path: String,
    pub command: Command,
    /// Without hidden arguments, `--help`, `--version` and the global options of its parents.
    pub arguments: Vec<Arg>,
}

/// All visible commands, each before its subcommands. The first is `nacre` itself.
pub fn entries() -> Vec<Entry> {
    let root = documented(|root| root.disable_help_subcommand(true));
    let mut entries = Vec::new();
    collect(&root, None, "nacre", &mut entries);
    entries
}

fn collect(command: &Command, parent: Option<&Command>, path: &str, entries: &mut Vec<Entry>) {
    let is_listed = |arg: &&Arg| {
        let mut outer = parent.into_iter().flat_map(Command::get_arguments);
        let is_inherited = arg.is_global_set() && outer.any(|other| other.get_id() == arg.get_id());
        let is_built_in = matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
        !(arg.is_hide_set() || is_inherited || is_built_in)
    };
    let mut arguments: Vec<Arg> = command.get_arguments().filter(is_listed).cloned().collect();
    arguments.sort_by_key(|arg| !arg.is_positional());
    entries.push(Entry { path: path.to_string(), command: command.clone(), arguments });
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        collect(child, Some(command), &format!("{path} {}", child.get_name()), entries);
    }
}

/// Restores the final full stop, which clap removes from a doc comment of one paragraph.
fn sentence(text: Option<&clap::builder::StyledStr>) -> String {
    let text = text.map(ToString::to_string).unwrap_or_default();
    if text.is_empty() || text.ends_with('.') { text } else { format!("{text}.") }
}

/// The section at the end of a command's help, if it has this heading.
pub fn closing_section(command: &Command, heading: &str) -> Option<String> {
    let text = command.get_after_help()?.to_string();
    Some(text.strip_prefix(heading)?.replace("\n  ", "\n").trim_start().into())
}

fn code_list<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    let words: Vec<String> = words.into_iter().map(|word| format!("`{word}`")).collect();
    words.join(", ")
}

fn table_row(cells: &[&str]) -> String {
    let cells: Vec<String> =
        cells.iter().map(|cell| cell.replace('|', "\\|").replace('\n', " ")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn argument_row(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let mut text = sentence(arg.get_long_help().or(arg.get_help()));
    let values = arg.get_possible_values();
    if values.len() > 1 {
        let visible = values.iter().filter(|value| !value.is_hide_set());
        text += &format!(" Values: {}.", code_list(visible.map(|value| value.get_name())));
    }
    if let Some(default) = arg.get_default_values().first()
        && arg.get_action().takes_values()
        && !default.is_empty()
    {
        text += &format!(" Default: `{}`.", default.to_string_lossy());
    }
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        text += &format!(" Alias: `--{alias}`.");
    }
    if let Some(variable) = arg.get_env() {
        text += &format!(" Environment: `{}`.", variable.to_string_lossy());
    }
    table_row(&[&format!("{short}`{arg}`"), &text])
}

fn command_section(entry: &Entry) -> String {
    let Entry { path, command, arguments } = entry;
    let heading = if path.split(' ').count() <= 2 { "##" } else { "###" };
    let about = sentence(command.get_long_about().or(command.get_about()));
    let mut text = format!("\n{heading} {path}\n\n{about}\n");
    text.extend(command.get_visible_aliases().map(|alias| format!("\nAlias: `{alias}`.\n")));
    if !arguments.is_empty() {
        let usage = command.clone().render_usage().to_string();
        text += &format!("\n`{}`\n", usage.trim_start_matches("Usage:").trim());
        text += "\n| Argument | Description |\n|---|---|\n";
        text.extend(arguments.iter().map(argument_row));
    }
    if let Some(examples) = closing_section(command, "Examples:") {
        text += &format!("\n```sh\n{examples}\n```\n");
    }
    text
}

fn cli_page() -> String {
    let entries = entries();
    let root = &entries[0].command;
    let spellings = closing_section(root, "Spellings:").unwrap();
    let (table, note) = spellings.split_once("\n\n").unwrap();
    let mut page = format!("{CLI_INTRO}\n```text\n{table}\n```\n\n{note}\n");
    for (heading, names) in GROUPS {
        page += &format!("\n| {heading} | |\n|---|---|\n");
        for name in *names {
            let about = sentence(root.find_subcommand(name).and_then(Command::get_about));
            page += &table_row(&[&format!("[`nacre {name}`](#nacre-{name})"), &about]);
        }
    }
    page.extend(entries.iter().map(command_section));
    page
}

fn configuration_page() -> String {
    let mut page = CONFIGURATION_INTRO.to_string();
    for option in OPTIONS {
        let values = match option.kind {
            Kind::Number { min, max } => format!("{min} to {max}"),
            Kind::Fraction { min, max } => format!("{min:?} to {max:?}"),
            Kind::Bool => code_list(["true", "false"]),
            Kind::Choice(choices) => code_list(choices.iter().copied()),
        };
        let (name, default) = (format!("`{}`", option.name), format!("`{}`", option.default));
        let services = option.services.join(", ");
        page += &table_row(&[&name, &services, &default, &values, option.description]);
    }
    page
}

fn health_page() -> String {
    let mut page = HEALTH_INTRO.to_string();
    for code in nacre_mon::health_codes::ALL {
        let mut fix = code.fix[..1].to_uppercase() + &code.fix[1..];
        if !code.page.is_empty() {
            fix += &format!(" ([details](../{}))", code.page);
        }
        let (name, status) = (format!("`{}`", code.name), format!("`{}`", code.severity));
        page += &table_row(&[&name, &status, code.meaning, code.cost, &fix]);
    }
    page
}

fn check_page(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name);
    let expected = format!("<!-- Generated, do not edit. To update: {REGENERATE} -->\n\n{text}");
    if std::env::var_os("NACRE_UPDATE_DOCS").is_some_and(|value| value == "1") {
        std::fs::write(&path, &expected).unwrap();
    }
    let is_current = std::fs::read_to_string(&path).is_ok_and(|found| found == expected);
    assert!(is_current, "docs/reference/{name} is stale. Regenerate it with: {REGENERATE}");
}

#[test]
fn the_cli_page_is_current() {
    check_page("cli.md", &cli_page());
}

#[test]
fn the_configuration_page_is_current() {
    check_page("configuration.md", &configuration_page());
}

#[test]
fn the_health_page_is_current() {
    check_page("health-checks.md", &health_page());
}

#[test]
fn every_command_and_argument_has_a_help_text() {
    let mut missing = Vec::new();
    for Entry { path, command, arguments } in entries() {
        let bare = arguments.iter().filter(|arg| sentence(arg.get_help()).is_empty());
        missing.extend(bare.map(|arg| format!("{path} {arg}")));
        if sentence(command.get_about()).is_empty() {
            missing.push(path);
        }
    }
    assert!(missing.is_empty(), "these need a doc comment: {missing:#?}");
}
