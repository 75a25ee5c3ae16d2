//! Development chores: `cargo xtask sim` runs seeds, `cargo xtask tidy` checks what the compiler
//! does not.

mod build_times;
mod doc_blocks;
mod fuzz;
mod image;
mod invariants;
mod links;
mod release;
mod test_run;
mod tidy;

use anyhow::Context as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use tidy::root;

const USAGE: &str = "\
usage:
  cargo xtask sim [--seeds N] [--from S] [--minutes M]   runs N seeds from S on, for at most M minutes
  cargo xtask sim ... [--threads N]                      uses only N CPUs
  cargo xtask sim --seed S [--trace | --hash | --marks] [--set KEY=VALUE]...   runs one seed
  cargo xtask sim --seed S --shrink [--minutes M]        takes away what a failing seed does not need
  cargo xtask sim --ageing [--seed S] [--set years=N]    five years of nightly snapshots, with their figures
  cargo xtask sim --mutants [--mutant NAME] [--table]    bugs on purpose, and who catches each
  cargo xtask fuzz [TARGET] [--seconds N] [--keep]       coverage-guided fuzzing of every decoder, N seconds in all
  cargo xtask thrash [--minutes M] [--seed S] [--netns]  faults on real processes under fio and an object workload
  cargo xtask perf peers|ageing|clones|recovery|...      what takes a cluster and minutes to measure
  cargo xtask perf build [--base COMMIT] [--only head] [--ci]   times of ./x up, an edit and ./x test
  cargo xtask plot FILE... [--out DIR]                   pictures and a table of what `perf images` measured
  cargo xtask image OUT.tar [--name NAME:TAG]            the container image, made without Docker
  cargo xtask test [--slow] [NAME[::TEST]...]            what ./x test runs once the packages are installed
  cargo xtask doc-blocks                                 command blocks of the manual that no test runs
  cargo xtask tidy                                       architecture and style rules";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match words.split_first() {
        Some((&"sim", rest)) => simulate(rest),
        Some((&"fuzz", rest)) => fuzz::main(rest),
        Some((&"perf", ["build", rest @ ..])) => build_times::main(rest),
        Some((&("perf" | "plot" | "thrash"), _)) => measure(&words),
        Some((&"test", rest)) => test_run::main(rest),
        Some((&"image", rest)) => image::main(rest),
        Some((&"doc-blocks", [])) => doc_blocks::main(),
        Some((&"tidy", [])) => tidy::main(),
        _ => Err(anyhow::anyhow!(USAGE)),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Builds `nacre-sim` and replaces this process with it.
fn simulate(words: &[&str]) -> anyhow::Result<ExitCode> {
    let mut cargo = release::cargo();
    cargo.args(["run", "--quiet", "--profile", "sim", "--package", "nacre-sim"]);
    if words.iter().any(|word| word.starts_with("--mutant")) {
        cargo.args(["--features", "mutants"]);
    }
    Err(cargo.arg("--").args(words).current_dir(root()).exec()).context("cannot run cargo")
}

/// Builds `nacre-perf` and replaces this process with it.
fn measure(words: &[&str]) -> anyhow::Result<ExitCode> {
    let program = release::build("nacre-perf", "nacre-perf")?;
    Err(Command::new(&program).args(words).exec())
        .with_context(|| format!("cannot run {}", program.display()))
}
