//! The threads that wait for a slow disk in place of the request threads and the commit loop.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// How many reads run at once. Threads start on demand, and end after ten idle seconds.
const THREADS_MAX: usize = 64;

/// How many reads may be in the pool. Further reads block their caller, which slows its client down.
const READS_MAX: usize = 2_048;

/// The total size of the writes that wait for their rows. Further writes are queued at once.
const WAITING_BYTES_MAX: u32 = 32 << 20;

/// A waiting write counts as at least this large, which limits their number to 1 024.
const WAITING_BYTES_MIN: usize = 32 << 10;

/// How long a write waits for its rows at most.
const WAIT_MAX: Duration = Duration::from_millis(250);

type Latency = Box<dyn Fn() -> Duration + Send + Sync>;

/// Runs a bounded number of blocking reads, in order of arrival. A read that is dropped while it
/// waits for a thread never runs.
pub struct DiskPool {
    runtime: Handle,
    /// The runtime for scans that may take seconds.
    scans: Handle,
    /// The latency of a simulated disk. Its reads run on the caller's task after that time.
    simulated: Option<Latency>,
    threads: Arc<Semaphore>,
    reads: Arc<Semaphore>,
    waiting_bytes: Arc<Semaphore>,
    /// Limits the prefetches of background work to half of the threads.
    pub(super) bulk: Semaphore,
}

impl DiskPool {
    /// Creates a pool on the blocking threads of `runtime`.
    pub fn new(runtime: Handle) -> Self {
        let permits = |count| Arc::new(Semaphore::new(count));
        let threads = permits(THREADS_MAX);
        let reads = permits(READS_MAX);
        let waiting_bytes = permits(WAITING_BYTES_MAX as usize);
        let scans = runtime.clone();
        let bulk = Semaphore::new(THREADS_MAX / 2);
        Self { scans, runtime, simulated: None, threads, reads, waiting_bytes, bulk }
    }

    /// Runs [`Self::run_scan`] on the blocking threads of another runtime, if there is one.
    #[must_use]
    pub fn with_scans_on(self, runtime: Option<Handle>) -> Self {
        Self { scans: runtime.unwrap_or(self.scans), ..self }
    }

    /// Replaces the threads with a delay, for the simulation.
    #[must_use]
    pub fn simulated(self, latency: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { simulated: Some(Box::new(latency)), ..self }
    }

    /// Runs `read`. Returns `None` if it panics or the runtime shuts down.
    pub(in crate::replica) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let Ok(place) = Arc::clone(&self.reads).try_acquire_owned() else { return Some(read()) };
        self.run_in(self.runtime.clone(), place, read).await
    }

    /// Like [`Self::run`], for work that is too long to block its caller. It waits if the pool is
    /// full.
    pub(in crate::replica) async fn run_long<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let place = Arc::clone(&self.reads).acquire_owned().await.ok()?;
        self.run_in(self.runtime.clone(), place, read).await
    }

    /// Like [`Self::run_long`]. A simulated read runs first, and then takes a part of a commit's
    /// time. Queued writes can then overtake its result, as on a real disk.
    pub(in crate::replica) async fn run_background<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let Some(latency) = &self.simulated else { return self.run_long(read).await };
        let found = read();
        tokio::time::sleep(latency() / 16).await;
        Some(found)
    }

    /// Like [`Self::run_long`], for an expensive request of a client.
    pub(in crate::replica) async fn run_scan<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let place = Arc::clone(&self.reads).acquire_owned().await.ok()?;
        self.run_in(self.scans.clone(), place, read).await
    }

    async fn run_in<T: Send + 'static>(
        self: &Arc<Self>,
        threads: Handle,
        place: OwnedSemaphorePermit,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let pool = Arc::clone(self);
        let (sender, receiver) = oneshot::channel();
        // A separate task takes the permit, so a caller that stops polling cannot block the pool.
        self.runtime.spawn(async move {
            let permits = (place, Arc::clone(&pool.threads).acquire_owned().await);
            if sender.is_closed() {
                return;
            }
            let read = move || drop((sender.send(read()), permits));
            if let Some(latency) = &pool.simulated {
                tokio::time::sleep(latency()).await;
                read();
            } else {
                threads.spawn_blocking(read);
            }
        });
        receiver.await.ok()
    }

    /// Waits until the writes that wait for their rows have been queued.
    pub(super) async fn drain(&self) {
        _ = self.waiting_bytes.acquire_many(WAITING_BYTES_MAX).await;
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
        let waiting = Arc::clone(&self.waiting_bytes).try_acquire_many_owned(bytes).ok();
        let Some(waiting) = waiting.filter(|_| self.reads.available_permits() > 0) else {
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
    use std::sync::atomic::{AtomicUsize, Ordering};

    use parking_lot::RwLock;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_stuck_disk_takes_a_bounded_number_of_threads_and_holds_back_no_write() {
        const WRITES: usize = 10 * WAITING_BYTES_MAX as usize / WAITING_BYTES_MIN;
        let pool = Arc::new(DiskPool::new(Handle::current()));
        let disk = Arc::new(RwLock::new(()));
        let started = Arc::new(AtomicUsize::new(0));
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (sender, mut submitted) = mpsc::unbounded_channel();
        let stuck = Arc::clone(&disk);
        let is_stuck = sender.clone();
        tokio::task::spawn_blocking(move || {
            let _stuck = stuck.write();
            is_stuck.send(()).unwrap();
            _ = released.recv();
        });
        submitted.recv().await.unwrap();
        for _ in 0..WRITES {
            let disk = Arc::clone(&disk);
            let started = Arc::clone(&started);
            let sender = sender.clone();
            let prefetch = move || {
                started.fetch_add(1, Ordering::Relaxed);
                drop(disk.read());
            };
            pool.run_before(prefetch, 100, move || sender.send(()).unwrap());
        }
        assert_eq!(submitted.len(), WRITES / 10 * 9, "these did not wait");
        pool.drain().await;
        assert_eq!(submitted.len(), WRITES);
        assert!(started.load(Ordering::Relaxed) <= THREADS_MAX);
        drop(release);
        assert_eq!(pool.run(|| 7).await, Some(7));
    }
}
