//! Types what a page of the documentation shows.

use crate::cluster::Cluster;
use crate::tool::{nacre, run};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

/// The contents of a page's fenced blocks that have this language, which may be none.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = page.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    fenced.filter(|(named, _)| *named == language).map(|(_, content)| content).collect()
}

/// The part of a page from the second-level heading `heading` to the next such heading.
///
/// # Panics
///
/// If the page has no such heading, so that a test cannot pass by running nothing.
pub fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let mut sections = page.split("\n## ").filter_map(|section| section.split_once('\n'));
    let found = sections.find(|(title, _)| *title == heading);
    found.unwrap_or_else(|| panic!("the page has no section '{heading}'")).1
}

/// Runs the code blocks of a page that have no language in one shell, and answers what they printed. The cluster stands
/// where `./x up` would have made one, and that line is left out.
pub fn type_page(cluster: &Cluster, page: &str) -> anyhow::Result<String> {
    let programs = cluster.path(".cache/nacre/target/debug");
    fs::create_dir_all(&programs)?;
    symlink(nacre(), programs.join("nacre"))?;
    fs::create_dir_all(cluster.path(".local/state/nacre"))?;
    symlink(cluster.dir(), cluster.path(".local/state/nacre/dev"))?;
    let lines: String = blocks(page, "").concat();
    let script = format!("trap 'jobs -p | xargs -r kill' EXIT\n{}", lines.replace("./x up\n", ""));
    run(Command::new("bash")
        .args(["-exo", "pipefail", "-c", &script])
        .current_dir(cluster.path(""))
        .env_clear()
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("HOME", cluster.path(""))
        .env("PATH", format!("{}:/usr/bin:/usr/sbin", programs.display()))
        .env("NACRE_CLUSTER", cluster.dir().join("admin.nacre")))
}
