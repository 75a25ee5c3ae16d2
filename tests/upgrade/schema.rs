//! Every protobuf field of a release still exists, with its number, name and type.

use anyhow::Result;
use nacre_tests::releases;
use nacre_tests::tool::run;
use std::collections::BTreeSet;
use std::process::Command;

/// Encoded by hand, with golden bytes in `protocol/maps/src/encode/blocked.rs`.
const BY_HAND: &str = "maps Blocked ";
/// Types that are in another crate than in some release, as `CRATE TYPE` then and now.
const MOVED: &[(&str, &str)] = &[
    ("history Reach ", "extension Reach "),
    ("osd Exchange ", "extension Exchange "),
    ("osd Served ", "extension Served "),
];

fn at_present_place(field: String) -> String {
    let moved = |(then, now): &(&str, &str)| Some(format!("{now}{}", field.strip_prefix(then)?));
    MOVED.iter().find_map(moved).unwrap_or(field)
}

/// `CRATE TYPE FIELD ATTRIBUTE` for each field, of a commit or of the checkout.
fn fields(commit: Option<&str>) -> Result<BTreeSet<String>> {
    let pattern = r"#\[prost\(|^\s*(pub(\([a-z]+\))? )?(struct|enum) ";
    let mut grep = Command::new("git");
    grep.args(["grep", "--null", "-E", "-A1", "-e", pattern]).arg(commit.unwrap_or("--untracked"));
    let found = run(grep
        .args(["--", "*.rs", ":!*tests.rs", ":!*/tests/*"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")))?;
    let (mut fields, mut owner, mut attribute) = (BTreeSet::new(), "", None);
    for (path, code) in found.lines().filter_map(|line| line.split_once('\0')) {
        let package = path.split("/src/").next().and_then(|path| path.rsplit([':', '/']).next());
        let package = package.unwrap_or("");
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        let mut words = words.filter(|word| !["", "pub", "crate", "super"].contains(word));
        let first = words.next().unwrap_or("");
        if let Some(attribute) = attribute.take() {
            // Each tag of a `oneof` is a field of its own, so one can be added but none removed.
            let (head, tags) = str::split_once(attribute, "tags = ").unwrap_or((attribute, ""));
            for tag in tags.trim_matches(['"', ')', ']']).split(", ") {
                fields.insert(format!("{package} {owner} {first} {head}{tag}"));
            }
        } else if first == "prost" {
            attribute = Some(code.trim());
        } else if ["struct", "enum"].contains(&first) {
            owner = words.next().unwrap_or("");
        }
    }
    Ok(fields)
}

#[test]
fn no_field_of_a_release_is_gone_or_changed() -> Result<()> {
    let now = fields(None)?;
    // The images and the blocklist of level 0 differ, and are migrated.
    for release in releases::listed().iter().filter(|release| release.level > 0) {
        let then =
            BTreeSet::from_iter(fields(Some(release.commit))?.into_iter().map(at_present_place));
        assert!(then.len() > 500, "only {} fields were found", then.len());
        let gone: Vec<_> = then.difference(&now).filter(|one| !one.starts_with(BY_HAND)).collect();
        assert!(gone.is_empty(), "changed since {}: {gone:#?}", release.commit);
    }
    Ok(())
}
