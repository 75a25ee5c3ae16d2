//! Whether a listing takes longer in a bucket of very many keys.

use super::Args;
use super::endpoint::{Connection, serve};
use crate::release::build;
use anyhow::ensure;
use nacre_tests::cluster::Cluster;
use nacre_tests::tool;
use nacre_types::Rng;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

pub const FEW: u64 = 10_000;
const FILL: &str = "bucket_fill";
const PAGE: u64 = 1000;
const LISTS: usize = 2000;

/// The one beside `$NACRE_BIN`, or else a new build.
pub fn fill_program() -> anyhow::Result<PathBuf> {
    let given = std::env::var_os("NACRE_BIN").map(|it| PathBuf::from(it).with_file_name(FILL));
    given.filter(|path| path.exists()).map_or_else(|| build("nacre-benches", FILL), Ok)
}

pub fn run(args: &Args) -> anyhow::Result<()> {
    let fill = fill_program()?;
    let cluster = Cluster::up(&["--osds", "3", "--size", "16G"])?;
    let (_gateway, endpoint) = serve(&cluster)?;
    let mut buckets = [("few", FEW, Vec::new()), ("many", args.keys, Vec::new())];
    for (bucket, keys, _) in &buckets {
        Connection::open(&endpoint)?.ask("PUT", &format!("/{bucket}"), "", &[])?;
        let (began, credentials) = (Instant::now(), cluster.dir().join("admin.nacre"));
        tool::run(Command::new(&fill).arg(credentials).arg(bucket).arg(keys.to_string()))?;
        println!("{keys} keys put in {:.0?}", began.elapsed());
    }
    let (mut connection, mut rng) = (Connection::open(&endpoint)?, Rng::new(1));
    for _ in 0..LISTS {
        for (bucket, keys, times) in &mut buckets {
            let after = rng.below(*keys - PAGE);
            let query = format!("list-type=2&max-keys={PAGE}&start-after={after:09}");
            let began = Instant::now();
            let (status, body) = connection.ask("GET", &format!("/{bucket}"), &query, &[])?;
            times.push(began.elapsed());
            let body = String::from_utf8(body)?;
            let listed = body.split("<Key>").skip(1).map(|rest| rest.get(..9)?.parse().ok());
            let is_whole = listed.eq((after + 1..=after + PAGE).map(Some));
            ensure!(is_whole, "{bucket} lists other keys after {after}, with status {status}");
        }
    }
    println!("{LISTS} lists of {PAGE} keys from random places, one at a time, in turns");
    for (_, keys, mut times) in buckets {
        times.sort();
        println!(
            "{keys:9} keys: p50 {:.1?}, p99 {:.1?}",
            times[LISTS / 2],
            times[LISTS * 99 / 100]
        );
    }
    cluster.assert_alive()
}
