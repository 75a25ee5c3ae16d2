//! The one spelling of each kind of value works in every command, and the old ones mean the same.
//!
//! The tests find the arguments of a kind by their help texts, so they also cover future ones.

use super::*;
use crate::reference::entries;
use clap::Command;
use nacre_console::times::setting_value;

/// Splits a line of shell whose only syntax is spaces and single quotes.
fn shell_words(line: &str) -> Vec<OsString> {
    let mut words = Vec::new();
    for (index, part) in line.split('\'').enumerate() {
        match index % 2 {
            0 => words.extend(part.split_whitespace().map(OsString::from)),
            _ => words.push(part.into()),
        }
    }
    words
}

pub fn parse_line(line: &str) -> Result<ArgMatches, clap::Error> {
    parse(shell_words(line))
}

/// The subcommands of a line, and the values of the last one's arguments.
fn meaning(mut matches: &ArgMatches) -> Vec<String> {
    let mut parts = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        parts.push(word.to_string());
        matches = inner;
    }
    let ids = matches.ids().map(clap::Id::as_str);
    let ids = ids.filter(|id| matches.try_get_many::<clap::Id>(id).is_err());
    parts.extend(ids.map(|id| format!("{id}={:?}", Vec::from_iter(matches.get_raw(id).unwrap()))));
    parts.sort();
    parts
}

fn number(matches: &ArgMatches, id: &str) -> f64 {
    match matches.subcommand() {
        Some((_, inner)) => number(inner, id),
        None => (matches.try_get_one::<u64>(id).map(|value| *value.unwrap() as f64))
            .unwrap_or_else(|_| *matches.get_one(id).unwrap()),
    }
}

/// Gives a value to the parser of one argument.
fn parse_value(arg: &Arg, text: &str) -> Option<ArgMatches> {
    let alone = Arg::new("value").value_parser(arg.get_value_parser().clone());
    Command::new("nacre").arg(alone).try_get_matches_from(["nacre", "--", text]).ok()
}

/// Each argument that takes a value, with its command and all that help says about it.
fn arguments() -> Vec<(String, Command, Arg, String)> {
    let mut all = Vec::new();
    for entry in entries() {
        for arg in entry.arguments.into_iter().filter(|arg| arg.get_action().takes_values()) {
            let help = arg.get_long_help().or(arg.get_help()).unwrap();
            let text = format!("{arg} {help}").to_lowercase();
            all.push((entry.path.clone(), entry.command.clone(), arg, text));
        }
    }
    all
}

#[test]
fn old_lines_keep_their_meaning_and_bad_ones_are_explained() {
    let cases = include_str!("cases.txt").lines();
    for case in cases.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let parsed = |line: &str| parse_line(&format!("nacre {line}"));
        let valid = |line: &str| parsed(line).unwrap_or_else(|error| panic!("{case}\n{error}"));
        if let Some((line, expected)) = case.split_once(" ! ") {
            let error = parsed(line).expect_err(case).to_string();
            assert!(error.contains(expected), "{case}\n{error}");
        } else if let Some((line, expected)) = case.split_once(" -> ") {
            let (id, value) = expected.split_once(' ').unwrap();
            assert_eq!(number(&valid(line), id).to_string(), value, "{case}");
        } else {
            let (old, new) = case.split_once(" = ").unwrap_or((case, case));
            let untouched =
                Cli::command().try_get_matches_from(shell_words(&format!("nacre {old}")));
            assert_eq!(meaning(&valid(new)), meaning(&untouched.expect(case)), "{case}");
        }
    }
}

#[test]
fn every_image_subvolume_and_bucket_takes_the_one_spelling() {
    let root = Cli::command();
    let mut counts = [0; 3];
    for (path, command, arg, help) in arguments() {
        let says = |parts: &[&str]| parts.iter().any(|part| help.contains(part));
        let has_subvolume = |other: &Arg| other.get_id() == "subvolume" || other.get_id() == "name";
        let kinds = [
            ("image:rbd/a", says(&["pool/image", "image:"]) && !says(&["--file", "<dir>"])),
            (
                "subvolume:files/a",
                says(&["fs/name", "--subvolume <", "subvolume name", "new subvolume"])
                    || arg.to_string() == "<FS>" && command.get_arguments().any(has_subvolume),
            ),
            ("bucket:photos", says(&["<bucket>", "bucket:", "bucket/key"])),
        ];
        for (count, (spelling, is_taken)) in counts.iter_mut().zip(kinds) {
            if !is_taken {
                continue;
            }
            *count += 1;

            // Earlier arguments get the names to which this one is relative.
            let is_before =
                |other: &&Arg| !arg.is_positional() || other.get_index() < arg.get_index();
            let filler = if spelling.starts_with("image") { " rbd/b" } else { " files" };
            let before = filler.repeat(command.get_positionals().filter(is_before).count());
            let flag = arg.get_long().map(|long| format!(" --{long}")).unwrap_or_default();
            let line = shell_words(&format!("{path}{before}{flag} {spelling}"));
            let respelled = respell(&root, line.clone(), role);

            // An argument that is not respelled must have a parser that knows the kinds.
            let knows_kinds = parse_value(&arg, spelling).is_some()
                && parse_value(&arg, spelling.split_once(':').unwrap().1).is_none();
            assert!(respelled.expect(&path) != line || knows_kinds, "{line:?}");
        }
    }
    assert!(counts.iter().all(|&count| count >= 10), "{counts:?}");
}

#[test]
fn every_duration_and_rate_takes_the_one_spelling() {
    let mut counts = [0; 2];
    for (path, _, arg, help) in arguments() {
        let says = |parts: &[&str]| parts.iter().any(|part| help.contains(part));
        let value = |text| parse_value(&arg, text).map(|matches| number(&matches, "value"));
        if says(&["<n>", "<count>"]) || path.ends_with("config set") || path.ends_with("pool set") {
            // Counts, and settings, which have a test of their own.
        } else if says(&["<rate>", "per second"]) {
            assert_eq!(arg.to_string(), "--bandwidth <RATE>", "{path}");
            let values = ["2M", "2M/s", "2MiB/s", "none"].map(value);
            assert_eq!(values, [2_097_152.0, 2_097_152.0, 2_097_152.0, 0.0].map(Some), "{path}");
            counts[0] += 1;
        } else if says(&["<begin-end>"]) {
            // Hours of the day are no duration.
            assert_eq!(["22-6", "2h"].map(|text| parse_value(&arg, text).is_some()), [true, false]);
        } else if says(&["<time>"]) {
            assert!(value("2h").is_some(), "{path} {arg}");
        } else if says(&["duration", "seconds", "minutes", "hours", "days", "how long", "interval"])
        {
            assert!(arg.to_string().contains("DURATION"), "{path} {arg}");
            let hour = ["1h", "60m", "3600s", "3600000ms"].map(value);
            let week = ["1w", "7d", "168h", "604800s"].map(value);
            let agree = |values: [Option<f64>; 4]| values[0].is_some() && values == [values[0]; 4];
            assert!(agree(hour) || agree(week), "{path} {arg}: {hour:?} {week:?}");
            assert_eq!(["1x", "h", "-1h", "1.5h", ""].map(value), [None; 5], "{path} {arg}");
            counts[1] += 1;
        }
    }
    assert!(counts[0] >= 9 && counts[1] >= 25, "{counts:?}");
}

#[test]
fn every_setting_of_time_takes_a_duration() {
    let value = |name, text: &str| setting_value(name, text.into()).ok();
    for option in nacre_mon::options::OPTIONS {
        let expected = match option.description.split(' ').next() {
            Some("Seconds") => "120",
            Some("Milliseconds") => "120000",
            _ => "2m",
        };
        assert_eq!(value(option.name, "2m").unwrap(), expected, "{}", option.name);
        assert_eq!(value(option.name, option.default).unwrap(), option.default);
    }
    for key in ["scrub_min_interval", "deep_scrub_interval", "erasure_idle_seconds"] {
        assert_eq!([value(key, "1d"), value(key, "1ms")], [Some("86400".into()), None]);
    }
}
