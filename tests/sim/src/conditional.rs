//! The runs that test conditional statements. Their seeds start at [`FIRST_SEED`].
//!
//! A run has a siblings table, a last-write-wins table and a merge table, with two keys each. All
//! keys are in one ring partition, so that faults can aim at its replicas. The clients record every
//! operation, and [`harness::checkers::linearizable`] checks the history of each key at the end.
//!
//! ```text
//! seed mod 9 = 0, 1   Replication factor 3, without moves. Restores are checked at the end.
//! seed mod 9 = 2      Replication factor 5, which needs a separate commit.
//! seed mod 9 = 3      Deleted rows are purged.
//! seed mod 9 = 4      The replication factor changes, between 1 and 5.
//! seed mod 9 = 5      Weights change.
//! seed mod 9 = 6      Nodes also leave, join and lose their disks.
//! seed mod 9 = 7, 8   One of the scenarios, in rotation, with no random faults.
//! ```

mod contender;
mod key;
mod layout;
mod outcome;
mod restore;
mod ticks;
pub(crate) mod transactions;

use std::rc::Rc;

use anyhow::Result;
use futures::future::{join_all, try_join_all};
use harness::checkers::linearizable;

use self::key::Key;
use self::layout::Layout;
use self::ticks::Ticks;
use crate::ledger::Stage;
use crate::plan::Plan;
use crate::scenarios::{ConditionalScenario, Testbed, TransactionScenario};
use crate::session::Session;
use crate::tables::{Table, keyspace_definition};
use crate::writer::WRITERS;

pub(crate) use self::contender::Contender;

/// The first seed of these runs. Lower seeds run the other workloads.
pub(crate) const FIRST_SEED: u64 = 1_000_001;

/// The strict and the sloppy table of each kind. A run has one table of each pair.
const TABLES: [[Table; 2]; 3] =
    [[Table::Flock, Table::Crowd], [Table::Latest, Table::Drift], [Table::Merged, Table::Blend]];

/// Number of keys in each table. They share the terms of their proposer.
const KEYS_PER_TABLE: usize = 2;

/// The focus of a run with conditional statements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Focus {
    /// Three replicas that do not move.
    ThreeReplicas,
    /// Five replicas that do not move.
    FiveReplicas,
    /// Deleted rows are purged.
    Purges,
    /// The replication factor changes.
    Factors,
    /// Weights change.
    Weights,
    /// All membership and replication changes.
    Members,
    /// A scripted fault sequence.
    Scenario(ConditionalScenario),
    /// A scripted fault sequence of [`transactions`].
    Transaction(TransactionScenario),
}

impl Focus {
    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        (seed >= FIRST_SEED).then(|| match seed % 9 {
            0 | 1 => Self::ThreeReplicas,
            2 => Self::FiveReplicas,
            3 => Self::Purges,
            4 => Self::Factors,
            5 => Self::Weights,
            6 => Self::Members,
            rest => Self::Scenario(ConditionalScenario::numbered(seed / 9 * 2 + rest)),
        })
    }
}

/// The state that the clients of a run share.
struct Workload {
    plan: Plan,
    keys: Vec<Key>,
    ticks: Ticks,
}

/// Runs all clients: creates the tables, works during the faults, and checks the histories.
pub(crate) async fn lead(plan: Plan, testbed: Testbed) -> turmoil::Result {
    let workload = Rc::new(create_tables(plan, &testbed).await?);
    let client = |number| Contender::new(number, Rc::clone(&workload), &testbed);
    let mut clients: Vec<Contender> = (0..WRITERS).map(client).collect();
    let keys = workload.keys.len();
    try_join_all(clients[..keys].iter_mut().map(Contender::write_until_applied)).await?;
    testbed.ledger.stage.set(Stage::Working);
    if let Plan::Conditional(Focus::Scenario(scenario)) = plan {
        scenario.run(&testbed, &mut clients[..keys]).await;
    } else {
        join_all(clients.iter_mut().map(Contender::work)).await;
    }
    testbed.ledger.done.set(WRITERS);
    testbed.ledger.reach(Stage::Checking).await;
    join_all(clients[..keys].iter_mut().map(Contender::check_liveness)).await;
    for key in &workload.keys {
        check_history(key, &testbed);
    }
    if plan == Plan::Conditional(Focus::ThreeReplicas) {
        restore::check(&testbed).await?;
    }
    Ok(())
}

/// Creates the keyspace and the tables, and picks the ring partition and its keys.
async fn create_tables(plan: Plan, testbed: &Testbed) -> Result<Workload> {
    let random = &testbed.random;
    let tables = TABLES.map(|pair| (pair[usize::from(random.below(3) == 0)], Layout::pick(random)));
    let mut workload = Workload { plan, keys: Vec::new(), ticks: Ticks::default() };
    let definitions = tables.map(|(table, layout)| layout.definition(table));
    let mut session = Session::new(0, testbed);
    for statement in [keyspace_definition(plan.replicas())].iter().chain(&definitions) {
        session.define(statement).await?;
    }
    let partition = testbed.pick_partition()?;
    testbed.ledger.contended.set(Some(partition));
    let rows = testbed.rows_of(&tables.map(|it| it.0), partition, tables.len() * KEYS_PER_TABLE)?;
    let rows = rows.into_iter();
    workload.keys.extend(rows.zip(tables.iter().cycle()).map(|(row, it)| Key::new(row, it.1)));
    Ok(workload)
}

fn check_history(key: &Key, testbed: &Testbed) {
    let operations = key.history.borrow();
    let verdict = if testbed.ledger.is_weakened(key.row) {
        linearizable::check_origins(&operations)
    } else {
        linearizable::check(&operations)
    };
    if let Err(violation) = verdict {
        testbed.ledger.wrong(key.row, format_args!("({:?}) {violation}", key.layout));
    }
}
