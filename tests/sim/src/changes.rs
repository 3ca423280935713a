//! The runs that test the change stream. Their seeds start at [`FIRST_SEED`].
//!
//! A run has two tables with `cdc = true`, of any kind. Producers write a few shared rows, and
//! consumers follow the changes and mirror the tables.
//!
//! ```text
//! seed mod 9 = 0         Ring partitions do not move.
//! seed mod 9 = 1, 2      Nodes join, leave and lose their disks. The replication factor changes.
//! seed mod 9 = 3, 4      The same, and the logs are trimmed by their size or by their age.
//! seed mod 9 = 5         The logs begin during the faults, and a table may be truncated.
//! seed mod 9 = 6, 7, 8   The scenario in which the two logs that have some writes end.
//! seed mod 4 = 0         Each table has two consumers, with token bounds.
//! seed mod 7 = 2         Long pages exceed the size limit of a result, and end early.
//! ```
//!
//! `history` checks the events, and `losses` counts the logs that justify an error.

mod consumer;
mod history;
mod losses;
mod producer;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail};
use futures::future::{join, join_all, join3, try_join_all};
use harness::{Consistency, Reply};
use ring::Token;
use server::config::{ByteSize, CdcConfig};
use tokio::time::sleep;

use self::consumer::Consumer;
use self::history::History;
use self::losses::Losses;
use crate::ledger::Stage;
use crate::scenarios::{EndedLogs, Testbed};
use crate::session::Session;
use crate::tables::{KEYSPACE, Table, keyspace_definition};
use crate::writer::WRITERS;

pub(crate) use self::producer::Producer;

/// The first seed of these runs.
pub(crate) const FIRST_SEED: u64 = 3_000_001;

/// The strict and the sloppy table of each kind. A run has two of them.
const TABLES: [Table; 8] = [
    Table::Flock,
    Table::Crowd,
    Table::Latest,
    Table::Drift,
    Table::Merged,
    Table::Blend,
    Table::Hits,
    Table::Tally,
];

/// The number of producers.
const PRODUCERS: u8 = 5;

/// How long the producers work under random faults.
const WORK_DURATION: Duration = Duration::from_secs(7);

/// The maximum pause before a schema change. An ALTER TABLE fails while a node is marked down.
const SCHEMA_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The limits of the runs that trim. A node logs about as much in half of a run.
const BYTES_MAX: ByteSize = ByteSize::kib(10);
const RETENTION: Duration = Duration::from_secs(5);

/// The focus of a run with the change stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeFocus {
    /// Ring partitions do not move.
    Stable,
    /// All membership and replication changes.
    Moves,
    /// Like [`Self::Moves`], with a small `cdc.bytes_max`.
    SmallLogs,
    /// Like [`Self::Moves`], with a short `cdc.retention`.
    ShortLogs,
    /// `ALTER TABLE` begins the logs during the faults.
    Altered,
    /// A scripted fault sequence.
    Scenario(EndedLogs),
}

impl ChangeFocus {
    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        (seed >= FIRST_SEED).then(|| match seed % 9 {
            0 => Self::Stable,
            1 | 2 => Self::Moves,
            3 => Self::SmallLogs,
            4 => Self::ShortLogs,
            5 => Self::Altered,
            rest => Self::Scenario(EndedLogs::numbered(seed / 9 * 3 + rest)),
        })
    }

    /// Returns the nodes' settings.
    pub(crate) fn config(self) -> CdcConfig {
        match self {
            Self::SmallLogs => CdcConfig { bytes_max: BYTES_MAX, ..CdcConfig::default() },
            Self::ShortLogs => CdcConfig { retention: RETENTION, ..CdcConfig::default() },
            _ => CdcConfig::default(),
        }
    }

    fn trims(self) -> bool {
        matches!(self, Self::SmallLogs | Self::ShortLogs)
    }
}

/// The state that the clients of a run share.
struct Workload {
    focus: ChangeFocus,
    tables: [Table; 2],
    /// The partition keys of both tables. The first is in the ring partition that faults aim at.
    keys: [i32; 3],
    history: RefCell<History>,
    losses: RefCell<Losses>,
    /// Whether a TRUNCATE of the first table was sent.
    is_truncated: Cell<bool>,
}

/// Runs all clients: creates the tables, works during the faults, and checks the consumers.
pub(crate) async fn lead(seed: u64, focus: ChangeFocus, testbed: Testbed) -> turmoil::Result {
    let mut admin = Session::new(0, &testbed);
    let workload = Rc::new(create_tables(focus, &mut admin, &testbed).await?);
    let producer = |number| Producer::new(number, Rc::clone(&workload), &testbed);
    let mut producers: Vec<_> = (1..=PRODUCERS).map(producer).collect();
    let mut consumers = consumers(seed, &workload, &testbed);
    // These writes are only in the consumers' scans.
    join_all(producers.iter_mut().map(Producer::act)).await;
    if focus != ChangeFocus::Altered {
        join_all(consumers.iter_mut().map(Consumer::prepare)).await;
    }
    testbed.ledger.stage.set(Stage::Working);
    let produce = async {
        if let ChangeFocus::Scenario(scenario) = focus {
            scenario.run(&testbed, &mut producers).await;
        } else {
            join_all(producers.iter_mut().map(Producer::work)).await;
        }
        testbed.ledger.done.set(WRITERS);
    };
    let run = async {
        let consume = join_all(consumers.iter_mut().map(Consumer::work));
        let ((), altered, _) =
            join3(produce, alter(&workload, &mut admin, &testbed), consume).await;
        altered?;
        try_join_all(consumers.iter_mut().map(Consumer::check)).await
    };
    tokio::select! {
        biased;
        outcome = run => drop(outcome?),
        () = losses::keep_counting(&workload, &testbed) => {}
    }
    // A write that a TRUNCATE has removed is dispatched again, and may then be refused.
    if !workload.is_truncated.get() {
        for wrong in workload.history.borrow().phantoms() {
            testbed.ledger.record_violation(wrong);
        }
    }
    Ok(())
}

/// Creates the keyspace and the tables, and picks the keys.
async fn create_tables(
    focus: ChangeFocus,
    admin: &mut Session,
    testbed: &Testbed,
) -> Result<Workload> {
    let mut rest = TABLES.to_vec();
    let tables = [(); 2].map(|()| rest.swap_remove(testbed.random.below(rest.len())));
    admin.define(&keyspace_definition(3)).await?;
    for table in tables {
        let kind = if table.has_counter() { "counter" } else { "bigint" };
        let create = table.definition_with(&format!("k int, c int, v {kind}, PRIMARY KEY (k, c)"));
        admin.define(&format!("{create} AND cdc = {}", focus != ChangeFocus::Altered)).await?;
    }
    let partition = testbed.pick_partition()?;
    testbed.ledger.contended.set(Some(partition));
    let rows = testbed.rows_of(&tables, partition, 1)?;
    let key = i32::try_from(rows[0].1)?;
    Ok(Workload {
        focus,
        tables,
        keys: [key, key + 1, key + 2],
        history: RefCell::default(),
        losses: RefCell::default(),
        is_truncated: Cell::new(false),
    })
}

/// Returns one consumer for each table, or two that divide the table at the token of a key.
fn consumers<'a>(seed: u64, workload: &'a Workload, testbed: &'a Testbed) -> Vec<Consumer<'a>> {
    let middle = token(workload.keys[testbed.random.below(workload.keys.len())]);
    let bounds = if seed.is_multiple_of(4) {
        vec![Some((i64::MIN, middle)), Some((middle, i64::MAX))]
    } else {
        vec![None]
    };
    let parts = workload.tables.iter().flat_map(|table| bounds.iter().map(|it| (*table, *it)));
    let consumer =
        |(number, (table, bounds))| Consumer::new(number, table, bounds, workload, testbed);
    (PRODUCERS + 1..).zip(parts).map(consumer).collect()
}

/// Begins the logs, if the tables were created without them. May then truncate the first table.
async fn alter(workload: &Workload, admin: &mut Session, testbed: &Testbed) -> Result<()> {
    if workload.focus != ChangeFocus::Altered {
        return Ok(());
    }
    let [first, second] = workload.tables.map(|table| format!("{KEYSPACE}.{}", table.name()));
    let begin = async |session: &mut Session, table: &str| {
        let alter = format!("ALTER TABLE {table} WITH cdc = true");
        // A coordinator that has not heard from every node may ask for the statement again.
        for _ in 0..100 {
            sleep(testbed.random.up_to(SCHEMA_PAUSE_MAX)).await;
            if let Some(node) = session.connect().await
                && let Some(response) = session.query(node, &alter, Consistency::Quorum).await
                && !matches!(response.reply, Reply::Refused(_))
                && !response.warnings.concat().contains("until it is set again")
            {
                return Ok(());
            }
        }
        bail!("all retries failed: {alter}")
    };
    let mut other = Session::new(0, testbed);
    let (one, other) = join(begin(admin, &first), begin(&mut other, &second)).await;
    one.and(other)?;
    sleep(testbed.random.up_to(SCHEMA_PAUSE_MAX)).await;
    if testbed.random.below(2) == 0
        && let Some(node) = admin.connect().await
    {
        workload.is_truncated.set(true);
        admin.query(node, &format!("TRUNCATE {first}"), Consistency::Quorum).await;
    }
    Ok(())
}

fn token(key: i32) -> i64 {
    Token::of_key(&key.to_be_bytes()).value()
}
