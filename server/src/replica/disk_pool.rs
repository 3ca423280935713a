//! The threads that wait for a slow disk in place of the request threads and the commit loop.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// How many reads run at once. Threads start on demand, and end after ten idle seconds.
const THREADS_MAX: usize = 64;

/// The total size of the writes that wait for their rows. Further writes are queued at once.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// A waiting write counts as at least this large, which limits their number to 4 096.
const WAITING_BYTES_MIN: usize = 8 << 10;

/// How long a write waits for its rows at most.
const WAIT_MAX: Duration = Duration::from_millis(250);

type Latency = Box<dyn Fn() -> Duration + Send + Sync>;

/// Runs a bounded number of blocking reads, in order of arrival. A read that is dropped while it
/// waits for a thread never runs.
pub struct DiskPool {
    runtime: Handle,
    /// The latency of a simulated disk. Its reads run on the caller's task after that time.
    simulated: Option<Latency>,
    threads: Arc<Semaphore>,
    waiting_bytes: Arc<Semaphore>,
}

impl DiskPool {
    /// Creates a pool on the blocking threads of `runtime`.
    pub fn new(runtime: Handle) -> Self {
        let permits = |count| Arc::new(Semaphore::new(count));
        let (threads, waiting_bytes) = (permits(THREADS_MAX), permits(WAITING_BYTES_MAX));
        Self { runtime, simulated: None, threads, waiting_bytes }
    }

    /// Replaces the threads with a delay, for the simulation.
    #[must_use]
    pub fn simulated(self, latency: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { simulated: Some(Box::new(latency)), ..self }
    }

    /// Runs `read`. Returns `None` if it panics or the runtime shuts down.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let thread = Arc::clone(&self.threads).acquire_owned().await.ok()?;
        if let Some(latency) = &self.simulated {
            tokio::time::sleep(latency()).await;
            return Some(read());
        }
        // The thread keeps the permit, because it goes on even if this future is dropped.
        self.runtime.spawn_blocking(move || (read(), thread).0).await.ok()
    }

    /// Runs `prefetch` and then `submit`, which queues a write of `bytes`. The prefetch is only an
    /// optimization: `submit` runs without it if too much is waiting, or after [`WAIT_MAX`].
    pub(super) fn run_before(
        self: &Arc<Self>,
        prefetch: impl FnOnce() + Send + 'static,
        bytes: usize,
        submit: impl FnOnce() + Send + 'static,
    ) {
        let bytes = u32::try_from(bytes.max(WAITING_BYTES_MIN)).unwrap_or(u32::MAX);
        let Ok(waiting) = Arc::clone(&self.waiting_bytes).try_acquire_many_owned(bytes) else {
            return submit();
        };
        let pool = Arc::clone(self);
        self.runtime.spawn(async move {
            _ = tokio::time::timeout(WAIT_MAX, pool.run(prefetch)).await;
            submit();
            drop(waiting);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::RwLock;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_stuck_disk_takes_a_bounded_number_of_threads_and_holds_back_no_write() {
        const WRITES: usize = 10 * WAITING_BYTES_MAX / WAITING_BYTES_MIN;
        let pool = Arc::new(DiskPool::new(Handle::current()));
        let (disk, started) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (sender, mut submitted) = mpsc::unbounded_channel();
        let (stuck, is_stuck) = (Arc::clone(&disk), sender.clone());
        tokio::task::spawn_blocking(move || {
            let _stuck = stuck.write();
            is_stuck.send(()).unwrap();
            _ = released.recv();
        });
        submitted.recv().await.unwrap();
        for _ in 0..WRITES {
            let (disk, started, sender) = (Arc::clone(&disk), Arc::clone(&started), sender.clone());
            let prefetch = move || {
                started.fetch_add(1, Ordering::Relaxed);
                drop(disk.read());
            };
            pool.run_before(prefetch, 100, move || sender.send(()).unwrap());
        }
        assert_eq!(submitted.len(), WRITES / 10 * 9, "these did not wait");
        for _ in 0..WRITES {
            submitted.recv().await.unwrap();
        }
        assert!(started.load(Ordering::Relaxed) <= THREADS_MAX);
        drop(release);
        assert_eq!(pool.run(|| 7).await, Some(7));
    }
}
