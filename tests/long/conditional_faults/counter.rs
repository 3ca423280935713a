//! A compare-and-set counter, and the check of its history.
//!
//! Each statement writes the next value with an id of its own. A client must have seen a value and
//! its id to replace it. So the test knows which statement wrote each value, even if that
//! statement's own outcome was unknown.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use driver::{Answer, Consistency, Prepared, Request, Session, Value};
use harness::wait;
use parking_lot::Mutex;
use tokio::time::sleep;

pub(super) const TABLE: &str = "counter (k int PRIMARY KEY, n bigint, id bigint)";

const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// One in this many operations of a client is a SERIAL read.
const READ_EVERY: u64 = 8;

pub(super) struct Counter {
    update: Prepared,
    history: Mutex<History>,
}

/// A value of the counter, and the id of the statement that wrote it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    n: i64,
    id: i64,
}

const INITIAL: State = State { n: 0, id: -1 };

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Applied,
    ConditionFalse,
    NothingWritten,
    Unknown,
}

#[derive(Default)]
struct History {
    /// The value that each statement tried to write, and its outcome. The index is its id.
    statements: Vec<(i64, Outcome)>,
    /// The id that was seen with each value.
    writers: BTreeMap<i64, i64>,
    /// The latest time at which a statement was sent that has been answered without an error.
    answered: Option<Instant>,
}

impl Counter {
    pub(super) async fn create(session: &Session) -> Result<Self> {
        let insert = "INSERT INTO counter (k, n, id) VALUES (1, 0, -1) IF NOT EXISTS";
        ensure!(session.execute(insert).await?.applied()?);
        let update = "UPDATE counter SET n = ?, id = ? WHERE k = 1 IF n = ? AND id = ?";
        Ok(Self { update: session.prepare(update).await?, history: Mutex::default() })
    }

    /// Runs one client until `stop` is set.
    pub(super) async fn increment(&self, session: &Session, stop: &AtomicBool) -> Result<()> {
        let mut known = INITIAL;
        for operation in (1_u64..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let floor = self.highest();
            let seen = if operation.is_multiple_of(READ_EVERY) {
                read(session).await?
            } else {
                self.compare_and_set(session, known).await?
            };
            match seen {
                Some(state) => known = self.observe(state, floor)?,
                None => sleep(ERROR_PAUSE).await,
            }
        }
        Ok(())
    }

    /// The highest value that any client has seen.
    pub(super) fn highest(&self) -> i64 {
        self.history.lock().writers.last_key_value().map_or(0, |(n, _)| *n)
    }

    /// Waits for the answer to a statement that is sent from now on.
    pub(super) fn time_to_next_answer(&self, limit: Duration) -> Result<Duration> {
        let since = wait::now();
        let is_answered = || self.history.lock().answered > Some(since);
        wait::until("an answer", limit, || Ok(is_answered().then(|| since.elapsed())))
    }

    /// Checks that the values were written by all confirmed statements and some unknown ones.
    pub(super) async fn check(&self, session: &Session) -> Result<()> {
        let last = read_after_reconnect(session).await?;
        self.observe(last, self.highest())?;
        let history = self.history.lock();
        let mut applied_unknown = 0;
        for n in 1..=last.n {
            let id = *history.writers.get(&n).with_context(|| format!("{n} was skipped"))?;
            match history.statements[usize::try_from(id)?] {
                (written, Outcome::Applied) if written == n => {}
                (written, Outcome::Unknown) if written == n => applied_unknown += 1,
                statement => bail!("{n} was written by statement {id}: {statement:?}"),
            }
        }
        let mut counts = BTreeMap::new();
        for (_, outcome) in &history.statements {
            *counts.entry(*outcome).or_insert(0_i64) += 1;
        }
        eprintln!("counter: {}, with {applied_unknown} of unknown outcome; {counts:?}", last.n);
        assert_eq!(last.n, counts[&Outcome::Applied] + applied_unknown);
        ensure!(counts.contains_key(&Outcome::Unknown), "no fault has hit a statement");
        Ok(())
    }

    /// Returns the state after the statement, or `None` after a transient error.
    async fn compare_and_set(&self, session: &Session, known: State) -> Result<Option<State>> {
        let (n, sent) = (known.n + 1, wait::now());
        let index = {
            let statements = &mut self.history.lock().statements;
            statements.push((n, Outcome::Unknown));
            statements.len() - 1
        };
        let id = i64::try_from(index)?;
        let request = self.update.bind_values((n, id, known.n, known.id))?;
        let (outcome, state) = match session.execute(request).await {
            Ok(answer) if answer.applied()? => (Outcome::Applied, Some(State { n, id })),
            Ok(answer) => (Outcome::ConditionFalse, Some(state_in(&answer)?)),
            Err(error) if !error.is_passing() => return Err(error.into()),
            Err(error) if error.may_have_applied() => (Outcome::Unknown, None),
            Err(_) => (Outcome::NothingWritten, None),
        };
        ensure!(state != Some(known), "a true condition failed on {known:?}");
        let mut history = self.history.lock();
        history.statements[index].1 = outcome;
        history.answered = history.answered.max(state.map(|_| sent));
        Ok(state)
    }

    /// Records a state. `floor` is the highest value that was seen before the request was sent.
    fn observe(&self, state: State, floor: i64) -> Result<State> {
        ensure!(state.n >= floor, "{state:?} was returned after {floor} had been seen");
        let writer = *self.history.lock().writers.entry(state.n).or_insert(state.id);
        ensure!(writer == state.id, "{} was won by both {writer} and {}", state.n, state.id);
        Ok(state)
    }
}

/// Reads the counter at SERIAL. Returns `None` after a transient error.
async fn read(session: &Session) -> Result<Option<State>> {
    let select = Request::from("SELECT n, id FROM counter WHERE k = 1");
    match session.execute(select.at(Consistency::Serial)).await {
        Ok(answer) => state_in(&answer).map(Some),
        Err(error) if error.is_passing() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Repeats a read until it succeeds. A session may reconnect seconds after the others.
async fn read_after_reconnect(session: &Session) -> Result<State> {
    let deadline = wait::now() + super::PROGRESS_LIMIT;
    loop {
        if let Some(state) = read(session).await? {
            return Ok(state);
        }
        ensure!(wait::now() < deadline, "the last read kept failing");
        sleep(ERROR_PAUSE).await;
    }
}

fn state_in(answer: &Answer) -> Result<State> {
    let [row] = &answer.rows[..] else { bail!("expected one version: {answer:?}") };
    match (row.find("n")?, row.find("id")?) {
        (Some(Value::Bigint(n)), Some(Value::Bigint(id))) => Ok(State { n, id }),
        values => bail!("the counter is {values:?}"),
    }
}
