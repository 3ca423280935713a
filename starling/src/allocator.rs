//! The memory allocator, which RocksDB and the server share.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The default options of jemalloc. The environment variable `MALLOC_CONF` overrides them.
///
/// Memtables and caches are read at random places, so with 4 KiB pages most accesses miss the TLB.
/// Each arena holds about two huge pages even if it is nearly empty, so their number is fixed.
#[expect(unsafe_code, reason = "jemalloc reads this symbol as a pointer to a C string")]
#[unsafe(export_name = "malloc_conf")]
static OPTIONS: &[u8; 21] = b"thp:always,narenas:8\0";
