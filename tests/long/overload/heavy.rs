//! A client that keeps many statements of one kind in flight, and the check of what they left.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use harness::cql::code::{OVERLOADED, READ_TIMEOUT, WRITE_TIMEOUT};
use harness::cql::{Ask, opcode, read_reply};
use harness::{Client, Consistency, Reply, TestRng};

use super::kinds::{Effect, Kind};

/// Gives each statement a number that no other has.
static NUMBERS: AtomicUsize = AtomicUsize::new(0);

pub(super) struct HeavyClient {
    kind: &'static Kind,
    node: IpAddr,
    rng: TestRng,
    done: Vec<usize>,
    refused: Vec<usize>,
    timed_out: usize,
}

impl HeavyClient {
    pub(super) fn new(kind: &'static Kind, node: IpAddr, rng: TestRng) -> Self {
        Self { kind, node, rng, done: Vec::new(), refused: Vec::new(), timed_out: 0 }
    }

    /// Sends statements until `stop`. Then it waits for its writes, and abandons its reads.
    pub(super) fn run(&mut self, stop: &AtomicBool) -> Result<()> {
        let (kind, mut client) = (self.kind, Client::connect(self.node)?);
        let mut sent = BTreeMap::new();
        let mut free: Vec<_> = (0..kind.in_flight).collect();
        loop {
            while let Some(stream) = free.pop_if(|_| !stop.load(Ordering::Relaxed)) {
                let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
                let statement = (kind.statement)(number, &mut self.rng);
                let ask = Ask { page_rows: Some(5_000), ..Ask::at(kind.level) };
                client.send_query(stream, &statement, &ask)?;
                sent.insert(stream, number);
            }
            if sent.is_empty() || (stop.load(Ordering::Relaxed) && kind.effect == Effect::None) {
                return Ok(());
            }
            let frame = client.receive().context(kind.name)?;
            let number = sent.remove(&frame.stream).context("a reply without a request")?;
            free.push(frame.stream);
            if frame.opcode == opcode::RESULT {
                self.done.push(number);
                continue;
            }
            match read_reply(&frame)?.0 {
                Reply::Refused(it) if it.code == OVERLOADED => self.refused.push(number),
                Reply::Refused(it) if [READ_TIMEOUT, WRITE_TIMEOUT].contains(&it.code) => {
                    self.timed_out += 1;
                }
                reply => bail!("{}: {reply:?}", kind.name),
            }
        }
    }
}

impl fmt::Display for HeavyClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, done, refused) = (self.kind.name, self.done.len(), self.refused.len());
        write!(f, "{name}: {done} done, {refused} refused, {} timed out", self.timed_out)
    }
}

/// Checks that every acknowledged write is there, and that no refused one is.
pub(super) fn verify(clients: &[HeavyClient]) -> Result<()> {
    for of_kind in clients.chunk_by(|one, other| one.kind.name == other.kind.name) {
        let (kind, mut client) = (of_kind[0].kind, Client::connect(of_kind[0].node)?);
        let done: BTreeSet<_> = of_kind.iter().flat_map(|it| it.done.clone()).collect();
        let refused: BTreeSet<_> = of_kind.iter().flat_map(|it| it.refused.clone()).collect();
        match kind.effect {
            Effect::None | Effect::Overwritten => {}
            Effect::Marks(select) => {
                let found = marks(&mut client, select)?;
                ensure!(found.is_superset(&done), "{}: lost {:?}", kind.name, &done - &found);
                ensure!(
                    found.is_disjoint(&refused),
                    "{}: applied {:?}",
                    kind.name,
                    &found & &refused
                );
            }
            Effect::Counts(select) => {
                let count = client.rows_at(select, Consistency::All)?.integer_at(0, 0)?;
                let most = done.len() + of_kind.iter().map(|it| it.timed_out).sum::<usize>();
                let expected = done.len()..=most;
                ensure!(expected.contains(&count.try_into()?), "{count} is not in {expected:?}");
            }
        }
    }
    Ok(())
}

/// Returns the numbers in the column `marks` of all rows.
fn marks(client: &mut Client, select: &str) -> Result<BTreeSet<usize>> {
    let mut found = BTreeSet::new();
    client.for_each_page(select, &Ask::paged(Consistency::All, 1_000), |rows| {
        for row in 0..rows.count() {
            let marks = rows.text_set(row, "marks")?;
            found.extend(marks.iter().filter_map(|mark| mark.parse::<usize>().ok()));
        }
        Ok(())
    })?;
    Ok(found)
}
