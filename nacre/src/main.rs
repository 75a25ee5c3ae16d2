//! The `nacre` program: daemons, gateways and administration in one binary.

mod admin;
mod ceph;
mod cli;
mod completions;
#[cfg(target_arch = "x86_64")]
mod cpu;
mod crash;
mod daemon;
mod dashboard;
mod help;
mod job;
mod man_pages;
mod memory;
mod operator;
mod prometheus;
#[cfg(test)]
mod reference;
mod schedule;
mod spelling;
mod support;
mod units;

use admin::fs::helper;
use clap::FromArgMatches as _;
use clap::error::ErrorKind;
use nacre_console::{output, sentence};
use std::io::Write as _;
use std::process::ExitCode;

/// Links mimalloc, which replaces `malloc`. Rust's default allocator calls that, and is faster than
/// this type, which takes the path for aligned blocks each time.
#[used]
static MIMALLOC: &(dyn std::alloc::GlobalAlloc + Sync) = &mimalloc::MiMalloc;

fn main() -> ExitCode {
    memory::use_huge_pages_from_start(false);
    if let Some(program) = nacre_ceph_tools::Program::called() {
        return program.run();
    }
    completions::complete_if_requested();
    let mut arguments = std::env::args_os();
    if helper::is_called(arguments.next().as_ref()) {
        return failed(&helper::run(arguments));
    }
    let matches = spelling::parse(std::env::args_os().collect()).unwrap_or_else(|error| {
        let unknown =
            matches!(error.kind(), ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument);
        let args: Vec<_> = std::env::args_os().collect();
        if let Some(hint) =
            admin::plan::hint(&error, &args).or_else(|| ceph::hint(&args)).filter(|_| unknown)
        {
            let _ = writeln!(std::io::stderr(), "nacre: {hint}");
            std::process::exit(error.exit_code());
        }
        error.exit()
    });
    let cli = cli::Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if !cli.is_long_running() {
        restore_sigpipe();
    }
    units::warn_of_bare_sizes(&matches);
    match cli.run(&matches) {
        Ok(code) => code,
        Err(error) => failed(&error),
    }
}

fn failed(error: &anyhow::Error) -> ExitCode {
    let text = sentence(error);
    // Whoever would read it may be gone.
    let _ = writeln!(std::io::stderr(), "nacre: {}", output::harmless(&text));
    ExitCode::FAILURE
}

/// Rust ignores SIGPIPE, which would make `nacre log | head` end in a write error instead of
/// silently. What serves others must go on ignoring it: a client or a log's reader that goes away
/// would end it.
#[allow(unsafe_code)]
fn restore_sigpipe() {
    // SAFETY: sets the disposition of one signal before any thread exists; no handler of ours is
    // involved.
    unsafe {
        libc::signal(libc::SIGPIPE, libc::SIG_DFL);
    }
}

#[cfg(test)]
mod tests {
    /// `.cargo/config.toml` sets the option. Without it, each small write is copied once more.
    #[test]
    fn the_allocator_aligns_blocks_for_direct_io() {
        for bytes in [4096, 8192, 16384] {
            let blocks: Vec<Vec<u8>> = (0..100).map(|_| Vec::with_capacity(bytes)).collect();
            assert!(
                blocks.iter().all(|block| block.as_ptr().addr().is_multiple_of(512)),
                "{bytes}"
            );
        }
    }
}
