//! The clients of the staleness experiment: each row is written, and read at ONE after a pause.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::future::try_join_all;
use harness::{Consistency, Reply};
use ring::Token;
use server::clock::Random;
use tokio::time::sleep;

use super::{Experiment, TABLES};
use crate::client::Client;
use crate::host::NODES;
use crate::tables::KEYSPACE;

/// The pauses between a write's answer and its read, in milliseconds.
pub(super) const PAUSES_MS: [u64; 7] = [0, 5, 10, 20, 40, 70, 100];

/// The consistency levels of the writes.
pub(super) const LEVELS: [Consistency; 2] = [Consistency::One, Consistency::Quorum];

/// The number of clients grows with the rows, so that all writes fit into the views' minute.
const ROWS_PER_CLIENT: u32 = 150;

/// One read at ONE.
#[derive(Debug, Clone, Copy)]
pub(super) struct Read {
    pub(super) replica: u8,
    pub(super) write_level: Consistency,
    pub(super) pause_ms: u64,
    pub(super) is_stale: bool,
}

/// The concurrent clients, each with a connection to every node.
pub(super) struct Workload<'a> {
    clients: Vec<Vec<Client>>,
    shared: Shared<'a>,
}

struct Shared<'a> {
    experiment: &'a Experiment,
    random: Random,
    /// The reads of each replica and level take the pauses in turn. Every pause therefore has the
    /// same share of reads during the cut, which makes a failure by chance less likely.
    turns: RefCell<BTreeMap<(u8, Consistency), usize>>,
    reads: RefCell<Vec<Read>>,
}

impl<'a> Workload<'a> {
    pub(super) async fn connect(
        experiment: &'a Experiment,
        random: Random,
        rows: u32,
    ) -> Result<Self> {
        let clients = (0..rows.div_ceil(ROWS_PER_CLIENT)).map(|_| experiment.connect_to_all());
        let (turns, reads) = (RefCell::default(), RefCell::default());
        let shared = Shared { experiment, random, turns, reads };
        Ok(Self { clients: try_join_all(clients).await?, shared })
    }

    /// Writes and reads the rows with these keys. No write is coordinated by the node `avoided`.
    pub(super) async fn run(&mut self, keys: Range<u32>, avoided: Option<u8>) -> Result<()> {
        let (keys, shared) = (RefCell::new(keys), &self.shared);
        let next_key = &|| keys.borrow_mut().next();
        let clients = self.clients.iter_mut().map(|connections| async move {
            while let Some(key) = next_key() {
                shared.write_and_read(connections, key, avoided).await?;
            }
            anyhow::Ok(())
        });
        try_join_all(clients).await.map(drop)
    }

    pub(super) fn into_reads(self) -> Vec<Read> {
        self.shared.reads.into_inner()
    }
}

impl Shared<'_> {
    async fn write_and_read(
        &self,
        connections: &mut [Client],
        key: u32,
        avoided: Option<u8>,
    ) -> Result<()> {
        let replicas = self.experiment.replicas(Token::of_key(&key.to_be_bytes()));
        let coordinators: Vec<u8> = match avoided {
            None => (0..NODES).collect(),
            // Any other node could forward the write to the avoided one.
            Some(avoided) => replicas.iter().copied().filter(|node| *node != avoided).collect(),
        };
        let (table, write_level) = (self.pick(&TABLES).name(), self.pick(&LEVELS));
        let (coordinator, replica) = (self.pick(&coordinators), self.pick(&replicas));
        let pause_ms = self.next_pause_ms(replica, write_level);

        let insert = format!("INSERT INTO {KEYSPACE}.{table} (k, v) VALUES ({key}, 1)");
        let reply = connections[usize::from(coordinator)].query(&insert, write_level).await?;
        ensure!(reply == Reply::Void, "{insert}: {reply:?}");
        if pause_ms > 0 {
            sleep(Duration::from_millis(pause_ms)).await;
        }
        // A replica serves a read at ONE from its own store.
        let select = format!("SELECT v FROM {KEYSPACE}.{table} WHERE k = {key}");
        let reply = connections[usize::from(replica)].query(&select, Consistency::One).await?;
        let Reply::Rows(rows) = reply else { bail!("{select}: {reply:?}") };
        let is_stale = rows.count() == 0;
        self.reads.borrow_mut().push(Read { replica, write_level, pause_ms, is_stale });
        Ok(())
    }

    fn next_pause_ms(&self, replica: u8, level: Consistency) -> u64 {
        let mut turns = self.turns.borrow_mut();
        let turn = turns.entry((replica, level)).or_default();
        *turn += 1;
        PAUSES_MS[*turn % PAUSES_MS.len()]
    }

    fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())]
    }
}
