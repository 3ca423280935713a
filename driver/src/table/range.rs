//! Typed reads of many rows: a partition, a slice of one, or a whole table.

use std::fmt;
use std::num::NonZeroU16;

use bytes::Bytes;
use futures::TryFutureExt as _;
use scylla::frame::response::result::ColumnSpec;
use scylla::response::query_result::QueryResult;
use scylla::serialize::row::SerializeRow;

use super::cells::key_cells;
use super::edits::Layout;
use super::place::statements_of;
use super::shape::{Shape, short_name};
use super::statements::{Statements, quote};
use super::{TableError, TableRef, TypedRow};
use crate::stream::decode_page;
use crate::{ExecuteError, Request, RowStream, Versions};

/// A range of rows; see [`TableRef::partition`] and [`TableRef::scan`].
///
/// A bound is a tuple with values for the first one or more clustering columns. Bounds compare
/// values, whatever the table's clustering order is. Bounds and an order need a partition.
///
/// The guarantees of a [`CausalSession`](crate::CausalSession) cover single rows, not ranges.
///
/// ```no_run
/// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
///
/// #[derive(DeserializeRow, SerializeRow)]
/// #[scylla(crate = starling_driver::scylla)]
/// struct Entry {
///     day: i32,
///     note: String,
/// }
///
/// async fn example(session: &Session) -> Result<(), TableError> {
///     let week =
///         session.table("diary.pages").partition(("alice",)).from((8,)).before((15,));
///     let mut days = week.versions::<Entry>();
///     while let Some(versions) = days.try_next().await? {
///         println!("{} siblings", versions.len());
///     }
///     Ok(())
/// }
/// ```
#[must_use]
pub struct RangeRef<'s> {
    table: TableRef<'s>,
    partition: Option<Key<'s>>,
    lower: Option<Bound<'s>>,
    upper: Option<Bound<'s>>,
    /// `ASC` or `DESC`.
    order: Option<&'static str>,
    page_rows: Option<NonZeroU16>,
}

type Key<'s> = Box<dyn SerializeRow + Send + Sync + 's>;

struct Bound<'s> {
    operator: &'static str,
    prefix: Key<'s>,
}

impl<'s> RangeRef<'s> {
    pub(super) fn new(table: TableRef<'s>, partition: Option<Key<'s>>) -> Self {
        Self { table, partition, lower: None, upper: None, order: None, page_rows: None }
    }

    /// Sets an inclusive lower bound.
    pub fn from(self, prefix: impl SerializeRow + Send + Sync + 's) -> Self {
        Self { lower: Some(Bound { operator: ">=", prefix: Box::new(prefix) }), ..self }
    }

    /// Sets an exclusive lower bound.
    pub fn after(self, prefix: impl SerializeRow + Send + Sync + 's) -> Self {
        Self { lower: Some(Bound { operator: ">", prefix: Box::new(prefix) }), ..self }
    }

    /// Sets an inclusive upper bound.
    pub fn through(self, prefix: impl SerializeRow + Send + Sync + 's) -> Self {
        Self { upper: Some(Bound { operator: "<=", prefix: Box::new(prefix) }), ..self }
    }

    /// Sets an exclusive upper bound.
    pub fn before(self, prefix: impl SerializeRow + Send + Sync + 's) -> Self {
        Self { upper: Some(Bound { operator: "<", prefix: Box::new(prefix) }), ..self }
    }

    /// Returns the rows by rising values of the first clustering column. The default is the table's
    /// clustering order.
    pub fn ascending(self) -> Self {
        Self { order: Some("ASC"), ..self }
    }

    /// Returns the rows by falling values of the first clustering column.
    pub fn descending(self) -> Self {
        Self { order: Some("DESC"), ..self }
    }

    /// Sets the page size in rows. The default is 1 000.
    pub fn page_rows(self, rows: NonZeroU16) -> Self {
        Self { page_rows: Some(rows), ..self }
    }

    /// Reads the versions of each row. [`TableRef::merge`] merges them, and their context can be
    /// used to [write](crate::RowRef::write) the row. Give `T` fields for the key columns to tell
    /// the rows apart.
    pub fn versions<T: TypedRow>(self) -> RowStream<'s, Versions<T>> {
        let open = async move {
            let statements = statements_of::<T>(&self.table, Shape::of::<T>).await?;
            let layout = Layout::of::<T>(self.table.session, &statements).await?;
            let reads_hidden = self.table.rules.are_for::<T>();
            let request = self.request(&statements, layout.selectors(reads_hidden)).await?;
            Ok::<_, TableError>(self.stream::<T, _>(&statements, request, move |page| {
                let mut rows = layout.page(page, reads_hidden)?;
                rows.retain(|versions| !versions.is_empty());
                Ok(rows)
            }))
        };
        RowStream::new(open.try_flatten_stream())
    }

    /// Reads the values without contexts. Each sibling is a value of its own.
    pub fn values<T: TypedRow>(self) -> RowStream<'s, T> {
        let open = async move {
            let statements = statements_of::<T>(&self.table, Shape::of::<T>).await?;
            let selectors = names(&statements.shape.named).collect::<Vec<_>>().join(", ");
            let request = self.request(&statements, &selectors).await?;
            Ok::<_, TableError>(self.stream::<T, _>(&statements, request, decode_page))
        };
        RowStream::new(open.try_flatten_stream())
    }

    /// Decodes each page of a request for the columns of `T`.
    fn stream<T, V: Send + 's>(
        &self,
        statements: &Statements,
        request: Request,
        decode: impl Fn(QueryResult) -> Result<Vec<V>, String> + Send + 's,
    ) -> RowStream<'s, V> {
        let table = statements.table.clone();
        let type_name = short_name::<T>();
        RowStream::paged(self.table.session.pages(request), move |page| {
            let page = page.map_err(|source| TableError::Read { table: table.clone(), source })?;
            decode(page).map_err(|why| TableError::Value {
                table: table.clone(),
                type_name,
                why,
                was_written: false,
            })
        })
    }

    async fn request(
        &self,
        statements: &Statements,
        selectors: &str,
    ) -> Result<Request, TableError> {
        let table = || statements.table.clone();
        let failed = |source| TableError::Read { table: table(), source };
        let (clauses, values) = self
            .clauses(&statements.shape)
            .map_err(|why| TableError::Key { table: table(), why })?;
        let text = format!("SELECT {selectors} FROM {}{clauses}", statements.quoted_table);
        let statement = statements.cached(text);
        let prepared = statement.prepared(self.table.session).await.map_err(failed)?;
        let request = prepared.bind_raw(values.into_iter().map(Some).collect());
        let request =
            request.map_err(|error| failed(ExecuteError::Unsent { why: error.to_string() }))?;
        let request = self.table.level.into_iter().fold(request.idempotent(), Request::at);
        Ok(self.page_rows.into_iter().fold(request, Request::page_rows))
    }

    /// Returns the WHERE and ORDER BY clauses, and their bind values.
    fn clauses(&self, shape: &Shape) -> Result<(String, Vec<Bytes>), String> {
        let (partition_key, clustering) = shape.key.split_at(shape.partition_len);
        let bounds = || self.lower.iter().chain(&self.upper);
        let is_sliced = bounds().next().is_some() || self.order.is_some();
        let Some(partition) = &self.partition else {
            let refusal = "bounds and an order need a partition key";
            return if is_sliced { Err(refusal.to_owned()) } else { Ok(Default::default()) };
        };
        if is_sliced && clustering.is_empty() {
            return Err("bounds and an order need a clustering column".to_owned());
        }
        let mut values = key_cells(partition.as_ref(), partition_key)?.0;
        let mut relations: Vec<_> = names(partition_key).map(|name| name + " = ?").collect();
        for bound in bounds() {
            let prefix = bound.cells(clustering)?;
            let columns = names(&clustering[..prefix.len()]).collect::<Vec<_>>().join(", ");
            let markers = vec!["?"; prefix.len()].join(", ");
            relations.push(format!("({columns}) {} ({markers})", bound.operator));
            values.extend(prefix);
        }
        let order =
            self.order.map(|order| format!(" ORDER BY {} {order}", quote(clustering[0].name())));
        Ok((format!(" WHERE {}{}", relations.join(" AND "), order.unwrap_or_default()), values))
    }
}

impl Bound<'_> {
    /// Serializes the bound for as many clustering columns as it has values.
    fn cells(&self, clustering: &[ColumnSpec<'_>]) -> Result<Vec<Bytes>, String> {
        let cells = |len: usize| key_cells(self.prefix.as_ref(), &clustering[..len]).ok();
        (1..=clustering.len()).find_map(cells).map(|key| key.0).ok_or_else(|| {
            let columns: Vec<_> = clustering.iter().map(ColumnSpec::name).collect();
            format!(
                "a bound needs values with the types of the first clustering columns ({}), and \
                 none may be null",
                columns.join(", ")
            )
        })
    }
}

impl fmt::Debug for RangeRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RangeRef").field("table", &self.table.name).finish_non_exhaustive()
    }
}

fn names(columns: &[ColumnSpec<'_>]) -> impl Iterator<Item = String> {
    columns.iter().map(|column| quote(column.name()))
}
