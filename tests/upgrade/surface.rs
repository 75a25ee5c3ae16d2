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
    /// Commands, and their flags with the number of values.
    offered: BTreeSet<String>,
    /// By command, the flags that must be given, and the number of arguments that must and may be.
    needed: BTreeMap<String, (BTreeSet<String>, usize, usize)>,
}

fn read_help(program: &Path, words: &str, surface: &mut Surface) -> Result<()> {
    let help = run(Command::new(program).args(words.split_whitespace()).arg("--help"))?;
    let (mut section, mut needed) = ("", (BTreeSet::new(), 0, 0));
    for line in help.lines() {
        let (indent, text) = (line.len() - line.trim_start().len(), line.trim());
        let head = text.split("  ").next().unwrap_or_default();
        match (indent, section) {
            (0, _) if text.starts_with("Usage:") => {
                needed
                    .0
                    .extend(text.split(' ').filter(|word| word.starts_with('-')).map(String::from));
            }
            (0, _) if !text.is_empty() => section = text,
            (2, "Commands:") if head != "help" => {
                let command = format!("{words} {head}");
                read_help(program, &command, surface)?;
                surface.offered.insert(command);
            }
            (2, "Arguments:") => {
                needed.1 += usize::from(head.starts_with('<'));
                needed.2 += if head.ends_with("...") { 100 } else { 1 };
            }
            (2 | 6, "Options:") if head.starts_with('-') => {
                let values = head.matches('<').count();
                let flags = head.split([' ', ',']).filter(|word| word.starts_with('-'));
                surface
                    .offered
                    .extend(flags.map(|flag| format!("{words} {flag} ({values} values)")));
            }
            _ => {}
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
    for release in releases::built() {
        let old = surface(&release.program)?;
        assert!(old.offered.contains(" image create --size (1 values)"));
        let mut broken: Vec<String> = old.offered.difference(&new.offered).cloned().collect();
        for (command, (flags, least, most)) in &old.needed {
            let holds = |now: &(BTreeSet<String>, usize, usize)| {
                now.0.is_subset(flags) && now.1 <= *least && now.2 >= *most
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
