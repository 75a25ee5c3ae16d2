//! Compiles the C++ side of the index's file system, against the headers of the linked RocksDB.

use std::env::var_os;
use std::path::PathBuf;

const SHIM: &str = "src/kv/spill/shim.cc";

fn main() {
    println!("cargo:rerun-if-changed={SHIM}");
    println!("cargo:rerun-if-env-changed=ROCKSDB_INCLUDE_DIR");

    // `librocksdb-sys` chooses its headers in the same way.
    let sources =
        var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys names its folder");
    let headers = var_os("ROCKSDB_INCLUDE_DIR").unwrap_or_else(|| "rocksdb/include".into());

    cc::Build::new()
        .cpp(true)
        .std("c++23")
        // RocksDB is built with it, and both sides must see the same classes.
        .define("NDEBUG", None)
        .flags(["-include", "cstdint", "-isystem"])
        .flag(PathBuf::from(sources).join(headers))
        // `librocksdb-sys` links the C++ library.
        .cpp_link_stdlib(None)
        .file(SHIM)
        .compile("nacre_spill_shim");

    link_cpp_library_statically();
}

/// The compiler's C++ library may be newer than that of the machines which run the binary. The linker
/// searches the shim's folder first, and finds only the archive there.
fn link_cpp_library_statically() {
    let mut compiler = cc::Build::new().cpp(true).get_compiler().to_command();
    let printed = compiler.arg("-print-file-name=libstdc++.a").output().expect("the compiler runs");
    let archive = PathBuf::from(String::from_utf8_lossy(&printed.stdout).trim());

    let link = PathBuf::from(var_os("OUT_DIR").expect("cargo sets it")).join("libstdc++.a");
    let _ = std::fs::remove_file(&link);
    // A compiler that has no such archive prints only its name.
    if archive.is_absolute() {
        std::os::unix::fs::symlink(archive, link).expect("the build directory is writable");
    }
}
