//! `cargo xtask perf console`: how long a browser takes to open a folder among very many keys.

use super::Args;
use super::endpoint::{Connection, serve_with};
use anyhow::Context as _;
use nacre_tests::cluster::Cluster;
use nacre_tests::tool;
use std::process::Command;

/// The top folder lists one page of these, each in other ranges of the index.
const FOLDERS: u64 = 100;

pub fn run(args: &Args) -> anyhow::Result<()> {
    let fill = super::keys::fill_program()?;
    let cluster = Cluster::up(&["--osds", "3", "--size", "4G"])?;
    let options = ["--console", "127.0.0.1:0", "--public-url", "http://unused.test"];
    let (_gateway, endpoint) = serve_with(&cluster, &options)?;
    Connection::open(&endpoint)?.ask("PUT", "/many", "", &[])?;
    let sizes = [args.keys, args.keys.div_ceil(FOLDERS)].map(|it| it.to_string());
    tool::run(Command::new(fill).arg(cluster.dir().join("admin.nacre")).arg("many").args(sizes))?;
    let log = std::fs::read_to_string(cluster.path("s3.log"))?;
    let line = log.lines().find(|line| line.contains("the console"));
    let url = line.and_then(|line| line.rsplit(' ').next()).context("there is no console")?;
    let key = cluster.json(&["s3", "key", "create", "perf"])?;
    let mut browse = Command::new("/usr/bin/python3");
    browse.arg("-B").arg(crate::root().join("benches/perf/console.py"));
    browse.env(
        "PYTHONPATH",
        std::env::join_paths(["web", "harness"].map(|it| crate::root().join("tests").join(it)))?,
    );
    println!("{} keys in {FOLDERS} folders", args.keys);
    print!("{}", tool::run(browse.args([url, &key.to_string()]))?);
    cluster.assert_alive()
}
