//! What a program that depends on the library has to compile.

use nacre_tests::tool::run;
use std::collections::BTreeSet;
use std::process::Command;

/// Our crates that a client needs.
const OURS: [&str; 13] = [
    "nacre-admin",
    "nacre-client",
    "nacre-crush",
    "nacre-erasure",
    "nacre-extension",
    "nacre-history",
    "nacre-index",
    "nacre-maps",
    "nacre-net",
    "nacre-os",
    "nacre-sdk",
    "nacre-types",
    "nacre-wire",
];
/// Crates that need a C++ compiler, libclang, CMake or protoc, or that only daemons need.
const UNWANTED: [&str; 10] = [
    "aws-lc-sys",
    "bindgen",
    "cmake",
    "io-uring",
    "librocksdb-sys",
    "mimalloc",
    "prost-build",
    "protobuf-build",
    "protobuf-src",
    "raft",
];

#[test]
fn the_library_needs_no_daemon_no_cpp_and_no_protoc() -> anyhow::Result<()> {
    let tree: String = run(Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--offline", "--package", "nacre-sdk"])
        .args(["--edges", "normal,build", "--prefix", "none"])
        .current_dir(env!("CARGO_MANIFEST_DIR")))?;
    let names: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
    let ours: Vec<&str> = names.iter().copied().filter(|name| name.starts_with("nacre")).collect();
    assert_eq!(ours, OURS);
    let is_unwanted = |name: &&str| UNWANTED.contains(name) || name.ends_with("-sys");
    let unwanted: BTreeSet<&str> = names.iter().copied().filter(is_unwanted).collect();
    // It contains only Rust declarations of the kernel's interface.
    assert!(unwanted.is_subset(&["linux-raw-sys"].into()), "{unwanted:?} in:\n{tree}");
    Ok(())
}
