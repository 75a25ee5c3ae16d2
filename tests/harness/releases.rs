//! The released commits, and their binaries.

use std::path::PathBuf;

pub struct Release {
    pub commit: &'static str,
    /// 0 for the format before level 1, which has no clones, trash, files or S3.
    pub level: u32,
    pub program: PathBuf,
}

pub fn listed() -> Vec<Release> {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache");
    let cache = std::env::var_os("XDG_CACHE_HOME").map_or_else(home, PathBuf::from);
    let release = |line: &'static str| {
        let (commit, level) = line.split_once(' ').expect("COMMIT LEVEL");
        let program = cache.join("nacre/releases").join(commit).join("nacre");
        Release { commit, level: level.parse().expect("a level"), program }
    };
    let lines = include_str!("../releases").lines();
    lines.filter(|line| !line.starts_with('#')).map(release).collect()
}

/// All releases; none if one of them is not built, and the test then counts as skipped.
pub fn built() -> Vec<Release> {
    let all = listed();
    if all.iter().all(|release| release.program.exists()) {
        return all;
    }
    eprintln!("skipped: the releases are not built: run `tests/upgrade/run --build`");
    Vec::new()
}

/// The newest release of a level.
pub fn of_level(level: u32) -> Option<Release> {
    built().into_iter().rfind(|release| release.level == level)
}
