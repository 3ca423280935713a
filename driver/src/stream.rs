//! Typed results as a stream, which fetches one page at a time.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use scylla::deserialize::row::{ColumnIterator, DeserializeRow};
use scylla::deserialize::{DeserializationError, FrameSlice};
use scylla::frame::response::result::ColumnSpec;
use scylla::response::query_result::{QueryResult, QueryRowsResult};
use scylla::serialize::row::{RowSerializationContext, SerializeRow as _};
use scylla::serialize::writers::RowWriter;

use crate::kind::counters_as_bigints;
use crate::values::Values;
use crate::{ExecuteError, Pages, TableError};

/// The rows of a result as Rust values. The next page is fetched when the current one is used up,
/// so the stream holds one page in memory. It ends after the first error.
///
/// It implements the `Stream` trait of the `futures` crate.
///
/// ```no_run
/// use starling_driver::{ExecuteError, Session};
///
/// async fn example(session: &Session) -> Result<(), ExecuteError> {
///     let mut pets = session.rows::<(String, i32)>("SELECT owner, age FROM app.pets");
///     while let Some((owner, age)) = pets.try_next().await? {
///         println!("{owner}: {age}");
///     }
///     Ok(())
/// }
/// ```
#[must_use = "nothing is sent until the stream is read"]
pub struct RowStream<'s, T, E = TableError>(BoxStream<'s, Result<T, E>>);

impl<'s, T: Send + 's, E: Send + 's> RowStream<'s, T, E> {
    pub(crate) fn new(rows: impl Stream<Item = Result<T, E>> + Send + 's) -> Self {
        Self(rows.fuse().boxed())
    }

    /// Fetches each page in turn, and yields the values that `decode` makes of it.
    pub(crate) fn paged(
        pages: Pages<'s>,
        decode: impl Fn(Result<QueryResult, ExecuteError>) -> Result<Vec<T>, E> + Send + 's,
    ) -> Self {
        let decoded = stream::try_unfold((pages, decode), |(mut pages, decode)| async move {
            if !pages.has_more() {
                return Ok::<_, E>(None);
            }
            let page = pages.fetch_raw().await;
            let values = stream::iter(decode(page)?).map(Ok);
            Ok(Some((values, (pages, decode))))
        });
        Self::new(decoded.try_flatten())
    }

    /// Returns the next value, or `None` after the last one.
    pub async fn try_next(&mut self) -> Result<Option<T>, E> {
        self.0.next().await.transpose()
    }

    /// Fetches all remaining values.
    pub async fn all(self) -> Result<Vec<T>, E> {
        self.0.try_collect().await
    }
}

impl<T, E> Stream for RowStream<'_, T, E> {
    type Item = Result<T, E>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx)
    }
}

impl<T, E> fmt::Debug for RowStream<'_, T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowStream").finish_non_exhaustive()
    }
}

/// Decodes all rows of one page.
pub(crate) fn decode_page<T>(page: QueryResult) -> Result<Vec<T>, String>
where
    T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata>,
{
    let page = page.into_rows_result().map_err(|error| error.to_string())?;
    match page.rows::<T>() {
        Ok(rows) => rows.collect::<Result<_, _>>().map_err(|error| error.to_string()),
        Err(error) => match counters_as_bigints(page.column_specs().as_slice()) {
            Some(columns) => decode_as(&page, &columns),
            None => Err(error.to_string()),
        },
    }
}

/// Decodes the rows of a page as if it had these columns.
fn decode_as<T>(page: &QueryRowsResult, columns: &[ColumnSpec<'_>]) -> Result<Vec<T>, String>
where
    T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata>,
{
    <T as DeserializeRow<'_, '_>>::type_check(columns).map_err(|error| error.to_string())?;
    let decode = |row: Result<ColumnIterator<'_, '_>, DeserializationError>| {
        let cells = row?.map(|column| Ok(column?.slice.map(|value| value.to_bytes())));
        decode_cells(columns, cells.collect::<Result<_, DeserializationError>>()?)
    };
    let rows = page.rows::<ColumnIterator<'_, '_>>().map_err(|error| error.to_string())?;
    rows.map(decode).collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// Decodes the values of one row. `T` must have passed its type check for these columns.
pub(crate) fn decode_cells<T>(
    columns: &[ColumnSpec<'_>],
    cells: Vec<Option<Bytes>>,
) -> Result<T, DeserializationError>
where
    T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata>,
{
    // An iterator of columns reads only a frame, so the row is serialized again.
    let mut bytes = Vec::new();
    let context = RowSerializationContext::empty();
    let written = Values::from(cells).serialize(&context, &mut RowWriter::new(&mut bytes));
    written.map_err(DeserializationError::new)?;
    T::deserialize(ColumnIterator::new(columns, FrameSlice::new(&bytes.into())))
}
