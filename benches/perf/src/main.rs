//! Measurements and fault injection on clusters of real processes. `cargo xtask perf`, `plot` and
//! `thrash` build this program and run it.

mod perf;
mod plot;
#[path = "../../../xtask/src/release.rs"]
mod release;
mod thrash;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The allocator of `nacre`, because some measurements run its code in this process.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match words.split_first() {
        Some((&"perf", rest)) => perf::main(rest),
        Some((&"plot", rest)) => plot::main(rest),
        Some((&"thrash", rest)) => thrash::main(rest),
        _ => Err(anyhow::anyhow!("usage: nacre-perf perf|plot|thrash [ARGUMENT]...")),
    };
    result.unwrap_or_else(|error| {
        eprintln!("nacre-perf: {error:#}");
        ExitCode::FAILURE
    })
}

/// The root of the workspace.
fn root() -> PathBuf {
    let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    folders.nth(2).expect("this crate is in benches/perf").to_path_buf()
}
