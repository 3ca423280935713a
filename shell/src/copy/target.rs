//! Writes the rows of one unit to the table.
//!
//! On a last-write-wins table, rows have explicit timestamps, so order and retries do not matter
//! and rows are batched. On a siblings table, a write that is applied twice creates a duplicate
//! sibling.
//!
//! Invariant (siblings tables): afterwards every row of the unit is a live version, and a row that
//! was already live is not written again. If a row may already exist, its live versions are read
//! first. That is the case if the table was not empty, an earlier COPY was interrupted, or a write
//! got no response. A unit can therefore be written any number of times.
//!
//! With SIBLINGS = true, the first write carries the context from the file and replaces the
//! versions that it covers. Newer versions remain as siblings. If the context is no longer valid or
//! comes from another cluster, it is omitted, and all existing versions remain.

use bytes::Bytes;
use driver::{Answer, BindError, ExecuteError, Prepared, Request, Row, ServerErrorKind, Session};
use types::Consistency;
use uuid::Uuid;

use super::CopyError;
use super::feed::Line;
use super::options::Options;
use super::record::Layout;
use super::retry::{Retries, may_pass};
use super::table::{Table, seeing};

/// The table that rows are written to.
pub(super) struct Target<'a> {
    session: &'a Session,
    /// The keyspace and the table.
    name: (&'a str, &'a str),
    insert: Prepared,
    /// The statements that only siblings tables need.
    siblings: Option<Siblings>,
    /// The indexes of the primary key columns in a row.
    key: Vec<usize>,
    retries: Retries,
}

struct Siblings {
    insert_with_context: Prepared,
    select: Prepared,
}

/// Whether rows may already be in the table before they are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PriorWrites {
    /// They are not.
    None,
    /// They may be, from acknowledged writes.
    Old,
    /// They may be, from a COPY write that got no response.
    Unanswered,
}

/// The outcome of writing a unit.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct UnitOutcome {
    /// How many rows were written.
    pub(super) rows: usize,
    /// How many were already in the table.
    pub(super) there: usize,
    /// Whether the rows became siblings of existing versions because their context was rejected.
    pub(super) is_beside: bool,
    /// Whether rows were written after a write that got no response and may still be applied.
    pub(super) is_again: bool,
    /// The index in the unit and the reason for each failed row.
    pub(super) failed: Vec<(usize, String)>,
}

/// Why writing a unit stopped early.
enum Halt {
    /// A request failed. The remaining rows may succeed on a retry.
    Later(ExecuteError),
    /// Versions were replaced, so the live versions must be read again.
    Look,
}

impl<'a> Target<'a> {
    /// Prepares the statements for rows of this layout.
    pub(super) async fn new(
        session: &'a Session,
        table: &'a Table,
        layout: &Layout,
        options: &Options,
    ) -> Result<Self, CopyError> {
        let name = (&*table.keyspace, &*table.name);
        let place = |name: &str| layout.columns.iter().position(|it| it.name == name);
        let place_of = |name: &str| place(name).ok_or(CopyError::NoKey { column: name.to_owned() });
        let key = table.key().iter().map(|column| place_of(&column.name));
        let key = key.collect::<Result<Vec<_>, _>>()?;
        let insert = |attribute| table.insert(&layout.columns, options.ttl, attribute);
        let siblings = if table.keeps_siblings {
            Some(Siblings {
                insert_with_context: session.prepare(&insert(Some("CONTEXT"))).await?.routed(),
                select: session.prepare(&table.select_row(&layout.columns)).await?.routed(),
            })
        } else {
            None
        };
        let time = (!table.keeps_siblings).then_some("TIMESTAMP");
        let insert = session.prepare(&insert(time)).await?.routed();
        let retries = Retries::new(options.attempts_max);
        Ok(Self { session, name, insert, siblings, key, retries })
    }

    /// Returns the indexes of the primary key columns in a row.
    pub(super) fn key(&self) -> &[usize] {
        &self.key
    }

    /// Whether several units may be written in one batch.
    pub(super) fn takes_batches(&self) -> bool {
        self.siblings.is_none()
    }

    /// Returns the replicas of a row.
    pub(super) fn replicas(&self, row: &Line) -> Vec<Uuid> {
        self.session.replicas_of(self.name, &self.insert, &self.values(row))
    }

    /// Returns the bind values of a row's INSERT.
    fn values(&self, row: &Line) -> Vec<Option<Bytes>> {
        let mut values = row.values.clone();
        if self.siblings.is_none() {
            values.push(Some(Bytes::copy_from_slice(&row.time_us.to_be_bytes())));
        }
        values
    }

    /// Writes units as one batch. If the batch is rejected, writes them one by one.
    pub(super) async fn write_all(&self, units: &[&[Line]]) -> Vec<UnitOutcome> {
        let sent = self.retries.of(|| {
            let rows = units.iter().flat_map(|rows| *rows).map(|row| self.values(row));
            self.session.execute_rows(&self.insert, rows.collect())
        });
        let error = match sent.await {
            Ok(()) => None,
            Err(error) if may_pass(&error) => Some(error.to_string()),
            Err(_) => return self.write_each(units).await,
        };
        let outcome = |rows: &&[Line]| match &error {
            None => UnitOutcome { rows: rows.len(), ..UnitOutcome::default() },
            Some(why) => {
                let failed = (0..rows.len()).map(|row| (row, why.clone())).collect();
                UnitOutcome { failed, ..UnitOutcome::default() }
            }
        };
        units.iter().map(outcome).collect()
    }

    async fn write_each(&self, units: &[&[Line]]) -> Vec<UnitOutcome> {
        let mut written = Vec::new();
        for rows in units {
            written.push(self.write(rows, PriorWrites::None).await);
        }
        written
    }

    /// Writes those rows of a unit that are not yet in the table.
    pub(super) async fn write(&self, rows: &[Line], doubt: PriorWrites) -> UnitOutcome {
        let mut work = Work::new(self, rows, doubt);
        work.run().await;
        let UnitOutcome { rows: written, failed, .. } = &work.written;
        let there = (rows.len() - failed.len()).saturating_sub(*written);
        UnitOutcome { there, ..work.written }
    }

    /// Reads the live versions of a row, with the file's columns.
    ///
    /// A write that got no response may have reached any single replica. In that case the read uses
    /// ALL, and fails while a replica is down.
    async fn living(
        &self,
        siblings: &Siblings,
        row: &Line,
        doubt: PriorWrites,
    ) -> Result<Answer, ExecuteError> {
        let key = self.key.iter().map(|place| row.values[*place].clone()).collect();
        let request = siblings.select.bind_raw(key).map_err(|error| unsent(&error))?.idempotent();
        let request = match doubt {
            PriorWrites::Unanswered => request.at(Consistency::All),
            PriorWrites::Old | PriorWrites::None => request.at(seeing(self.session.consistency())),
        };
        self.session.execute(request).await
    }

    /// Matches rows of a unit one-to-one with equal live versions. Returns the unmatched rows and
    /// the unmatched versions.
    fn pair<'r>(
        &self,
        rows: &[Line],
        places: impl Iterator<Item = usize>,
        living: &'r [Row],
    ) -> (Vec<usize>, Vec<&'r Row>) {
        let mut left: Vec<&Row> = living.iter().collect();
        let mut missing = Vec::new();
        for place in places {
            match left.iter().position(|version| self.is_equal(version, &rows[place])) {
                Some(found) => _ = left.swap_remove(found),
                None => missing.push(place),
            }
        }
        (missing, left)
    }

    /// Whether a version equals the row. Keys are not compared, because the table may have 1.5
    /// where the file has 1.50, which is the same key.
    fn is_equal(&self, version: &Row, row: &Line) -> bool {
        let is_same = |place: usize| version.raw(place) == row.values[place].as_ref();
        (0..row.values.len()).all(|place| self.key.contains(&place) || is_same(place))
    }

    /// Whether some row of a unit has more live copies than the file has.
    pub(super) async fn is_doubled(&self, rows: &[Line]) -> Result<bool, ExecuteError> {
        let Some(siblings) = &self.siblings else { return Ok(false) };
        let ask = || self.living(siblings, &rows[0], PriorWrites::Unanswered);
        let living = self.retries.of(ask).await?.rows;
        let (_, left) = self.pair(rows, 0..rows.len(), &living);
        Ok(left.iter().any(|version| rows.iter().any(|row| self.is_equal(version, row))))
    }

    fn request(&self, row: &Line, context: Option<&Bytes>) -> Result<Request, ExecuteError> {
        let mut values = self.values(row);
        let request = match (&self.siblings, context) {
            (Some(siblings), Some(context)) => {
                values.push(Some(context.clone()));
                siblings.insert_with_context.bind_raw(values)
            }
            (Some(_), None) => self.insert.bind_raw(values),
            (None, _) => self.insert.bind_raw(values).map(Request::idempotent),
        };
        request.map_err(|error| unsent(&error))
    }
}

fn unsent(error: &BindError) -> ExecuteError {
    ExecuteError::Unsent { why: error.to_string() }
}

/// A unit that is being written.
struct Work<'a> {
    target: &'a Target<'a>,
    rows: &'a [Line],
    /// The indexes of the rows that remain to be written. The next one is last.
    missing: Vec<usize>,
    /// Whether the table may have rows of this unit that have not been looked up.
    doubt: PriorWrites,
    /// The context that the next write carries.
    context: Option<Bytes>,
    /// Whether a write got no response and may still be applied.
    may_come_late: bool,
    written: UnitOutcome,
}

impl<'a> Work<'a> {
    fn new(target: &'a Target<'a>, rows: &'a [Line], doubt: PriorWrites) -> Self {
        // SELECT lists the newest version first, so writing in reverse preserves the order.
        let missing = (0..rows.len()).collect();
        let context = rows[0].context.clone().filter(|_| doubt > PriorWrites::None);
        let written = UnitOutcome::default();
        Self { target, rows, missing, doubt, context, may_come_late: false, written }
    }

    async fn run(&mut self) {
        let mut attempts = self.target.retries.begin();
        loop {
            let outcome = match self.look().await {
                Ok(()) => self.write_missing().await,
                Err(error) => Err(Halt::Later(error)),
            };
            match outcome {
                Ok(()) => return,
                Err(Halt::Look) => {}
                Err(Halt::Later(error)) if attempts.again(&error).await => {}
                Err(Halt::Later(error)) => return self.give_up(&error),
            }
        }
    }

    fn give_up(&mut self, error: &ExecuteError) {
        let unknown = match self.doubt {
            PriorWrites::Unanswered => " (the row may have been written)",
            PriorWrites::Old | PriorWrites::None => "",
        };
        let why = format!("{error}{unknown}");
        self.written.failed.extend(self.missing.drain(..).map(|row| (row, why.clone())));
    }

    /// Reads the live versions and recomputes which rows are missing.
    async fn look(&mut self) -> Result<(), ExecuteError> {
        let Some(siblings) = &self.target.siblings else { return Ok(()) };
        if self.doubt == PriorWrites::None {
            return Ok(());
        }
        let living = self.target.living(siblings, &self.rows[0], self.doubt).await?.rows;
        let open = (0..self.rows.len()).filter(|row| self.is_open(*row));
        self.missing = self.target.pair(self.rows, open, &living).0;
        if living.is_empty() {
            self.context = None; // There is nothing to replace.
        }
        self.doubt = PriorWrites::None;
        Ok(())
    }

    /// Whether a row should still be written, that is, the server has not rejected it.
    fn is_open(&self, row: usize) -> bool {
        !self.written.failed.iter().any(|(failed, _)| *failed == row)
    }

    async fn write_missing(&mut self) -> Result<(), Halt> {
        while let Some(&place) = self.missing.last() {
            let context = self.context.take();
            let sent = self.target.request(&self.rows[place], context.as_ref());
            let done = match sent {
                Ok(request) => self.target.session.execute(request).await,
                Err(error) => Err(error),
            };
            match done {
                Ok(_) => {
                    self.missing.pop();
                    self.written.rows += 1;
                    self.written.is_again |= self.may_come_late;
                    if context.is_some() {
                        self.doubt = PriorWrites::Old;
                        return Err(Halt::Look);
                    }
                }
                // Retry without the context. If the row itself is invalid, the retry fails too.
                Err(error) if context.is_some() && is_refused(&error) => {
                    self.written.is_beside = true;
                }
                Err(error) if may_pass(&error) => {
                    self.context = context;
                    if error.may_have_applied() {
                        self.doubt = PriorWrites::Unanswered;
                        self.may_come_late = true;
                    }
                    return Err(Halt::Later(error));
                }
                Err(error) => {
                    self.missing.pop();
                    self.written.failed.push((place, error.to_string()));
                }
            }
        }
        Ok(())
    }
}

fn is_refused(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.kind == ServerErrorKind::Invalid)
}
