//! The memory allocator, which RocksDB and the server share.

use std::ptr::null_mut;
use std::sync::Once;
use std::thread;
use std::time::Duration;

/// Between two looks, the process is assumed to grow by at most this many bytes per microsecond.
const GROWTH_PER_US: u64 = 1 << 10;

/// The shortest and the longest time between two looks.
const LOOK_MIN: Duration = Duration::from_millis(20);
const LOOK_MAX: Duration = Duration::from_secs(2);

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The default options of jemalloc. The environment variable `MALLOC_CONF` overrides them.
///
/// Memtables and caches are read at random places, so with 4 KiB pages most accesses miss the TLB.
/// Each arena holds about two huge pages even if it is nearly empty, so their number is fixed.
#[expect(unsafe_code, reason = "jemalloc reads this symbol as a pointer to a C string")]
#[unsafe(export_name = "malloc_conf")]
static OPTIONS: &[u8; 21] = b"thp:always,narenas:8\0";

/// Starts a thread that returns freed memory to the system while the process has more than two
/// thirds of `limit_bytes`.
///
/// jemalloc keeps freed pages for ten seconds. With large requests, they and the unused parts of huge
/// pages can exceed the memory in use.
pub(crate) fn trim_near(limit_bytes: u64) {
    static STARTED: Once = Once::new();
    let watch = move || {
        while let Some(resident) = server::memory::resident_bytes() {
            let room = (limit_bytes / 3 * 2).saturating_sub(resident as u64);
            if room == 0 {
                trim();
            }
            thread::sleep(Duration::from_micros(room / GROWTH_PER_US).clamp(LOOK_MIN, LOOK_MAX));
        }
    };
    STARTED.call_once(|| {
        if let Err(error) = thread::Builder::new().name("trim".to_owned()).spawn(watch) {
            tracing::warn!(%error, "cannot start the thread that returns freed memory");
        }
    });
}

#[expect(unsafe_code, reason = "jemalloc is controlled through a C function")]
fn trim() {
    // Otherwise the next use of a returned page would take a whole huge page again.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_thp_disable(true);
    // The index 4096 stands for all arenas.
    let name = c"arena.4096.purge";
    // SAFETY: the name is a C string, and this command has neither input nor output.
    unsafe { tikv_jemalloc_sys::mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
}
