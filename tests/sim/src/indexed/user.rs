//! A client that writes its own rows and queries the indexes.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use harness::checkers::WriteOutcome;
use harness::cql::Ask;
use harness::cql::code::{INVALID, READ_TIMEOUT, UNAVAILABLE};
use harness::{Consistency, Refusal, Reply};
use server::clock::Random;
use tokio::time::sleep;

use super::history::History;
use super::query::{NEAREST, Query, VALUES, Version, versions};
use super::{WORK_DURATION, now};
use crate::ledger::Ledger;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};
use crate::writer::{TRIES_MAX, TRY_AGAIN, WRITERS};

/// Maximum think time between two actions.
const THINK_MAX: Duration = Duration::from_millis(120);

/// Each client has this many CQL partitions, each with as many rows.
const OWN: i32 = 2;

/// The number of queries with which each client checks the final state.
const FINAL_QUERIES: usize = 3;

/// One client.
pub(super) struct User {
    number: i32,
    table: Table,
    has_views: bool,
    history: Rc<RefCell<History>>,
    session: Session,
    random: Random,
    ledger: Rc<Ledger>,
}

impl User {
    pub(super) fn new(
        number: u8,
        table: Table,
        has_views: bool,
        history: Rc<RefCell<History>>,
        testbed: &Testbed,
    ) -> Self {
        Self {
            number: number.into(),
            table,
            has_views,
            history,
            session: Session::new(number, testbed),
            random: Random::seeded(testbed.random.next_u64()),
            ledger: Rc::clone(&testbed.ledger),
        }
    }

    /// Writes each of the client's rows, so that the indexes have something to build.
    pub(super) async fn fill(&mut self) {
        for number in 0..OWN * OWN {
            self.write((self.number * OWN + number / OWN, number % OWN), false).await;
        }
    }

    pub(super) async fn work(&mut self) {
        let until = now() + WORK_DURATION;
        while now() < until {
            sleep(self.random.up_to(THINK_MAX)).await;
            if self.random.below(3) == 0 {
                self.check_query(self.pick_query()).await;
            } else {
                let row = (self.number * OWN + self.below(OWN), self.below(OWN));
                // Only a DELETE removes siblings.
                let is_delete =
                    self.random.below(if self.table.keeps_siblings() { 3 } else { 6 }) == 0;
                self.write(row, is_delete).await;
            }
        }
    }

    /// Scans the view `by_a` as soon as it exists, so that the query meets its build.
    pub(super) async fn read_new_view(&mut self) {
        for _ in 0..TRIES_MAX {
            if self.check_query(Query::ByA(None)).await {
                return;
            }
        }
    }

    /// Checks that queries at any level return what a scan shows. The replicas must be equal.
    pub(super) async fn compare_with_scan(&mut self) -> Result<()> {
        let all = self.retry_until_ok(Query::All).await?;
        for _ in 0..FINAL_QUERIES {
            let query = self.pick_query();
            let mut expected: Vec<_> = all.iter().copied().filter(|it| query.passes(*it)).collect();
            expected.sort_by_key(|it| query.place(*it));
            if matches!(query, Query::Nearest { .. }) {
                expected.sort_by_key(|it| query.distance(*it));
                expected.truncate(NEAREST);
            }
            let shown = self.retry_until_ok(query).await?;
            if shown != expected {
                self.ledger.record_violation(format!(
                    "{query:?} shows {shown:?}, and a scan {expected:?}"
                ));
            }
        }
        Ok(())
    }

    async fn write(&mut self, (k, c): (i32, i32), is_delete: bool) {
        let Some(node) = self.session.connect().await else { return };
        let values = (!is_delete).then(|| (self.below(VALUES), self.below(VALUES)));
        let id = self.history.borrow_mut().begin((k, c), values);
        let has_timestamps = self.history.borrow().has_timestamps();
        let using = if has_timestamps { format!("USING TIMESTAMP {id}") } else { String::new() };
        let table = format!("{KEYSPACE}.{}", self.table.name());
        let statement = match values {
            Some((a, b)) => format!(
                "INSERT INTO {table} (k, c, id, a, b, e) VALUES ({k}, {c}, {id}, {a}, {b}, [{id}, 0]) {using}"
            ),
            None if has_timestamps && id % 2 == 0 => {
                format!("DELETE FROM {table} {using} WHERE k = {k} AND c >= {c} AND c < {}", c + 1)
            }
            None => format!("DELETE FROM {table} {using} WHERE k = {k} AND c = {c}"),
        };
        let level = self.table.write_level(&self.random);
        let outcome = match self.session.query(node, &statement, level).await.map(|it| it.reply) {
            Some(Reply::Void) => WriteOutcome::Acknowledged,
            Some(Reply::Refused(error)) if [UNAVAILABLE, INVALID].contains(&error.code) => {
                WriteOutcome::Refused
            }
            _ => WriteOutcome::Open,
        };
        let acknowledged = &self.ledger.acknowledged;
        acknowledged.set(acknowledged.get() + u32::from(outcome == WriteOutcome::Acknowledged));
        self.history.borrow_mut().end((k, c), outcome);
    }

    /// Returns whether the query had a result.
    async fn check_query(&mut self, query: Query) -> bool {
        let begun = self.history.borrow().now();
        let level = self.table.read_level(&self.random);
        let (table, ledger) = (self.table, Rc::clone(&self.ledger));
        let selected = self.select(query, level).await;
        let has_result = matches!(selected, Ok(Some(_)));
        let checked = selected.and_then(|shown| {
            let is_current = |k| usize::try_from(k).is_ok_and(|k| ledger.is_held_to((table, k)));
            shown.map_or(Ok(()), |shown| {
                self.history.borrow().check(query, begun, &shown, is_current)
            })
        });
        if let Err(error) = checked {
            self.ledger.record_violation(format!("{}: {error:#}", query.text(self.table)));
        }
        has_result
    }

    async fn retry_until_ok(&mut self, query: Query) -> Result<Vec<Version>> {
        for _ in 0..TRIES_MAX {
            let level = [Consistency::One, Consistency::Quorum][self.random.below(2)];
            if let Some(shown) = self.select(query, level).await? {
                return Ok(shown);
            }
            sleep(TRY_AGAIN).await;
        }
        bail!("all retries failed: {query:?}")
    }

    /// Reads all pages, each through any coordinator. Returns `None` if one of them fails.
    async fn select(&mut self, query: Query, level: Consistency) -> Result<Option<Vec<Version>>> {
        let (statement, page_rows) =
            (query.text(self.table), Some([2, 5, 5, 100][self.random.below(4)]));
        let (mut shown, mut state) = (Vec::new(), None);
        for _ in 0..TRIES_MAX {
            let Some(node) = self.session.connect().await else { return Ok(None) };
            let ask = Ask { level, page_rows, paging_state: state.as_deref(), timestamp_us: None };
            let rows = match self.session.request(node, &statement, &ask).await.map(|it| it.reply) {
                Some(Reply::Rows(rows)) => rows,
                Some(Reply::Refused(error)) if is_expected(&error) => return Ok(None),
                None => return Ok(None),
                Some(reply) => bail!("unexpected reply {reply:?}"),
            };
            shown.extend(versions(&rows).context("invalid row")?);
            state = rows.paging_state;
            if state.is_none() {
                return Ok(Some(shown));
            }
        }
        bail!("the pages do not end")
    }

    fn pick_query(&self) -> Query {
        let (k, id) = (
            self.below(i32::from(WRITERS) * OWN),
            self.history.borrow().last_id() - self.below(30),
        );
        let pick = if self.has_views { Query::pick_of_view } else { Query::pick };
        pick(
            &self.random,
            Version { k, c: 0, id: id.max(0), a: self.below(VALUES), b: self.below(VALUES) },
        )
    }

    fn below(&self, end: i32) -> i32 {
        i32::try_from(self.random.below(end.unsigned_abs() as usize)).expect("it is below an i32")
    }
}

/// Whether faults or a dropped index can cause this error of a SELECT. A clock that jumps makes
/// paging states expire.
fn is_expected(error: &Refusal) -> bool {
    let causes = ["unconfigured table", "ANN", "paging state"];
    (UNAVAILABLE..=READ_TIMEOUT).contains(&error.code)
        || error.code == INVALID && causes.iter().any(|cause| error.message.contains(cause))
}
