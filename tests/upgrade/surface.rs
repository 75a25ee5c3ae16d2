//! Every command, flag and JSON field of a release still exists, with its type.

use crate::load::TIMEOUT;
use anyhow::{Context as _, Result};
use nacre_tests::cluster::{Cluster, alone};
use nacre_tests::releases;
use nacre_tests::tool::{nacre, run};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

/// Run in this order with `--json`. One that a release does not have is not compared for it.
const COMMANDS: &str = include_str!("commands.txt");

/// What `--help` shows of a program.
#[derive(Default)]
struct Surface {
    /// Commands, and their flags with the number of values. Both include their aliases.
    offered: BTreeSet<String>,
    needed: BTreeMap<String, Needed>,
}

/// What a command must be given.
#[derive(Default)]
struct Needed {
    /// The names of each required flag.
    flags: Vec<Vec<String>>,
    arguments_min: usize,
    arguments_max: usize,
}

/// The entries of a help text, each with its heading and joined into one line.
fn entries(help: &str) -> Vec<(&str, String)> {
    let (mut heading, mut entries) = ("", Vec::<(&str, String)>::new());
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let (indent, text) = (line.len() - line.trim_start().len(), line.trim());
        let is_long_flag = heading == "Options:" && indent == 6 && text.starts_with('-');
        if indent == 0 {
            heading = text;
        } else if indent == 2 || is_long_flag {
            entries.push((heading, format!("{text}  ")));
        } else if let Some((_, entry)) = entries.last_mut() {
            *entry = format!("{entry}{text} ");
        }
    }
    entries
}

fn aliases(entry: &str) -> Vec<&str> {
    let list = entry.split_once("[alias").and_then(|(_, rest)| rest.split([':', ']']).nth(1));
    list.map_or(Vec::new(), |list| list.split(',').map(str::trim).collect())
}

fn read_help(program: &Path, words: &str, surface: &mut Surface) -> Result<()> {
    let help = run(Command::new(program).args(words.split_whitespace()).arg("--help"))?;
    let usage = help.lines().find(|line| line.starts_with("Usage:")).context("no usage")?;
    let mut needed = Needed::default();
    for (heading, entry) in entries(&help) {
        let head = entry.split("  ").next().unwrap_or_default();
        match heading {
            "Arguments:" => {
                needed.arguments_min += usize::from(head.starts_with('<'));
                needed.arguments_max += if head.ends_with("...") { 100 } else { 1 };
            }
            "Options:" => {
                let values = head.matches('<').count();
                let flags = head.split([' ', ',']).filter(|word| word.starts_with('-'));
                let flags = Vec::from_iter(flags.chain(aliases(&entry)).map(String::from));
                let offered = flags.iter().map(|flag| format!("{words} {flag} ({values} values)"));
                surface.offered.extend(offered);
                if usage.split(' ').any(|word| flags.iter().any(|flag| flag == word)) {
                    needed.flags.push(flags);
                }
            }
            "Examples:" | "Spellings:" => {}
            // Every other heading is that of a group of commands.
            _ if head == "help" => {}
            _ => {
                for name in [head].into_iter().chain(aliases(&entry)) {
                    let command = format!("{words} {name}");
                    read_help(program, &command, surface)?;
                    surface.offered.insert(command);
                }
            }
        }
    }
    surface.needed.insert(words.into(), needed);
    Ok(())
}

fn surface(program: &Path) -> Result<Surface> {
    let mut surface = Surface::default();
    read_help(program, "", &mut surface)?;
    Ok(surface)
}

#[test]
fn no_command_or_flag_of_a_release_is_gone() -> Result<()> {
    let new = surface(&nacre())?;
    let reference = include_str!("../../docs/reference/cli.md").lines();
    for words in reference.filter_map(|line| line.split_once("## nacre ")).map(|it| it.1) {
        assert!(new.offered.contains(&format!(" {words}")), "help does not lead to '{words}'");
    }

    for release in releases::built() {
        let old = surface(&release.program)?;
        assert!(old.offered.contains(" image create --size (1 values)"));
        let mut broken: Vec<String> = old.offered.difference(&new.offered).cloned().collect();
        for (command, before) in &old.needed {
            let was_needed = |names: &Vec<String>| {
                before.flags.iter().any(|old| old.iter().all(|name| names.contains(name)))
            };
            let holds = |now: &Needed| {
                now.flags.iter().all(was_needed)
                    && now.arguments_min <= before.arguments_min
                    && now.arguments_max >= before.arguments_max
            };
            if !new.needed.get(command).is_some_and(holds) {
                broken.push(format!("{command} takes other arguments"));
            }
        }
        assert!(broken.is_empty(), "since {}: {broken:#?}", release.commit);
    }
    Ok(())
}

/// Adds the places where `new` lacks a field of `old`, or has another type. Null has any type.
fn differences(path: &str, old: &Value, new: &Value, found: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            // Keys that are data: health codes, versions and names of daemons.
            let is_field = |key: &str| key.starts_with(char::is_lowercase) && !key.contains('.');
            for (key, value) in old.iter().filter(|(key, _)| is_field(key)) {
                match new.get(key) {
                    Some(now) => differences(&format!("{path}.{key}"), value, now, found),
                    None => found.push(format!("{path}.{key} is gone")),
                }
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            // An element must have one of its kind, wherever that stands.
            for element in old.iter().filter(|_| !new.is_empty()) {
                let compared = new.iter().map(|now| {
                    let mut own = Vec::new();
                    differences(&format!("{path}[]"), element, now, &mut own);
                    own
                });
                found.extend(compared.min_by_key(Vec::len).unwrap_or_default());
            }
        }
        (Value::Null, _) | (_, Value::Null) => {}
        _ if std::mem::discriminant(old) == std::mem::discriminant(new) => {}
        _ => found.push(format!("{path} was {old}, and is {new}")),
    }
}

fn answers(program: &Path, options: &[&str]) -> Result<BTreeMap<&'static str, Result<Value>>> {
    let cluster = Cluster::of(program.into(), options)?;
    std::fs::write(cluster.path("raw"), [1; 5000])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "4"])?;
    cluster.wait_clean(TIMEOUT)?;
    let answer = |line: &'static str| {
        let words: Vec<&str> = line.split(' ').chain(["--json"]).collect();
        let printed = cluster.nacre(&words);
        (line, printed.map(|text| serde_json::from_str(&text).unwrap_or_default()))
    };
    Ok(COMMANDS.lines().map(answer).collect())
}

#[test]
fn no_json_field_of_a_release_is_gone() -> Result<()> {
    let _alone = alone();
    let new = answers(&nacre(), &["--size", "1G"])?;
    for (line, answer) in &new {
        assert!(answer.is_ok(), "{line}: {answer:?}");
    }
    for release in releases::built() {
        let (mut broken, mut compared) = (Vec::new(), 0);
        for (line, old) in answers(&release.program, &["--size", "1G"]).context(release.commit)? {
            let (Ok(old), Ok(new)) = (old, &new[line]) else { continue };
            if new.is_null() && !old.is_null() {
                broken.push(format!("{line} prints no JSON"));
            }
            differences(&format!("{line}: "), &old, new, &mut broken);
            compared += 1;
        }
        broken.dedup();
        assert!(compared * 2 > new.len(), "{} ran only {compared} commands", release.commit);
        assert!(broken.is_empty(), "since {}: {broken:#?}", release.commit);
    }
    Ok(())
}

#[test]
fn a_missing_field_and_another_type_are_found() {
    let mut found = Vec::new();
    let old = json!({"list": [{"size": 1, "name": "a"}], "kept": null});
    differences("", &old, &json!({"list": [{"size": "1"}], "kept": 1, "more": 2}), &mut found);
    found.sort();
    assert_eq!(found, [".list[].name is gone", ".list[].size was 1, and is \"1\""]);
}
