//! The runs that test transactions. They have the foci and the faults of conditional statements,
//! and scenarios of their own.
//!
//! A run has rows in all three conflict modes. Four are in the ring partition that faults aim at,
//! and the others are spread over the ring. [`harness::checkers::serializable`] checks the history.

mod actions;
mod transactor;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::{join, join_all};
use harness::checkers::linearizable::WriteId;
use harness::checkers::serializable::{Effect, Event, History, Operation, Outcome};
use harness::cql::code;
use harness::{Consistency, Reply};
use tokio::time::sleep;

use super::layout::Layout;
use super::ticks::Ticks;
use super::{Focus, TABLES};
use crate::copies;
use crate::host::NODES;
use crate::ledger::{RowId, Stage};
use crate::plan::Plan;
use crate::scenarios::{Testbed, TransactionScenario};
use crate::session::Session;
use crate::tables::{KEYSPACE, Table, keyspace_definition};
use crate::writer::{TRY_AGAIN, WRITERS};

pub(crate) use self::transactor::Transactor;

/// The seeds of these runs.
pub(crate) const SEEDS: RangeInclusive<u64> = 15_000_001..=16_000_000;

/// How long the clients work during random faults.
const WORK_DURATION: Duration = Duration::from_secs(8);

/// The number of rows in the contended ring partition, and of the others.
const CONTENDED_ROWS: usize = 4;
const SPREAD_ROWS: usize = 5;

/// The rows that replace those of a truncated table have keys that are higher by this much.
const FRESH_KEY_STEP: usize = 10_000;

/// How often a `TRUNCATE` is sent, if it is refused because a node is down.
const TRUNCATE_TRIES: usize = 10;

/// The time in which all locks and decisions must end without a client's help.
const UNLOCKED_WITHIN: Duration = Duration::from_secs(30);

/// The time in which the replicas must converge again after the last transaction.
const CONVERGED_WITHIN: Duration = Duration::from_mins(1);

/// The state that the clients of a run share.
struct Workload {
    plan: Plan,
    ticks: Ticks,
    /// The first table may be truncated, and the second also has the ids of operations.
    tables: [Table; 3],
    /// The rows that clients pick from.
    rows: RefCell<Vec<RowId>>,
    /// The value of each row in the most recent response.
    known: RefCell<BTreeMap<RowId, Option<WriteId>>>,
    /// When each row was last deleted.
    deleted_at: RefCell<BTreeMap<RowId, Duration>>,
    history: RefCell<History<RowId>>,
}

/// Returns the focus of a seed, or `None` if the seed runs another workload.
pub(crate) fn focus_of(seed: u64) -> Option<Focus> {
    Some(match Focus::of(seed).filter(|_| SEEDS.contains(&seed))? {
        Focus::Scenario(_) => {
            Focus::Transaction(TransactionScenario::numbered(seed / 9 * 2 + seed % 9))
        }
        focus => focus,
    })
}

/// Runs all clients: creates the tables, works during the faults, and checks the history.
pub(crate) async fn lead(seed: u64, testbed: Testbed) -> turmoil::Result {
    let plan = Plan::of(seed);
    let ledger = &testbed.ledger;
    let mut admin = Session::new(WRITERS, &testbed);
    let workload = Rc::new(Workload::create(plan, &testbed, &mut admin).await?);
    let client = |number| Transactor::new(number, Rc::clone(&workload), &testbed);
    let mut clients: Vec<Transactor> = (0..WRITERS).map(client).collect();
    if let Plan::Conditional(Focus::Transaction(scenario)) = plan {
        ledger.stage.set(Stage::Working);
        let rows = scenario.run(&testbed, workload.tables, &mut clients).await;
        *workload.rows.borrow_mut() = rows;
    } else {
        // No fault has begun, so a transaction must apply.
        let rows = workload.rows.borrow().clone();
        clients[0].write_until_applied(&rows).await?;
        ledger.stage.set(Stage::Working);
        let truncation = async {
            if (seed / 9).is_multiple_of(3) {
                sleep(testbed.random.up_to(WORK_DURATION)).await;
                workload.truncate(&mut admin).await;
            }
        };
        join(join_all(clients.iter_mut().map(Transactor::work)), truncation).await;
    }
    ledger.done.set(WRITERS);
    ledger.reach(Stage::Checking).await;
    check_healed(&testbed, &workload, &mut admin, &mut clients[0]).await;
    workload.check_history(&testbed);
    Ok(())
}

impl Workload {
    /// Creates the keyspace and the tables, and picks the rows.
    async fn create(plan: Plan, testbed: &Testbed, admin: &mut Session) -> Result<Self> {
        let random = &testbed.random;
        let mut tables = TABLES.map(|pair| pair[usize::from(random.below(3) == 0)]);
        tables.rotate_left(random.below(TABLES.len()));
        admin.define(&keyspace_definition(plan.replicas())).await?;
        for table in tables {
            admin.define(&Layout::List.definition(table)).await?;
        }
        let partition = testbed.pick_partition()?;
        testbed.ledger.contended.set(Some(partition));
        let mut rows = testbed.rows_of(&tables, partition, CONTENDED_ROWS)?;
        rows.extend(tables.into_iter().cycle().zip(0..SPREAD_ROWS));
        Ok(Self {
            plan,
            ticks: Ticks::default(),
            tables,
            rows: RefCell::new(rows),
            known: RefCell::default(),
            deleted_at: RefCell::default(),
            history: RefCell::default(),
        })
    }

    /// Adds an operation that has just ended to the history.
    fn record(&self, operation: Operation<RowId>) {
        let mut known = self.known.borrow_mut();
        match &operation.event {
            Event::Write(id, steps, Outcome::Applied | Outcome::Committed) => {
                for step in steps.iter().filter(|step| step.effect != Effect::Check) {
                    known.insert(step.key, (step.effect == Effect::Put).then_some(*id));
                    if step.effect == Effect::Delete {
                        self.deleted_at.borrow_mut().insert(step.key, operation.end);
                    }
                }
            }
            Event::Write(..) => {}
            Event::Read(_, row, found) => _ = known.insert(*row, *found),
        }
        self.history.borrow_mut().operations.push(operation);
    }

    /// Truncates the first table. The nodes learn of that at different times, so its rows are
    /// unreliable from then on. Once all nodes have confirmed it, clients use other rows.
    async fn truncate(&self, admin: &mut Session) {
        let table = self.tables[0];
        let statement = format!("TRUNCATE {KEYSPACE}.{}", table.name());
        for _ in 0..TRUNCATE_TRIES {
            sleep(TRY_AGAIN).await;
            let Some(node) = admin.connect().await else { continue };
            let since = self.ticks.now();
            let response = admin.query(node, &statement, Consistency::Quorum).await;
            let is_confirmed = match response.map(|response| response.reply) {
                Some(Reply::Refused(error)) if error.code == code::UNAVAILABLE => continue,
                Some(Reply::Refused(_)) | None => false,
                Some(_) => true,
            };
            for row in self.rows.borrow_mut().iter_mut().filter(|row| row.0 == table) {
                self.history.borrow_mut().unreliable.insert(*row, since);
                row.1 += FRESH_KEY_STEP * usize::from(is_confirmed);
            }
            return;
        }
    }

    fn check_history(&self, testbed: &Testbed) {
        let mut history = self.history.borrow_mut();
        let weakened = testbed.ledger.weakened_rows().into_iter();
        history.unreliable.extend(weakened.map(|row| (row, Duration::ZERO)));
        if let Err(violation) = history.check() {
            testbed.ledger.record_violation(violation.to_string());
        }
    }
}

/// Checks that no lock remains, that a transaction over all rows applies, and that the replicas
/// converge. The reads around that transaction show what the earlier ones have left.
async fn check_healed(
    testbed: &Testbed,
    workload: &Workload,
    admin: &mut Session,
    client: &mut Transactor,
) {
    let ledger = &testbed.ledger;
    let until = workload.ticks.now() + UNLOCKED_WITHIN;
    while let Err(error) = check_unlocked(admin).await {
        if workload.ticks.now() > until {
            ledger.record_violation(format!("{error:#}, long after the faults ended"));
            return;
        }
        sleep(2 * TRY_AGAIN).await;
    }
    // A row that one replica has lost may mix two writes, and then has no value to name.
    let mut rows = workload.rows.borrow().clone();
    rows.retain(|row| !ledger.is_weakened(*row));
    if let Err(error) = client.write_until_applied(&rows).await {
        ledger.record_violation(format!("{error} after the faults ended"));
    }
    client.read_all(&rows).await;
    let until = workload.ticks.now() + CONVERGED_WITHIN;
    while let Some(open) = copies::open_repairs(&testbed.hosts, false).pop() {
        if workload.ticks.now() > until {
            ledger.record_violation(format!("not converged after the last transaction: {open}"));
            return;
        }
        sleep(TRY_AGAIN).await;
    }
}

/// Fails unless all nodes report that they store no lock and no decision.
async fn check_unlocked(admin: &mut Session) -> Result<()> {
    for node in 0..NODES {
        admin.pinned = Some(node);
        let count = admin.rows("SELECT * FROM system_views.locks", Consistency::One).await?.count();
        ensure!(count == 0, "node {node} keeps {count} locks or decisions");
    }
    Ok(())
}
