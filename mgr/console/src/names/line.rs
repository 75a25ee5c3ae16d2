//! Finds out which argument each word of a command line belongs to, before clap parses the line.
//!
//! It judges nothing. It stops at an option that it does not know, which clap then reports.

use clap::{Arg, Command};
use std::ffi::OsString;

pub struct Line<'a> {
    /// The names of the subcommands, with aliases resolved.
    pub path: Vec<&'a str>,
    /// The last subcommand.
    pub command: &'a Command,
    /// The index of the word after the last subcommand's name.
    pub start: usize,
    pub given: Vec<Given<'a>>,
}

/// One use of an argument.
pub struct Given<'a> {
    pub arg: &'a Arg,
    /// The index of the word that has the value.
    pub index: usize,
    /// What precedes the value in that word, such as `--pool=`.
    pub flag: String,
    /// Empty for an option that takes none.
    pub value: String,
}

impl<'a> Line<'a> {
    pub fn read(root: &'a Command, words: &[OsString]) -> Line<'a> {
        let mut line = Line { path: Vec::new(), command: root, start: 1, given: Vec::new() };
        let mut known = Vec::from_iter(root.get_arguments());
        let mut positionals = root.get_positionals().collect::<Vec<_>>().into_iter().peekable();
        let mut are_options_over = false;

        // A word that is not UTF-8 is no name of an image, subvolume or bucket.
        let texts = words.iter().map(|word| word.to_str().unwrap_or_default());
        let mut texts = texts.enumerate().skip(1);
        while let Some((index, word)) = texts.next() {
            if word == "--" && !are_options_over {
                are_options_over = true;
            } else if word.starts_with('-') && word != "-" && !are_options_over {
                let Some((arg, attached)) = find_option(&known, word) else { break };
                let (index, flag, value) = match attached {
                    Some(value) => (index, &word[..word.len() - value.len()], value),
                    None if !arg.get_action().takes_values() => (index, word, ""),
                    None => texts.next().map_or((index, word, ""), |(at, value)| (at, "", value)),
                };
                line.given.push(Given { arg, index, flag: flag.into(), value: value.into() });
            } else if let Some(command) = line.command.find_subcommand(word) {
                line.path.push(command.get_name());
                line.command = command;
                line.start = index + 1;
                known.retain(|arg| arg.is_global_set());
                known.extend(command.get_arguments());
                positionals = command.get_positionals().collect::<Vec<_>>().into_iter().peekable();
            } else {
                let Some(&arg) = positionals.peek() else { break };
                positionals.next_if(|arg| !matches!(arg.get_action(), clap::ArgAction::Append));
                line.given.push(Given { arg, index, flag: String::new(), value: word.into() });
            }
        }
        line
    }

    /// The last use of an argument.
    pub fn find(&self, id: &str) -> Option<&Given<'a>> {
        self.given.iter().rfind(|given| given.arg.get_id() == id)
    }
}

/// The option that a word names, and its value if the same word has it.
fn find_option<'a, 'w>(known: &[&'a Arg], word: &'w str) -> Option<(&'a Arg, Option<&'w str>)> {
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = long.split_once('=').map_or((long, None), |(n, v)| (n, Some(v)));
        let has_name = |arg: &&&Arg| {
            arg.get_long() == Some(name)
                || arg.get_all_aliases().is_some_and(|it| it.contains(&name))
        };
        return Some((known.iter().find(has_name)?, value));
    }

    let mut letters = word[1..].chars();
    let short = letters.next();
    let value = Some(letters.as_str()).filter(|value| !value.is_empty());
    Some((known.iter().find(|arg| arg.get_short() == short)?, value))
}
