//! Code asks whether a level has a feature, and never compares it with a fixed level. Such a
//! comparison does not say what it guards, and can change its meaning when a level is added.

use super::{code, shown};
use std::path::Path;

/// Levels and their table, and `upgrade finish`, whose subject is the newest level.
const EXEMPT: &[&str] = &[
    "common/types/src/level.rs",
    "common/types/src/level/feature.rs",
    "mon/src/commands/upgrade.rs",
    "nacre/src/admin/upgrade.rs",
];
const OPERATORS: &[&str] = &["==", "!=", "<", "<=", ">", ">="];

pub(super) fn check(path: &Path, problems: &mut Vec<String>) -> anyhow::Result<()> {
    let (file, own) = (shown(path), file!());
    if file == own || file.starts_with("tests/") || EXEMPT.contains(&file.as_str()) {
        return Ok(());
    }
    for (place, _) in code(path)?.iter().filter(|(_, line)| uses_fixed_level(line)) {
        problems
            .push(format!("{place}: a fixed level: use `has(Feature::..)` or `Feature::level`"));
    }
    Ok(())
}

fn uses_fixed_level(line: &str) -> bool {
    let is_number = |word: &str| word.starts_with(|c: char| c.is_ascii_digit());
    // rustfmt puts spaces around operators, and can start a line with one.
    let words: Vec<&str> = std::iter::once("").chain(line.split_whitespace()).collect();
    let is_bare = |left: &str, operator: &str, right: &str| {
        let names = |constant| left.contains(constant) || right.contains(constant);
        let is_level_number =
            [".level", "_level", "level().get()"].iter().any(|end| left.ends_with(end));
        // `level > Level::NEWEST` asks whether this build knows the level.
        let is_unknown = operator == ">" && right.contains("Level::NEWEST");
        names("Level::FIRST")
            || (names("Level::NEWEST") && !is_unknown)
            || (is_level_number && (is_number(right) || right.contains("LEVEL")))
    };
    line.split("Level::new(").skip(1).any(is_number)
        || words.windows(3).any(|w| OPERATORS.contains(&w[1]) && is_bare(w[0], w[1], w[2]))
}

#[cfg(test)]
mod tests {
    use super::uses_fixed_level;

    #[test]
    fn only_fixed_levels_are_found() {
        for line in [
            "if map.level() > Level::FIRST {",
            "== nacre_types::Level::FIRST",
            "Level::FIRST != known",
            "if map.level() >= Level::NEWEST {",
            "self.raise_level(Level::new(2));",
            "pool.client_level().get() >= LEVEL",
            "Ok(versions.level >= 2)",
        ] {
            assert!(uses_fixed_level(line), "{line}");
        }
        for line in [
            "if map.has(Feature::PgSplit) {",
            "if level > Level::NEWEST {",
            "if known < required {",
            "level: Level::FIRST,",
            "Level::new(head.format.into())",
        ] {
            assert!(!uses_fixed_level(line), "{line}");
        }
    }
}
