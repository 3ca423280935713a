//! Clients in the first data center that write at `LOCAL_QUORUM` and record acknowledged rows.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::checkers::WriteOutcome;
use harness::compose::Compose;
use harness::cql::code::{BOOTSTRAPPING, OVERLOADED, UNAVAILABLE, WRITE_TIMEOUT};
use harness::{Consistency, Writer, Writers};
use parking_lot::Mutex;

/// Errors that a down or slow replica explains.
const EXPLAINED: [i32; 4] = [UNAVAILABLE, OVERLOADED, BOOTSTRAPPING, WRITE_TIMEOUT];

/// The writers and their acknowledged rows.
pub(super) struct Load {
    writers: Writers,
    next: AtomicI64,
    acknowledged: Mutex<BTreeSet<i64>>,
}

impl Load {
    pub(super) fn new(compose: &Compose) -> Result<Self> {
        let writers = Writers::new(4, Consistency::LocalQuorum, Vec::new());
        let load = Self { writers, next: AtomicI64::new(0), acknowledged: Mutex::default() };
        load.find(compose)?;
        Ok(load)
    }

    /// Refreshes the nodes' addresses.
    pub(super) fn find(&self, compose: &Compose) -> Result<()> {
        let nodes = ["north1", "north2", "north3"].map(|node| compose.address(node));
        self.writers.set_nodes(nodes.into_iter().collect::<Result<_>>()?);
        Ok(())
    }

    /// Runs the writers during `happens` and for a moment after it.
    pub(super) fn run_while(&self, happens: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let and_a_moment = || happens(self).inspect(|()| thread::sleep(Duration::from_secs(1)));
        self.writers.run_while(|writer| self.write(writer), and_a_moment)?;
        let (codes, summary) = (self.writers.error_codes(), self.writers.summary());
        ensure!(codes.iter().all(|code| EXPLAINED.contains(code)), "unexpected error: {summary}");
        eprintln!("{summary}");
        Ok(())
    }

    /// Requires writes to continue during `happens`. Two of the three local replicas are always up.
    pub(super) fn during(&self, what: &str, happens: impl FnOnce() -> Result<()>) -> Result<()> {
        let before = self.writers.acknowledged();
        happens()?;
        let writes = self.writers.acknowledged() - before;
        eprintln!("{what}: {writes} writes acknowledged");
        ensure!(writes > 10, "{what}: only {writes} writes");
        Ok(())
    }

    /// Runs `happens` during a full outage, in which writers open no new connections.
    pub(super) fn off(&self, what: &str, happens: impl FnOnce() -> Result<()>) -> Result<()> {
        self.writers.set_nodes(Vec::new());
        happens()?;
        eprintln!("{what}: done");
        Ok(())
    }

    pub(super) fn acknowledged(&self) -> BTreeSet<i64> {
        self.acknowledged.lock().clone()
    }

    fn write(&self, writer: &mut Writer<'_>) {
        let key = self.next.fetch_add(1, Ordering::Relaxed);
        let insert = format!("INSERT INTO app.t (k, v) VALUES ({key}, 'v{key}')");
        if writer.write(&insert) == WriteOutcome::Acknowledged {
            self.acknowledged.lock().insert(key);
        }
        // Keep the load steady without saturating the machine.
        thread::sleep(Duration::from_millis(20));
    }
}
