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
}
