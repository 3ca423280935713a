//! Requests: statement text or a prepared statement with its values, plus execution options.

use std::num::NonZeroU16;
use std::time::Duration;

use bytes::Bytes;
use scylla::serialize::row::SerializeRow;
use scylla::statement::prepared::PreparedStatement;
use scylla::statement::{Consistency as Theirs, SerialConsistency};
use types::{Consistency, Value};
use uuid::Uuid;

use crate::condition::{is_conditional, is_write};
use crate::values::{Cell, Values};
use crate::{BindError, Column, kind};

/// A statement to execute once; see [`Session::execute`](crate::Session::execute).
///
/// ```no_run
/// use starling_driver::{Consistency, ExecuteError, Request, Session};
///
/// async fn example(session: &Session) -> Result<(), ExecuteError> {
///     let read = Request::from("SELECT owner, age FROM app.pets").at(Consistency::One);
///     let answer = session.execute(read).await?;
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct Request {
    pub(crate) what: What,
    pub(crate) level: Option<Consistency>,
    pub(crate) page_rows: NonZeroU16,
    pub(crate) is_idempotent: bool,
    /// Whether the statement is a write with `IF`. Such a request is never idempotent.
    pub(crate) is_conditional: bool,
    pub(crate) is_traced: bool,
    pub(crate) serial: Option<Consistency>,
    /// The host id of the preferred coordinator.
    pub(crate) coordinator: Option<Uuid>,
    /// Whether the statement is [routed](Prepared::routed).
    pub(crate) is_routed: bool,
    pub(crate) forming_limit: Option<Duration>,
}

/// The statement to execute.
#[derive(Debug, Clone)]
pub(crate) enum What {
    /// Statement text without bind markers.
    Text(String),
    /// A prepared statement with a value for each of its markers.
    Prepared(Box<PreparedStatement>, Values),
}

/// The default page size in rows.
const PAGE_ROWS: NonZeroU16 = NonZeroU16::new(1_000).expect("it is not 0");

impl Request {
    fn new(what: What, is_conditional: bool) -> Self {
        Self {
            what,
            level: None,
            page_rows: PAGE_ROWS,
            is_idempotent: false,
            is_conditional,
            is_traced: false,
            serial: None,
            coordinator: None,
            is_routed: false,
            forming_limit: None,
        }
    }

    /// Overrides the session's consistency level for this request.
    ///
    /// ```no_run
    /// use starling_driver::{Consistency, ExecuteError, Request, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let read = Request::from("SELECT owner, age FROM app.pets").at(Consistency::All);
    ///     let answer = session.execute(read).await?;
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn at(self, level: Consistency) -> Self {
        Self { level: Some(level), ..self }
    }

    /// Overrides the session's [forming limit](crate::Session::set_forming_limit) for this request.
    ///
    /// ```
    /// use std::time::Duration;
    /// use starling_driver::{Consistency, Request};
    ///
    /// // The caller falls back to a lower level, so the request need not wait for more nodes.
    /// let read = Request::from("SELECT owner, age FROM app.pets").at(Consistency::All);
    /// let read = read.forming_limit(Duration::ZERO);
    /// ```
    #[must_use]
    pub fn forming_limit(self, limit: Duration) -> Self {
        Self { forming_limit: Some(limit), ..self }
    }

    /// Sets the page size in rows.
    ///
    /// ```no_run
    /// use std::num::NonZeroU16;
    ///
    /// use starling_driver::{Request, Session};
    ///
    /// async fn example(session: &Session) {
    ///     let rows = NonZeroU16::new(100).expect("it is not 0");
    ///     let read = Request::from("SELECT owner, age FROM app.pets").page_rows(rows);
    ///     let mut pages = session.pages(read);
    /// }
    /// ```
    #[must_use]
    pub fn page_rows(self, rows: NonZeroU16) -> Self {
        Self { page_rows: rows, ..self }
    }

    /// Enables tracing. The trace is stored in `system_traces` under the id
    /// [`Answer::trace`](crate::Answer::trace).
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Request, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let read = Request::from("SELECT owner, age FROM app.pets").traced();
    ///     if let Some(trace) = session.execute(read).await?.trace {
    ///         println!("SELECT * FROM system_traces.events WHERE session_id = {trace}");
    ///     }
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn traced(self) -> Self {
        Self { is_traced: true, ..self }
    }

    /// Sets the serial consistency level for conditional statements. Non-serial levels are ignored.
    /// Starling treats `LOCAL_SERIAL` as `SERIAL`.
    ///
    /// ```no_run
    /// use starling_driver::{Consistency, ExecuteError, Request, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let insert = "INSERT INTO app.users (name, age) VALUES ('alice', 7) IF NOT EXISTS";
    ///     let insert = Request::from(insert).serial_at(Consistency::LocalSerial);
    ///     let answer = session.execute(insert).await?;
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn serial_at(self, level: Consistency) -> Self {
        Self { serial: Some(level), ..self }
    }

    /// Marks the request as safe to retry after a failure. Use this for SELECT. Writes are not
    /// idempotent: a write that is sent twice leaves two siblings, unless the context of the second
    /// covers the first. An increment that is sent twice counts twice: use
    /// [`Session::increment`](crate::Session::increment).
    ///
    /// If a repeated write is refused, its error is that of the attempt with the unknown outcome.
    ///
    /// This has no effect on a conditional statement. If the first attempt was applied, a second
    /// one would report that the condition failed, or be applied again.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Request, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let read = Request::from("SELECT owner, age FROM app.pets").idempotent();
    ///     let answer = session.execute(read).await?;
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn idempotent(self) -> Self {
        Self { is_idempotent: !self.is_conditional, ..self }
    }

    /// Whether the statement is a write or a batch.
    pub(crate) fn is_write(&self) -> bool {
        is_write(match &self.what {
            What::Text(text) => text,
            What::Prepared(statement, _) => statement.get_statement(),
        })
    }
}

impl From<&str> for Request {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<String> for Request {
    fn from(text: String) -> Self {
        let is_conditional = is_conditional(&text);
        Self::new(What::Text(text), is_conditional)
    }
}

/// A prepared statement; see [`Session::prepare`](crate::Session::prepare).
///
/// ```no_run
/// use starling_driver::Session;
///
/// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
///     let read = session.prepare("SELECT age FROM app.pets WHERE owner = ?").await?;
///     for owner in ["alice", "bob"] {
///         let answer = session.execute(read.bind_values((owner,))?).await?;
///         println!("{owner}: {} rows", answer.rows.len());
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone)]
pub struct Prepared {
    pub(crate) statement: PreparedStatement,
    markers: Vec<Column>,
    pub(crate) is_conditional: bool,
    is_routed: bool,
}

impl Prepared {
    pub(crate) fn new(statement: PreparedStatement) -> Self {
        let specs = statement.get_variable_col_specs();
        let markers = specs
            .iter()
            .map(|spec| Column { name: spec.name().to_owned(), kind: kind::known(spec.typ()) })
            .collect();
        let is_conditional = is_conditional(statement.get_statement());
        Self { statement, markers, is_conditional, is_routed: false }
    }

    /// Routes the statement to a replica of its row, overriding the session's load-balancing
    /// policy. At a local consistency level, it stays in the session's data center.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let read = session.prepare("SELECT age FROM app.pets WHERE owner = ?").await?.routed();
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn routed(self) -> Self {
        Self { is_routed: true, ..self }
    }

    /// Returns the bind markers in statement order.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let read = session.prepare("SELECT age FROM app.pets WHERE owner = ?").await?;
    ///     assert_eq!(read.markers()[0].name, "owner");
    ///     Ok(())
    /// }
    /// ```
    pub fn markers(&self) -> &[Column] {
        &self.markers
    }

    /// Binds ordinary Rust values: a tuple with one value per marker, or a type that derives
    /// [`SerializeRow`](macro@crate::SerializeRow) with one field per marker name. `None` binds
    /// null, and a [`Context`](crate::Context) binds to `USING CONTEXT ?`.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let write = session.prepare("INSERT INTO app.pets (owner, age) VALUES (?, ?)").await?;
    ///     session.execute(write.bind_values(("alice", 7))?).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn bind_values(&self, values: impl SerializeRow) -> Result<Request, BindError> {
        let markers = self.statement.get_variable_col_specs();
        let values = Values::serialized(&values, markers.as_slice());
        Ok(self.request(values.map_err(|why| BindError::Mismatch { why })?))
    }

    /// Binds values whose types are known only at run time, one to each marker. `None` binds null.
    ///
    /// ```no_run
    /// use starling_driver::{Session, Value};
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let write = session.prepare("INSERT INTO app.pets (owner, age) VALUES (?, ?)").await?;
    ///     let alice = Value::Text("alice".to_owned());
    ///     session.execute(write.bind(&[Some(alice), None])?).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn bind(&self, values: &[Option<Value>]) -> Result<Request, BindError> {
        let encode = |(marker, value): (&Column, &Option<Value>)| {
            let Some(value) = value else { return Ok(None) };
            let unknown = || BindError::UnknownType { marker: marker.name.clone() };
            let kind = marker.kind.as_ref().ok_or_else(unknown)?;
            let wrong = |source| BindError::Value { marker: marker.name.clone(), source };
            value.encode(kind).map(|bytes| Some(bytes.into())).map_err(wrong)
        };
        self.check(values.len())?;
        let values = self.markers.iter().zip(values).map(encode).collect::<Result<_, _>>()?;
        self.bind_raw(values)
    }

    /// Binds one serialized value to each marker. `None` binds null.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let write = session.prepare("INSERT INTO app.pets (owner, age) VALUES (?, ?)").await?;
    ///     session.execute(write.bind_raw(vec![Some("alice".into()), None])?).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn bind_raw(&self, values: Vec<Option<Bytes>>) -> Result<Request, BindError> {
        self.check(values.len())?;
        Ok(self.request(values.into()))
    }

    /// Binds serialized values to the markers at these indexes. `None` binds null. The other
    /// markers are left unset, so their columns keep their values.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let write = session.prepare("INSERT INTO app.pets (age, owner) VALUES (?, ?)").await?;
    ///     session.execute(write.bind_sparse([(1, Some("alice".into()))])?).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn bind_sparse(
        &self,
        values: impl IntoIterator<Item = (usize, Option<Bytes>)>,
    ) -> Result<Request, BindError> {
        let wanted = self.markers.len();
        let mut cells = vec![Cell::Unset; wanted];
        for (marker, value) in values {
            let missing = BindError::Count { wanted, given: marker.saturating_add(1) };
            *cells.get_mut(marker).ok_or(missing)? = value.map_or(Cell::Null, Cell::Value);
        }
        Ok(self.request(Values(cells)))
    }

    pub(crate) fn request(&self, values: Values) -> Request {
        let what = What::Prepared(Box::new(self.statement.clone()), values);
        Request { is_routed: self.is_routed, ..Request::new(what, self.is_conditional) }
    }

    fn check(&self, given: usize) -> Result<(), BindError> {
        let wanted = self.markers.len();
        if given == wanted { Ok(()) } else { Err(BindError::Count { wanted, given }) }
    }
}

/// Converts a consistency level to the `scylla` type.
pub(crate) fn theirs(level: Consistency) -> Theirs {
    match level {
        Consistency::Any => Theirs::Any,
        Consistency::One => Theirs::One,
        Consistency::Two => Theirs::Two,
        Consistency::Three => Theirs::Three,
        Consistency::Quorum => Theirs::Quorum,
        Consistency::All => Theirs::All,
        Consistency::LocalQuorum => Theirs::LocalQuorum,
        Consistency::EachQuorum => Theirs::EachQuorum,
        Consistency::Serial => Theirs::Serial,
        Consistency::LocalSerial => Theirs::LocalSerial,
        Consistency::LocalOne => Theirs::LocalOne,
    }
}

/// Converts a serial consistency level to the `scylla` type. Returns `None` for other levels.
pub(crate) fn serial(level: Consistency) -> Option<SerialConsistency> {
    match level {
        Consistency::Serial => Some(SerialConsistency::Serial),
        Consistency::LocalSerial => Some(SerialConsistency::LocalSerial),
        _ => None,
    }
}

/// Converts a consistency level from the `scylla` type.
pub(crate) fn ours(level: Theirs) -> Consistency {
    Consistency::from_code(level as u16).expect("both enums use the protocol's level codes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consistency_levels_convert_in_both_directions() {
        for level in Consistency::every() {
            assert_eq!(ours(theirs(level)), level);
            assert_eq!(theirs(level) as u16, level.code());
        }
    }
}
