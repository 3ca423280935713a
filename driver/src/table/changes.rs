//! Follows the change stream of a table.
//!
//! `reader` polls and retries, `events` drops duplicates, and `latest` reads the rows that the
//! events name.
//!
//! Invariant: a stream yields a position only after all items that the position has passed. It
//! yields nothing after an error.

mod events;
mod items;
mod latest;
mod reader;

use std::fmt;
use std::sync::Arc;

use futures::TryFutureExt as _;
use futures::stream::{self, BoxStream, TryStreamExt as _};

pub use self::items::{Change, ChangePosition, Event, EventKind, Latest};
use self::reader::{Reader, typed, untyped};
use super::place::full_name;
use super::{TableError, TableRef, TypedRow};
use crate::{ConflictMode, Row, RowStream};

/// The changes of a table with `cdc = true`; see [`TableRef::changes`].
///
/// Its streams poll every 100 ms while nothing changes. They retry transient errors for about five
/// minutes. They end with [`TableError::Position`] if the cluster cannot deliver every change after
/// the position.
///
/// ```no_run
/// use starling_driver::{
///     Change, ChangePosition, DeserializeRow, Latest, SerializeRow, Session, TableError,
/// };
///
/// // CREATE TABLE shop.prices (item text PRIMARY KEY, cents int) WITH cdc = true
/// #[derive(Debug, DeserializeRow, SerializeRow)]
/// #[scylla(crate = starling_driver::scylla)]
/// struct Price {
///     cents: Option<i32>,
/// }
///
/// async fn mirror(session: &Session, stored: Option<ChangePosition>) -> Result<(), TableError> {
///     let mut changes = session.table("shop.prices").changes(stored).latest::<Price>();
///     while let Some(change) = changes.try_next().await? {
///         match change {
///             Change::Event(Latest::Row { key, versions }) => {
///                 println!("{:?} is now {:?}", key.find("item"), versions.first());
///             }
///             Change::Position(position) => println!("store {:?}", position.as_bytes()),
///             _ => {}
///         }
///     }
///     Ok(())
/// }
/// ```
#[must_use]
#[derive(Clone)]
pub struct ChangesRef<'s> {
    table: TableRef<'s>,
    after: Option<ChangePosition>,
    tokens: Option<[i64; 2]>,
    ends_when_idle: bool,
    on_warning: Arc<dyn Fn(&str) + Send + Sync + 's>,
}

impl<'s> TableRef<'s> {
    /// Returns a handle to the changes after a position. `None` means from now on.
    pub fn changes(&self, after: Option<ChangePosition>) -> ChangesRef<'s> {
        let on_warning = Arc::new(|_: &str| {});
        ChangesRef { table: self.clone(), after, tokens: None, ends_when_idle: false, on_warning }
    }
}

impl<'s> ChangesRef<'s> {
    /// Selects the CQL partitions whose token is greater than `after` and at most `last`.
    pub fn tokens(self, after: i64, last: i64) -> Self {
        Self { tokens: Some([after, last]), ..self }
    }

    /// Ends the stream when it has caught up. Its last item is then a position.
    pub fn until_idle(self) -> Self {
        Self { ends_when_idle: true, ..self }
    }

    /// Calls `report` when members do not respond, and when a request fails repeatedly.
    pub fn on_warning(self, report: impl Fn(&str) + Send + Sync + 's) -> Self {
        Self { on_warning: Arc::new(report), ..self }
    }

    /// Takes a new position, from which a stream delivers all later writes.
    pub async fn take_position(self) -> Result<ChangePosition, TableError> {
        Ok(Reader::untyped(self).await?.poll(None).await?.position)
    }

    /// Returns the events, without recent duplicates. An event that has a whole row has it as a `T`
    /// too; see [`Event::value`].
    pub fn events<T: TypedRow>(self) -> RowStream<'s, Change<Event<T>>> {
        open(async move {
            let session = self.table.session;
            let (keyspace, name) = full_name(&self.table.name, session.keyspace())?;
            let reader = Reader::typed::<T>(self).await?;
            let mode = session.conflict_mode(&keyspace, &name).await;
            let is_lww = mode.map_err(|error| reader.failed(error))? == Some(ConflictMode::Lww);
            Ok(events::follow(reader, (!is_lww).then_some(typed::<T>)))
        })
    }

    /// Like [`Self::events`], for columns that are known only at run time.
    pub fn dynamic_events(self) -> RowStream<'s, Change<Event>> {
        open(async move { Ok(events::follow(Reader::untyped(self).await?, None)) })
    }

    /// Reads the row of each event, duplicates too, and returns its current state. A mirror that
    /// applies the items in order converges to the table.
    ///
    /// The reads are at `QUORUM`, unless [`TableRef::at`] has set another level.
    pub fn latest<T: TypedRow>(self) -> RowStream<'s, Change<Latest<T>>> {
        open(async move {
            Ok(latest::follow(Reader::typed::<T>(self).await?, typed::<T>, |state, _| state))
        })
    }

    /// Like [`Self::latest`], for columns that are known only at run time.
    pub fn dynamic_latest(self) -> RowStream<'s, Change<Latest<Row>>> {
        open(
            async move { Ok(latest::follow(Reader::untyped(self).await?, untyped, |state, _| state)) },
        )
    }

    /// Like [`Self::dynamic_latest`], with the events after which each state was read.
    #[allow(clippy::type_complexity, reason = "an alias would hide the pair")]
    pub fn dynamic_latest_with_events(self) -> RowStream<'s, Change<(Latest<Row>, Arc<[Event]>)>> {
        open(async move {
            let reader = Reader::untyped(self).await?;
            Ok(latest::follow(reader, untyped, |state, events| (state, Arc::clone(events))))
        })
    }

    /// Reads the existing rows, with the level and the retries of [`Self::latest`]. To miss no
    /// write, [take a position](Self::take_position) first.
    pub fn snapshot<T: TypedRow>(self) -> RowStream<'s, Latest<T>> {
        open(async move { Ok(latest::snapshot(Reader::typed::<T>(self).await?, typed::<T>)) })
    }

    /// Like [`Self::snapshot`], for columns that are known only at run time.
    pub fn dynamic_snapshot(self) -> RowStream<'s, Latest<Row>> {
        open(async move { Ok(latest::snapshot(Reader::untyped(self).await?, untyped)) })
    }
}

impl fmt::Debug for ChangesRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangesRef").field("table", &self.table.name).finish_non_exhaustive()
    }
}

type Items<'s, T> = BoxStream<'s, Result<T, TableError>>;

/// Opens a stream when it is first read, and ends it after its first error.
fn open<'s, T: Send + 's>(
    items: impl Future<Output = Result<Items<'s, T>, TableError>> + Send + 's,
) -> RowStream<'s, T> {
    let items: Items<'s, T> = Box::pin(items.try_flatten_stream());
    RowStream::new(stream::try_unfold(items, |mut items| async move {
        Ok(items.try_next().await?.map(|item| (item, items)))
    }))
}
