//! Compiles the C++ that passes RocksDB's blocks to the column codec.

use std::path::Path;

const SOURCE: &str = "src/store/rocks/packing.cc";

#[expect(clippy::disallowed_methods, reason = "cargo passes the path in the environment")]
fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let sources = std::env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR");
    let sources = sources.expect("librocksdb-sys names the directory of its sources");
    let headers = Path::new(&sources).join("rocksdb/include");
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        .define("NDEBUG", "1")
        .flag("-isystem")
        .flag(headers)
        .file(SOURCE)
        // Nothing calls this code: a static initializer registers it with RocksDB.
        .link_lib_modifier("+whole-archive")
        .compile("packing");
}
