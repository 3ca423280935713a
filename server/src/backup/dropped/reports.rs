//! One member's side: the reports with its records and its dropped rows.
//!
//! Invariant: a page counts only if its record still exists after the read. The record is deleted
//! before the rows, whose deletion can hide keys from a read, or uncover deleted ones.

use std::ops::ControlFlow;

use async_trait::async_trait;
use bytes::Bytes;
use ring::StoreId;
use ring::register::{Generation, RegisterValue as _};
use schema::{EpochState, KeyRange, Order, RowList, TableEpoch, TableId};
use serde::{Deserialize, Serialize};

use super::DroppedTables;
use crate::faults::plant;
use crate::replica::Replica;
use crate::reports::{Report, Reporter};
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::records::dropped::{
    DroppedRecord, DroppedRecords, ForgetDropped, free_bytes_to_serve,
};

/// The size of a member's page, which must arrive within the timeout of a report. Only a page of
/// one row is larger.
const PAGE_BYTES: usize = 1 << 20;

/// A record, with the size of each of its tables.
pub(crate) type MeasuredRecord = (DroppedRecord, Vec<u64>);

/// The records of a store.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RecordList {
    pub(super) store: StoreId,
    pub(super) records: Vec<MeasuredRecord>,
}

/// The encoded metadata of the record with the queried number, if that still exists.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RecordMetadata(pub(super) Option<Bytes>);

/// The first rows of a range.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum RowPage {
    Rows {
        /// A [`RowList`].
        rows: Bytes,
        /// The next key of the table epoch, which may be beyond the range.
        next: Option<Bytes>,
    },
    /// The store no longer keeps the table epoch.
    Gone,
}

/// Asks a store for the rows from `start` on.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PageQuery {
    pub(super) generation: Generation,
    pub(super) store: StoreId,
    pub(super) start: Bytes,
    pub(super) end: Option<Bytes>,
}

/// The qualified names of the tables whose records a member has deleted.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ForgottenTables(pub(super) Vec<String>);

impl Report for RecordList {
    const NAME: &'static str = "dropped-records/1";
    type Query = Generation;
}

impl Report for RecordMetadata {
    const NAME: &'static str = "dropped-metadata/1";
    type Query = u64;
}

impl Report for RowPage {
    const NAME: &'static str = "dropped-rows/1";
    type Query = PageQuery;
}

impl Report for ForgottenTables {
    const NAME: &'static str = "dropped-delete/1";

    /// The keyspace and name of the only table.
    type Query = Option<(String, String)>;
}

#[async_trait]
impl Reporter<RecordList> for DroppedTables {
    async fn report(&self, generation: Generation) -> Result<RecordList, String> {
        self.check_ready(generation)?;
        let store = self.replica.store_identity().store;
        let records = self.measured_records().await.map_err(|error| error.to_string())?;
        Ok(RecordList { store, records })
    }
}

#[async_trait]
impl Reporter<RecordMetadata> for DroppedTables {
    async fn report(&self, number: u64) -> Result<RecordMetadata, String> {
        let read = move |replica: &Replica| DroppedRecords::metadata(&**replica.engine(), number);
        self.replica.read_in_pool(read).await.map(RecordMetadata).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Reporter<RowPage> for DroppedTables {
    async fn report(&self, query: PageQuery) -> Result<RowPage, String> {
        let PageQuery { generation, store, start, end } = query;
        self.check_ready(generation)?;
        let table_epoch = TableEpoch::of_key(&start).ok_or("malformed query")?;
        // Between its record and its metadata, a node still accepts rows.
        let state = self
            .cluster
            .snapshot()
            .map(|snapshot| snapshot.epoch_state(TableId(table_epoch.table), table_epoch.epoch));
        if state != Some(EpochState::Ended) {
            return Err("its metadata is behind".to_owned());
        }
        let range = KeyRange::new(start, end);
        let faults = self.faults;
        let read = move |replica: &Replica| {
            let engine = replica.engine().as_ref();
            let (rows, next) = read_page(engine, table_epoch, &range)?;
            let mut is_kept = replica.store_identity().store == store
                && DroppedRecords::load(engine)?.is_some_and(|stored| {
                    stored.are_of(store, faults) && stored.table_epochs().contains(&table_epoch)
                });
            plant!(faults, PageAfterEviction, is_kept = true);
            Ok((is_kept.then_some((rows, next)), engine.maintenance().space()?))
        };
        let (page, space) =
            self.replica.read_in_pool(read).await.map_err(|error| error.to_string())?;
        let Some((rows, next)) = page else { return Ok(RowPage::Gone) };
        if !rows.is_empty() && space.free_bytes < free_bytes_to_serve(space) {
            let why = "its disk is so full that the restore would evict them: free some space";
            return Err(why.to_owned());
        }
        Ok(RowPage::Rows { rows, next })
    }
}

#[async_trait]
impl Reporter<ForgottenTables> for DroppedTables {
    async fn report(&self, table: Option<(String, String)>) -> Result<ForgottenTables, String> {
        let names = self.replica.commits().commit(ForgetDropped::of_table(table)).await;
        let names = names.map_err(|error| error.to_string())?;
        names.map(ForgottenTables).map_err(|error| error.to_string())
    }
}

impl DroppedTables {
    /// Returns the records of the current store.
    pub(crate) async fn measured_records(&self) -> Result<Vec<MeasuredRecord>, EngineError> {
        let faults = self.faults;
        let read = move |replica: &Replica| {
            let engine = replica.engine().as_ref();
            let store = replica.store_identity().store;
            let stored = DroppedRecords::load(engine)?.filter(|all| all.are_of(store, faults));
            let measure = |record: DroppedRecord| {
                let sizes = record.tables.iter().map(|table| table.measure(engine));
                let sizes = sizes.collect::<Result<Vec<_>, EngineError>>()?;
                Ok((record, sizes))
            };
            stored.into_iter().flat_map(|all| all.records).map(measure).collect()
        };
        self.replica.read_in_pool(read).await
    }

    /// Refuses while the store may have gone back. After a reform that this node has not adopted,
    /// its table epochs may be other ones than those of the caller.
    fn check_ready(&self, generation: Generation) -> Result<(), String> {
        if self.replica.is_fenced() {
            return Err("it is starting or recovering".to_owned());
        }
        let own = self.cluster.snapshot().map(|snapshot| snapshot.value.version().generation);
        if own == Some(generation) { Ok(()) } else { Err("it has other metadata".to_owned()) }
    }
}

/// Returns the first rows of `range`, and the table epoch's next key.
fn read_page(
    engine: &dyn Engine,
    table_epoch: TableEpoch,
    range: &KeyRange,
) -> Result<(Bytes, Option<Bytes>), EngineError> {
    let rest = table_epoch.range().within(&KeyRange::from(range.start().clone()));
    let mut rows = RowList::default();
    let mut next = None;
    engine.scan_once(Family::Rows, &rest, Order::Forward, &mut |key, row| {
        let fits = rows.is_empty() || rows.len() + RowList::entry_len(key, row) <= PAGE_BYTES;
        if !fits || !range.contains(key) {
            next = Some(Bytes::copy_from_slice(key));
            return ControlFlow::Break(());
        }
        rows.push(key, row);
        ControlFlow::Continue(())
    })?;
    Ok((rows.into_body(), next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::encode;

    #[test]
    fn the_encodings_are_stable() {
        let start = Bytes::from("a");
        let end = Some(Bytes::from("b"));
        let query = PageQuery { generation: Generation::FIRST, store: StoreId(9), start, end };
        assert_eq!(encode(&query), &b"\0\0\x09\x01a\x01\x01b"[..]);
        let page = RowPage::Rows { rows: Bytes::from("r"), next: Some(Bytes::from("n")) };
        assert_eq!(encode(&[page, RowPage::Gone]), &b"\0\x01r\x01\x01n\x01"[..]);
        let record = DroppedRecord { number: 3, learned_epoch: 4, dropped_us: 5, tables: vec![] };
        let list = RecordList { store: StoreId(9), records: vec![(record, vec![6])] };
        assert_eq!(encode(&list), &b"\x09\x01\x03\x04\x0a\0\x01\x06"[..]);
    }
}
