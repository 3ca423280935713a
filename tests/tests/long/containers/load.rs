//! Clients in the first data center that write at `LOCAL_QUORUM` and record acknowledged rows.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use starling_tests::compose::Compose;
use starling_tests::{Client, Consistency, Reply};

const WRITERS: usize = 4;

/// Errors that a down or slow replica explains: unavailable, overloaded, bootstrapping, timeout.
const EXPLAINED: [i32; 4] = [0x1000, 0x1001, 0x1002, 0x1100];

/// The writers and their acknowledged rows.
pub(super) struct Load {
    nodes: Mutex<Vec<IpAddr>>,
    next: AtomicI64,
    acknowledged: Mutex<BTreeSet<i64>>,
    refused: Mutex<BTreeMap<i32, (usize, String)>>,
}

impl Load {
    pub(super) fn new(compose: &Compose) -> Result<Self> {
        let load = Self {
            nodes: Mutex::default(),
            next: AtomicI64::new(0),
            acknowledged: Mutex::default(),
            refused: Mutex::default(),
        };
        load.find(compose)?;
        Ok(load)
    }

    /// Refreshes the nodes' addresses.
    pub(super) fn find(&self, compose: &Compose) -> Result<()> {
        let nodes = ["north1", "north2", "north3"].map(|node| compose.address(node));
        *lock(&self.nodes) = nodes.into_iter().collect::<Result<_>>()?;
        Ok(())
    }

    /// Runs the writers during `happens` and for a moment after it.
    pub(super) fn run_while(&self, happens: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            for writer in 0..WRITERS {
                let stop = &stop;
                scope.spawn(move || self.write(writer, stop));
            }
            let happened = happens(self);
            thread::sleep(Duration::from_secs(1));
            stop.store(true, Ordering::Relaxed);
            happened
        })?;
        let refused = lock(&self.refused);
        let strange = refused.iter().find(|(code, _)| !EXPLAINED.contains(code));
        ensure!(strange.is_none(), "unexpected error: {strange:x?}");
        Ok(())
    }

    /// Requires writes to continue during `happens`. Two of the three local replicas are always up.
    pub(super) fn during(&self, what: &str, happens: impl FnOnce() -> Result<()>) -> Result<()> {
        let before = self.acknowledged().len();
        happens()?;
        let after = self.acknowledged().len();
        eprintln!("{what}: {} writes acknowledged", after - before);
        ensure!(after > before + 10, "{what}: only {} writes", after - before);
        Ok(())
    }

    /// Runs `happens` during a full outage, in which writers open no new connections.
    pub(super) fn off(&self, what: &str, happens: impl FnOnce() -> Result<()>) -> Result<()> {
        lock(&self.nodes).clear();
        happens()?;
        eprintln!("{what}: done");
        Ok(())
    }

    pub(super) fn acknowledged(&self) -> BTreeSet<i64> {
        lock(&self.acknowledged).clone()
    }

    pub(super) fn summary(&self) -> String {
        let (done, refused) = (lock(&self.acknowledged).len(), lock(&self.refused));
        format!("{done} writes acknowledged, none lost; refused: {refused:x?}")
    }

    fn write(&self, writer: usize, stop: &AtomicBool) {
        let (mut client, mut turn) = (None, writer);
        while !stop.load(Ordering::Relaxed) {
            let Some(open) = &mut client else {
                turn += 1;
                let node = { lock(&self.nodes).iter().cycle().nth(turn).copied() };
                client = node.and_then(|node| Client::connect(node).ok());
                if client.is_none() {
                    thread::sleep(Duration::from_millis(50));
                }
                continue;
            };
            let key = self.next.fetch_add(1, Ordering::Relaxed);
            let write = format!("INSERT INTO app.t (k, v) VALUES ({key}, 'v{key}')");
            match open.query_at(&write, Consistency::LocalQuorum) {
                Ok(Reply::Refused(refusal)) => {
                    let mut refused = lock(&self.refused);
                    let known = refused.entry(refusal.code).or_insert((0, refusal.message));
                    known.0 += 1;
                    client = None;
                }
                Ok(_) => {
                    lock(&self.acknowledged).insert(key);
                }
                Err(_) => client = None,
            }
            // Keep the load steady without saturating the machine.
            thread::sleep(Duration::from_millis(5));
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no writer panics")
}
