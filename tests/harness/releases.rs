//! The released commits, and their binaries.
//!
//! Tests run against the newest release alone, so that CI does not grow with each release. With
//! `NACRE_RELEASES=all`, which the suite `upgrade` sets, they run against every one.

use anyhow::{Context as _, Result, ensure};
use nacre_types::Level;
use std::path::PathBuf;

const BUILD_ALL: &str = "run `NACRE_RELEASES=all tests/upgrade/run --build`";

pub struct Release {
    pub commit: &'static str,
    /// 0 for the format before level 1, which has no clones, trash, files or S3.
    pub level: u32,
    pub program: PathBuf,
}

impl Release {
    /// Whether `upgrade finish` raises the level of its clusters, after which it is refused.
    pub fn is_below_newest_level(&self) -> bool {
        self.level < Level::NEWEST.get()
    }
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

/// The releases to test. Empty if the newest is not built, and the test then counts as skipped.
///
/// # Panics
///
/// If `NACRE_RELEASES` has an unknown value, or asks for releases that are not built.
pub fn built() -> Vec<Release> {
    let mut all = listed();
    let choice = std::env::var("NACRE_RELEASES").unwrap_or_default();
    if !choice.is_empty() {
        assert_eq!(choice, "all", "NACRE_RELEASES must be `all` or unset");
        for Release { commit, program, .. } in &all {
            assert!(program.exists(), "release {commit} is not built: {BUILD_ALL}");
        }
        return all;
    }
    let newest = all.pop().filter(|release| release.program.exists());
    if newest.is_none() {
        eprintln!("skipped: the newest release is not built: run `tests/upgrade/run --build`");
    }
    newest.into_iter().collect()
}

/// Runs a test for each of [`built`] whose daemons can run beside this build's.
pub fn for_each_compatible(mut test: impl FnMut(&Release) -> Result<()>) -> Result<()> {
    let mut compatible = built().into_iter().filter(|release| release.level > 0);
    compatible.try_for_each(|release| test(&release).context(release.commit))
}

/// The newest release of a level. CI does not build it, so mark the test `#[ignore]`.
pub fn of_level(level: u32) -> Result<Release> {
    let release = listed().into_iter().rfind(|release| release.level == level);
    let release = release.with_context(|| format!("no release has level {level}"))?;
    ensure!(release.program.exists(), "release {} is not built: {BUILD_ALL}", release.commit);
    Ok(release)
}
