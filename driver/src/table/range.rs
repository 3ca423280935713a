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
use super::shape::Shape;
use super::statements::{Statements, quote, selectors};
use super::stored::{self, Unreadable};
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

type Decode<V> = fn(QueryResult, Option<&Layout>) -> Result<Vec<V>, Unreadable>;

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

    /// Reads the versions of each row of a siblings table or a merge table. Their context can be
    /// used to [write](crate::RowRef::write) the row. Give `T` fields for the key columns to tell
    /// the rows apart.
    pub fn versions<T: TypedRow>(self) -> RowStream<'s, Versions<T>> {
        self.stream::<T, _>(true, |page, layout| {
            let mut rows = match layout {
                Some(layout) => layout.page(page)?,
                None => stored::rows(page)?,
            };
            rows.retain(|versions| !versions.is_empty());
            Ok(rows)
        })
    }

    /// Reads the values without contexts, from a table of any conflict mode. Each sibling is a
    /// value of its own.
    pub fn values<T: TypedRow>(self) -> RowStream<'s, T> {
        self.stream::<T, _>(false, |page, _| decode_page(page).map_err(Unreadable::BadResponse))
    }

    /// Selects the columns of `T`, and decodes each page.
    fn stream<T: TypedRow, V: Send + 's>(
        self,
        has_contexts: bool,
        decode: Decode<V>,
    ) -> RowStream<'s, V> {
        let open = async move {
            let statements = statements_of::<T>(&self.table, Shape::of::<T>).await?;
            let mut layout = None;
            let selectors = if !has_contexts {
                names(&statements.shape.named).collect::<Vec<_>>().join(", ")
            } else if self.table.options.is_edits_only {
                let loaded = Layout::of::<T>(self.table.session, &statements).await?;
                layout.insert(loaded).selectors.clone()
            } else {
                selectors(&statements.shape)
            };
            let request = self.request(&statements, &selectors).await?;
            Ok::<_, TableError>(RowStream::paged(self.table.session.pages(request), move |page| {
                let table = &statements.table;
                let failed = |source| TableError::Read { table: table.clone(), source };
                decode(page.map_err(failed)?, layout.as_deref())
                    .map_err(|error| error.of_table::<T>(table, false))
            }))
        };
        RowStream::new(open.try_flatten_stream())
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
        let request = request.map_err(|it| failed(ExecuteError::Unsent { why: it.to_string() }))?;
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
        let order = self.order.map(|it| format!(" ORDER BY {} {it}", quote(clustering[0].name())));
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
