//! The Rust library beside `nacre image bench`: the same loads on one image, in turns.
//!
//! `$NACRE_LIBRARY_BENCH` names a build of `library_io` to use instead of compiling one.

use super::side::{IMAGE, Load, Nacre, Side as _};
use super::versus::print_ratio;
use super::{Args, number};
use crate::release::build;
use nacre_tests::tool;
use std::path::{Path, PathBuf};
use std::process::Command;

const LOADS: [Load; 4] = [
    Load { rw: "randread", block: 4096, depth: 32 },
    Load { rw: "randwrite", block: 4096, depth: 32 },
    Load { rw: "randread", block: 4096, depth: 1 },
    Load { rw: "randwrite", block: 4096, depth: 1 },
];

/// The path of `library_io`.
pub fn program() -> anyhow::Result<PathBuf> {
    match std::env::var_os("NACRE_LIBRARY_BENCH") {
        Some(path) => Ok(path.into()),
        None => build("nacre-benches", "library_io"),
    }
}

pub fn run(args: &Args) -> anyhow::Result<()> {
    let program = program()?;
    let nacre = Nacre::up(&args.size, "4G", &args.set)?;
    println!(
        "{} rounds of {} s: the library, nacre image bench, ratio with standard error",
        args.rounds, args.seconds
    );
    for load in &LOADS {
        let mut pairs = vec![[0.0; 2]; args.rounds];
        for (round, pair) in pairs.iter_mut().enumerate() {
            for side in [round % 2, 1 - round % 2] {
                pair[side] = match side {
                    0 => library_rate(&program, &nacre, load, args.seconds)?,
                    _ => nacre.load(load, args.seconds)?.per_second,
                };
            }
        }
        print_ratio(load, &pairs);
    }
    Ok(())
}

fn library_rate(program: &Path, nacre: &Nacre, load: &Load, seconds: f64) -> anyhow::Result<f64> {
    let output = tool::run(
        Command::new(program).env("NACRE_CLUSTER", nacre.0.dir().join("admin.nacre")).args([
            IMAGE,
            load.rw,
            &load.depth.to_string(),
            &seconds.to_string(),
        ]),
    )?;
    number(&serde_json::from_str(&output)?, "/iops")
}
