//! Typed results as a stream, which fetches one page at a time.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use scylla::deserialize::row::DeserializeRow;
use scylla::response::query_result::QueryResult;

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
    let rows = page.rows::<T>().map_err(|error| error.to_string())?;
    rows.collect::<Result<_, _>>().map_err(|error| error.to_string())
}
