//! Statement results: rows whose types are known only at run time.
//!
//! Values are kept as the bytes that the server sent and are decoded on access. A column of an
//! unsupported type therefore causes an error only if the caller reads it.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use scylla::deserialize::row::ColumnIterator;
use scylla::errors::DeserializationError;
use scylla::response::query_result::{IntoRowsResultError, QueryResult, QueryRowsResult};
use types::{CqlType, Value, ValueError};
use uuid::Uuid;

use crate::ExecuteError;
use crate::kind;

/// The result of a statement, or one page of it.
///
/// ```no_run
/// use starling_driver::{ExecuteError, Session};
///
/// async fn example(session: &Session) -> Result<(), ExecuteError> {
///     let answer = session.execute("SELECT owner, age FROM app.pets").await?;
///     println!("{} rows from {}", answer.rows.len(), answer.coordinator.address);
///     for warning in &answer.warnings {
///         eprintln!("{warning}");
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The result columns. Empty if the statement returns no result set.
    pub columns: Arc<[Column]>,
    /// The rows.
    pub rows: Vec<Row>,
    /// Whether this is a result set (from SELECT, RETURNING or IF), even an empty one.
    pub is_rows: bool,
    /// Warnings from the server.
    pub warnings: Vec<String>,
    /// The node that responded. For several pages, the node that served the first.
    pub coordinator: Coordinator,
    /// The trace id, if the request was [traced](crate::Request::traced).
    pub trace: Option<Uuid>,
}

/// The node that coordinated a statement.
///
/// ```no_run
/// use starling_driver::{Coordinator, ExecuteError, Session};
///
/// async fn example(session: &Session) -> Result<(), ExecuteError> {
///     let answer = session.execute("SELECT release_version FROM system.local").await?;
///     let Coordinator { host, address } = answer.coordinator;
///     println!("{host} answered at {address}");
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Coordinator {
    /// The node's permanent host id.
    pub host: Uuid,
    /// The address that the request was sent to.
    pub address: SocketAddr,
}

/// A result column or a bind marker.
///
/// ```
/// use starling_driver::{Column, CqlType};
///
/// let header = |columns: &[Column]| -> String {
///     columns.iter().map(|column| format!("| {} ", column.name)).collect()
/// };
/// let column = |name: &str, kind| Column { name: name.to_owned(), kind: Some(kind) };
/// let columns = [column("owner", CqlType::Text), column("age", CqlType::Int)];
/// assert_eq!(header(&columns), "| owner | age ");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// The name. For a selector without AS, this is its text, such as `context()`.
    pub name: String,
    /// The type, or `None` if Starling does not support it. A counter is a [`CqlType::Bigint`].
    pub kind: Option<CqlType>,
}

/// One row of a result.
///
/// ```
/// use starling_driver::{Column, CqlType, Row, Value};
///
/// let columns = [Column { name: "age".to_owned(), kind: Some(CqlType::Int) }];
/// let row = Row::new(columns.into(), vec![Some(vec![0, 0, 0, 7].into())]);
/// assert_eq!(row.find("age"), Ok(Some(Value::Int(7))));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    columns: Arc<[Column]>,
    values: Vec<Option<Bytes>>,
}

/// Why a value of a row cannot be read.
///
/// ```
/// use starling_driver::{Column, ReadError, Row};
///
/// let columns = [Column { name: "place".to_owned(), kind: None }];
/// let row = Row::new(columns.into(), vec![Some(vec![1, 2].into())]);
/// assert_eq!(row.value(0), Err(ReadError::UnknownType { column: "place".to_owned() }));
/// assert_eq!(row.raw(0).map(|bytes| &bytes[..]), Some(&[1, 2][..]));
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The result has no such column.
    #[error("the result has no column {name}")]
    NoColumn {
        /// The name or the zero-based index.
        name: String,
    },
    /// The column's type is not supported. [`Row::raw`] still returns its bytes.
    #[error("column {column} has an unsupported type")]
    UnknownType {
        /// The column.
        column: String,
    },
    /// The bytes are not a valid value of the column's type.
    #[error("column {column}: {source}")]
    Malformed {
        /// The column.
        column: String,
        /// The decoding error.
        source: ValueError,
    },
}

impl Row {
    /// Creates a row. Missing trailing values are null.
    ///
    /// ```
    /// use starling_driver::{Column, CqlType, Row, Value};
    ///
    /// let column = |name: &str, kind| Column { name: name.to_owned(), kind: Some(kind) };
    /// let columns = [column("owner", CqlType::Text), column("age", CqlType::Int)];
    /// let row = Row::new(columns.into(), vec![Some("alice".into())]);
    /// assert_eq!(row.find("age"), Ok(None));
    /// ```
    pub fn new(columns: Arc<[Column]>, mut values: Vec<Option<Bytes>>) -> Self {
        values.resize(columns.len(), None);
        Self { columns, values }
    }

    /// The columns.
    ///
    /// ```
    /// use starling_driver::{Column, CqlType, Row, Value};
    ///
    /// let column = |name: &str, kind| Column { name: name.to_owned(), kind: Some(kind) };
    /// let columns = [column("owner", CqlType::Text), column("age", CqlType::Int)];
    /// let row = Row::new(columns.into(), vec![Some("alice".into())]);
    /// assert_eq!(row.columns()[0].name, "owner");
    /// assert_eq!(row.columns()[1].kind, Some(CqlType::Int));
    /// ```
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Returns the bytes at a zero-based index, or `None` if the value is null or the index is out
    /// of range.
    ///
    /// ```
    /// use starling_driver::{Column, CqlType, Row, Value};
    ///
    /// let column = |name: &str, kind| Column { name: name.to_owned(), kind: Some(kind) };
    /// let columns = [column("owner", CqlType::Text), column("age", CqlType::Int)];
    /// let row = Row::new(columns.into(), vec![Some("alice".into())]);
    /// assert_eq!(row.raw(0).map(|bytes| &bytes[..]), Some("alice".as_bytes()));
    /// assert_eq!(row.raw(1), None);
    /// ```
    pub fn raw(&self, place: usize) -> Option<&Bytes> {
        self.values.get(place)?.as_ref()
    }

    /// Returns the value at a zero-based index, or `None` if it is null.
    ///
    /// ```
    /// use starling_driver::{Column, CqlType, Row, Value};
    ///
    /// let column = |name: &str, kind| Column { name: name.to_owned(), kind: Some(kind) };
    /// let columns = [column("owner", CqlType::Text), column("age", CqlType::Int)];
    /// let row = Row::new(columns.into(), vec![Some("alice".into())]);
    /// assert_eq!(row.value(0), Ok(Some(Value::Text("alice".to_owned()))));
    /// assert_eq!(row.value(1), Ok(None));
    /// ```
    pub fn value(&self, place: usize) -> Result<Option<Value>, ReadError> {
        let no_column = || ReadError::NoColumn { name: place.to_string() };
        let column = self.columns.get(place).ok_or_else(no_column)?;
        let Some(bytes) = self.raw(place) else { return Ok(None) };
        let unknown = || ReadError::UnknownType { column: column.name.clone() };
        let kind = column.kind.as_ref().ok_or_else(unknown)?;
        let malformed = |source| ReadError::Malformed { column: column.name.clone(), source };
        Value::decode(kind, bytes).map(Some).map_err(malformed)
    }

    /// Returns the value of the first column with this name, or `None` if it is null.
    ///
    /// ```
    /// use starling_driver::{Column, CqlType, Row, Value};
    ///
    /// let column = |name: &str, kind| Column { name: name.to_owned(), kind: Some(kind) };
    /// let columns = [column("owner", CqlType::Text), column("age", CqlType::Int)];
    /// let row = Row::new(columns.into(), vec![Some("alice".into())]);
    /// assert_eq!(row.find("owner"), Ok(Some(Value::Text("alice".to_owned()))));
    /// assert!(row.find("name").is_err());
    /// ```
    pub fn find(&self, name: &str) -> Result<Option<Value>, ReadError> {
        let place = self.columns.iter().position(|column| column.name == name);
        self.value(place.ok_or_else(|| ReadError::NoColumn { name: name.to_owned() })?)
    }

    /// Returns the row's first values as a row with these columns.
    pub(crate) fn prefix(&self, columns: &Arc<[Column]>) -> Self {
        Self::new(Arc::clone(columns), self.values.iter().take(columns.len()).cloned().collect())
    }

    pub(crate) fn cells(&self) -> &[Option<Bytes>] {
        &self.values
    }

    pub(crate) fn has_null(&self) -> bool {
        self.values.contains(&None)
    }
}

impl Answer {
    /// Returns whether a conditional statement was applied. If it was not, the other columns of
    /// [`Self::rows`] show the values that failed the condition.
    ///
    /// Returns [`ReadError::NoColumn`] if the statement had no `IF`.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let insert = "INSERT INTO app.users (name, age) VALUES ('alice', 7) IF NOT EXISTS";
    ///     match session.execute(insert).await {
    ///         Ok(answer) if answer.applied()? => println!("the name is ours"),
    ///         Ok(answer) => println!("it is taken, age {:?}", answer.rows[0].find("age")?),
    ///         Err(error) if error.may_have_applied() => println!("unknown: read it at SERIAL"),
    ///         Err(error) => println!("nothing was written: {error}"),
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn applied(&self) -> Result<bool, ReadError> {
        const APPLIED: &str = "[applied]";
        match self.rows.first().map(|row| row.find(APPLIED)).transpose()? {
            Some(Some(Value::Boolean(is_applied))) => Ok(is_applied),
            _ => Err(ReadError::NoColumn { name: APPLIED.to_owned() }),
        }
    }

    /// Converts a result of the `scylla` crate.
    pub(crate) fn read(theirs: QueryResult) -> Result<Self, ExecuteError> {
        let coordinator = Coordinator {
            host: theirs.request_coordinator().node().host_id,
            address: theirs.request_coordinator().connection_address(),
        };
        let warnings = theirs.warnings().map(str::to_owned).collect();
        let mut answer = Self {
            columns: Arc::new([]),
            rows: Vec::new(),
            is_rows: false,
            warnings,
            coordinator,
            trace: theirs.tracing_id(),
        };
        match theirs.into_rows_result() {
            Ok(rows) => answer.read_rows(&rows).map_err(ExecuteError::malformed)?,
            Err(IntoRowsResultError::ResultNotRows(_)) => {}
            Err(error) => return Err(ExecuteError::malformed(error)),
        }
        Ok(answer)
    }

    fn read_rows(&mut self, theirs: &QueryRowsResult) -> Result<(), DeserializationError> {
        self.is_rows = true;
        self.columns = theirs
            .column_specs()
            .iter()
            .map(|spec| Column { name: spec.name().to_owned(), kind: kind::known(spec.typ()) })
            .collect();
        let rows = theirs.rows::<ColumnIterator<'_, '_>>().map_err(DeserializationError::new)?;
        for row in rows {
            let values = row?
                .map(|column| Ok(column?.slice.map(|slice| slice.to_bytes())))
                .collect::<Result<_, DeserializationError>>()?;
            self.rows.push(Row { columns: Arc::clone(&self.columns), values });
        }
        Ok(())
    }

    /// Appends the next page.
    pub(crate) fn append(&mut self, mut page: Self) {
        self.rows.append(&mut page.rows);
        self.warnings.append(&mut page.warnings);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> Row {
        let column = |name: &str, kind| Column { name: name.to_owned(), kind };
        let columns = [
            column("k", Some(CqlType::Int)),
            column("d", None),
            column("context()", Some(CqlType::Blob)),
            column("b", Some(CqlType::Boolean)),
        ];
        let bytes = |bytes: &'static [u8]| Some(Bytes::from_static(bytes));
        Row::new(columns.into(), vec![bytes(&[0, 0, 0, 7]), bytes(&[1]), None, bytes(&[9])])
    }

    #[test]
    fn values_are_found_by_name_and_index() {
        assert_eq!(row().find("k"), Ok(Some(Value::Int(7))));
        assert_eq!(row().value(0), Ok(Some(Value::Int(7))));
        assert_eq!(row().find("context()"), Ok(None));
    }

    #[test]
    fn unknown_types_keep_their_bytes() {
        assert_eq!(row().find("d"), Err(ReadError::UnknownType { column: "d".to_owned() }));
        assert_eq!(row().raw(1).map(|bytes| &bytes[..]), Some(&[1][..]));
    }

    #[test]
    fn wrong_bytes_and_absent_columns_are_named() {
        let malformed = row().find("b").unwrap_err();
        assert_eq!(malformed.to_string(), "column b: boolean is 0 or 1, not 9");
        assert_eq!(row().value(4), Err(ReadError::NoColumn { name: "4".to_owned() }));
        assert_eq!(Row::new(row().columns, vec![]).find("k"), Ok(None));
    }
}
