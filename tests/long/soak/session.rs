//! A client's connections to all nodes, and the samples that its requests produce.

use std::fmt;
use std::net::IpAddr;

use anyhow::{Result, bail};
use harness::{Client, Consistency, Reply, Rows, wait};
use parking_lot::Mutex;

use super::report::Size;

/// The protocol's codes for unavailable, overloaded, bootstrapping and the two timeouts.
const TRANSIENT_CODES: [i32; 5] = [0x1000, 0x1001, 0x1002, 0x1100, 0x1200];

/// How many characters of a statement an error shows.
const SHOWN_CHARS: usize = 100;

/// A request failed in a way that a restart explains. A write may have been applied.
#[derive(Debug)]
pub(super) struct Transient(String);

/// What the clients of one kind of workload have measured in the current interval.
pub(super) struct Samples {
    pub(super) name: &'static str,
    pub(super) latencies_us: Mutex<Vec<u64>>,
    pub(super) sizes: Vec<(Size, Mutex<Vec<u64>>)>,
}

/// Sends requests at one consistency level, to each node in turn.
pub(super) struct Session<'a> {
    nodes: Vec<(IpAddr, Option<Client>)>,
    level: Consistency,
    samples: &'a Samples,
}

impl fmt::Display for Transient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Transient {}

impl Samples {
    pub(super) fn new(name: &'static str, sizes: &[Size]) -> Self {
        let sizes = sizes.iter().map(|size| (*size, Mutex::default())).collect();
        Self { name, latencies_us: Mutex::default(), sizes }
    }
}

impl<'a> Session<'a> {
    pub(super) fn new(nodes: &[IpAddr], level: Consistency, samples: &'a Samples) -> Self {
        Self { nodes: nodes.iter().map(|node| (*node, None)).collect(), level, samples }
    }

    /// Makes the next node the coordinator of the following requests.
    pub(super) fn next_coordinator(&mut self) {
        self.nodes.rotate_left(1);
    }

    pub(super) fn write(&mut self, statement: &str) -> Result<()> {
        self.request(statement).map(drop)
    }

    pub(super) fn read(&mut self, statement: &str) -> Result<Rows> {
        match self.request(statement)? {
            Reply::Rows(rows) => Ok(rows),
            reply => bail!("{statement}: expected rows, got {reply:?}"),
        }
    }

    /// Returns the size of the largest copy of a row on the live replicas, or 0 if none has one.
    pub(super) fn stored_bytes(&mut self, table: &str, key: i32) -> Result<u64> {
        let copies = self.read(&format!(
            "SELECT bytes FROM system_views.replicas WHERE keyspace_name = 'soak' \
             AND table_name = '{table}' AND key = '{key}'"
        ))?;
        let stored = (0..copies.count()).filter(|copy| copies.cells[*copy][0].is_some());
        let sizes = stored.map(|copy| copies.integer_at(copy, 0)).collect::<Result<Vec<_>>>()?;
        Ok(sizes.into_iter().max().unwrap_or(0).try_into()?)
    }

    /// Records the stored size and the number of actors of the row with the id 0.
    pub(super) fn measure_row(&mut self, table: &str) -> Result<()> {
        let row = self.read(&format!("SELECT version_vector() FROM soak.{table} WHERE id = 0"))?;
        let actors = row.texts("version_vector()")?.concat().split_whitespace().count();
        self.record(Size::Actors, actors as u64);
        let bytes = self.stored_bytes(table, 0)?;
        self.record(Size::RowBytes, bytes);
        Ok(())
    }

    pub(super) fn record(&self, size: Size, value: u64) {
        let found = self.samples.sizes.iter().find(|(measured, _)| *measured == size);
        record(&found.expect("the workload lists what it measures").1, value);
    }

    fn request(&mut self, statement: &str) -> Result<Reply> {
        let level = self.level;
        let client = self.connect()?;
        let begun = wait::now();
        let reply = client.query_at(statement, level);
        record(&self.samples.latencies_us, begun.elapsed().as_micros().try_into()?);
        match reply {
            Ok(Reply::Refused(refusal)) if TRANSIENT_CODES.contains(&refusal.code) => {
                bail!(Transient(refusal.message))
            }
            Ok(Reply::Refused(refusal)) => bail!("{statement:.SHOWN_CHARS$}: {refusal:?}"),
            Ok(reply) => Ok(reply),
            Err(error) => {
                self.nodes[0].1 = None;
                bail!(Transient(error.root_cause().to_string()))
            }
        }
    }

    /// Returns the connection to the coordinator. Nodes that are down are skipped.
    fn connect(&mut self) -> Result<&mut Client> {
        for _ in 0..self.nodes.len() {
            let (address, client) = &mut self.nodes[0];
            *client = client.take().or_else(|| Client::connect(*address).ok());
            if client.is_some() {
                break;
            }
            self.next_coordinator();
        }
        let client = self.nodes[0].1.as_mut();
        Ok(client.ok_or_else(|| Transient("no node accepts connections".to_owned()))?)
    }
}

fn record(samples: &Mutex<Vec<u64>>, value: u64) {
    samples.lock().push(value);
}
