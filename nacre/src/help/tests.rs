//! Rules for the help of every command, present and future.

use super::*;
use crate::reference::{Entry, closing_section, entries};
use crate::spelling::tests::parse_line;
use std::collections::BTreeSet;

const READ_ONLY: &str = include_str!("read-only.txt");

/// The words of each command that does something itself, without the program's name.
fn runnable() -> Vec<(String, Command)> {
    let runs = entries().into_iter().filter(|entry| !entry.command.is_subcommand_required_set());
    runs.map(|Entry { path, command, .. }| (path.replacen("nacre ", "", 1), command)).collect()
}

#[test]
fn every_top_level_command_is_in_one_of_at_most_eight_groups() {
    assert!(GROUPS.len() <= 8);
    let root = Cli::command();
    let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
    let mut expected = Vec::from_iter(visible.map(Command::get_name));
    let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.iter().copied()));
    expected.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, expected);

    let help = parse_line("nacre --help").unwrap_err().to_string();
    for (heading, names) in GROUPS {
        let (_, rest) = help.split_once(&format!("\n\n{heading}:\n")).expect(heading);
        let lines = rest.lines().map_while(|line| line.strip_prefix("  "));
        let listed = lines.filter_map(|line| line.split(' ').next());
        assert_eq!(Vec::from_iter(listed.filter(|name| !["", "help"].contains(name))), *names);
    }
}

#[test]
fn every_command_that_changes_something_has_an_example() {
    let lines = READ_ONLY.lines().filter(|line| !line.starts_with('#'));
    let mut read_only = BTreeSet::from_iter(lines.flat_map(|line| line.split(", ")));
    let mut missing = Vec::new();
    for (path, command) in runnable() {
        if !read_only.remove(path.as_str()) && closing_section(&command, "Examples:").is_none() {
            missing.push(path);
        }
    }
    assert!(missing.is_empty(), "add to help/examples.txt or help/read-only.txt: {missing:#?}");
    assert!(read_only.is_empty(), "these are no commands: {read_only:?}");

    let help = parse_line("nacre help image snapshot rm").unwrap_err().to_string();
    assert!(help.contains("Examples:\n  nacre image snap rm "), "{help}");
}

#[test]
fn every_example_parses_and_ends_with_its_command() {
    let mut seen = BTreeSet::new();
    for (path, lines) in sections(EXAMPLES) {
        assert!(seen.insert(path), "[{path}] has two sections");
        assert!(lines.lines().all(|line| line.len() <= 78), "help would wrap a line of [{path}]");

        let mut invoked = Vec::new();
        for line in lines.replace("\\\n", " ").lines() {
            let matches = parse_line(line).unwrap_or_else(|error| panic!("{line}\n{error}"));
            let nested = std::iter::successors(matches.subcommand(), |(_, it)| it.subcommand());
            invoked.push(Vec::from_iter(nested.map(|(word, _)| word)).join(" "));
        }
        let after_preparation = Vec::from_iter(invoked.iter().skip_while(|words| *words != path));
        assert!(!after_preparation.is_empty(), "[{path}] runs only {invoked:?}");
        assert!(after_preparation.iter().all(|words| *words == path), "[{path}]: {invoked:?}");
    }
    assert_eq!(seen.len(), EXAMPLES.lines().filter(|line| line.starts_with('[')).count());
}
