//! Request statistics by statement, by table and by key. Each node counts the requests that it
//! coordinates.
//!
//! ```text
//! dispatch -> sampler -> keys       ─┐  each is a tally:
//! finish ─┬-> statements            ─┼─ a shard per thread -> the node's entries -> report -> view
//!         └-> tables                ─┘
//! ```
//!
//! Invariant: a prepared statement that its thread has counted recently allocates nothing, and
//! writes only to that thread's memory. The exception is a request whose keys are sampled.

mod counts;
mod sampler;
mod tally;
mod view;

use std::sync::Arc;
use std::time::Duration;

use plan::{Measured, partition_key_text};
use schema::access::Actor;
use schema::{PartitionPrefix, TableId};
use smallvec::SmallVec;
use tokio::sync::Semaphore;

use self::counts::Call;
use self::sampler::Sampler;
use self::tally::{Subject, Tally, Window};
pub use self::view::{StatisticsQuery, StatisticsReport};
use super::Front;
use super::request::{ClientReply, InFlightRequest};
use super::requests::SAMPLE_PAUSE;
use crate::clock::Clock;
use crate::durations::micros;

const FIVE_MINUTES: Window = Window { slot_s: 60, slots: 5, keeps_idle: true };
const ONE_MINUTE: Window = Window { slot_s: 10, slots: 6, keeps_idle: true };

/// How many cluster-wide queries a node runs at once. Each holds a report from every member.
const QUERIES_MAX: usize = 4;

/// The statistics of one node.
#[derive(Debug)]
pub(super) struct Statistics {
    statements: Tally,
    tables: Tally,
    keys: Tally,
    sampler: Sampler,
    queries: Semaphore,
    /// The turn of the roles without SELECT on the view, which must not delay an operator.
    unprivileged_query: Semaphore,
}

impl Statistics {
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Self {
        Self {
            statements: Tally::new(FIVE_MINUTES, clock),
            tables: Tally::new(ONE_MINUTE, clock),
            keys: Tally::new(Window { keeps_idle: false, ..ONE_MINUTE }, clock),
            sampler: Sampler::default(),
            queries: Semaphore::new(QUERIES_MAX),
            unprivileged_query: Semaphore::new(1),
        }
    }

    /// Counts a finished request for its statement, and once for each of its tables.
    pub(super) fn note(&self, request: &InFlightRequest, reply: &ClientReply, took: Duration) {
        let Some(shape) = request.shape() else { return };
        let call = Call {
            is_write: shape.is_write(),
            rows_read: request.rows_read(),
            rows_returned: reply.rows,
            took_us: micros(took),
        };
        let actor = &request.context.actor;
        let subject =
            || Subject::Statement { text: shape.text().into(), role: role_name(actor).into() };
        self.statements.note((shape.id(), role_id(actor)), subject, |counts| counts.note(&call));
        let named = request.prepared.iter().flat_map(|it| it.table_epochs());
        let mut tables = SmallVec::<[TableId; 8]>::new();
        for &(table, _) in named {
            if let Err(at) = tables.binary_search(&table) {
                tables.insert(at, table);
                let subject = || Subject::Table(table);
                self.tables.note((table.0.into(), 0), subject, |counts| counts.note(&call));
            }
        }
    }

    fn tally(&self, of: Measured) -> &Tally {
        match of {
            Measured::Statements => &self.statements,
            Measured::Tables => &self.tables,
            Measured::Keys => &self.keys,
        }
    }
}

impl Front {
    /// Collects the statistics and samples the request totals periodically. Never returns.
    pub async fn keep_samples(self: Arc<Self>) {
        let Statistics { statements, tables, keys, sampler, .. } = &self.statistics;
        loop {
            self.counters.requests_for_rows.sample(self.parts.clock.now());
            [statements, tables, keys].into_iter().for_each(Tally::collect);
            sampler.decay();
            tokio::time::sleep(SAMPLE_PAUSE).await;
        }
    }

    /// Counts a read or a write of some CQL partitions, if it is in the sample.
    pub(super) fn sample_keys<P: IntoIterator<Item = PartitionPrefix>>(
        &self,
        is_write: bool,
        partitions: impl FnOnce() -> P,
    ) {
        let Some(weight) = self.statistics.sampler.draw() else { return };
        let Some(snapshot) = self.serving() else { return };
        for partition in partitions() {
            let key = partition.row(&[]);
            let (id, token) = (key.table_epoch().table, key.token().value());
            let Some(table) = snapshot.table_by_id(TableId(id)) else { continue };
            let subject = || {
                let text = partition_key_text(table, &key.partition_key()).into();
                Subject::Key { table: table.id, token, text }
            };
            let id = (token.cast_unsigned(), id.into());
            self.statistics.keys.note(id, subject, |counts| counts.note_sample(weight, is_write));
        }
    }
}

fn role_name(actor: &Actor) -> &str {
    actor.role().unwrap_or("anonymous")
}

/// Role ids begin at 1, so 0 stands for a client that has not logged in. A role gets a new id when
/// its sessions are ended, so the views add up its entries by name.
fn role_id(actor: &Actor) -> u64 {
    match actor {
        Actor::Anonymous => 0,
        Actor::Role { id, .. } => id.0,
    }
}
