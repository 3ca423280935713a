//! Merges the dropped rows of several stores into pages (a k-way merge).
//!
//! A page takes several rounds. A round stays within one ring partition, because only a few stores
//! have its rows, and all others would send rows that are not due yet. Each store also names its
//! next key. A round therefore skips empty ring partitions, and the stores without rows in its own.
//!
//! Invariant: a round merges only the keys below every store's next key, so it has all copies.

use std::time::Duration;

use api::DroppedPage;
use bytes::Bytes;
use futures::future::try_join_all;
use repair::version::Actor;
use ring::StoreId;
use ring::register::{Generation, RegisterValue as _};
use schema::{ColumnIds, KeyRange, Member, RowKey, RowList, Snapshot, TableEpoch};

use super::reports::{PageQuery, RowPage};
use super::{DroppedError, DroppedTables};
use crate::backup::parts::{TABLE_BYTES, TargetForm, merged};

/// A page begins no further round after this size or time. It becomes a file on each replica.
const PAGE_BYTES: usize = 8 << 20;
const PAGE_MAX: Duration = Duration::from_secs(5);

/// The position in one store.
struct Cursor<'a> {
    member: &'a Member,
    store: StoreId,
    /// No key before this one is left. `None` after the last key.
    next: Option<Bytes>,
}

/// The rows of one round from the cursor with this index. The next row is the last.
type Fetched = (usize, Vec<(Bytes, Bytes)>);

impl DroppedTables {
    /// Returns the next merged rows of an ended table epoch. `from` is the previous
    /// [`DroppedPage::rest`]. With `new_ids`, the columns are renumbered for another table.
    ///
    /// # Errors
    /// [`DroppedError`] unless all `stores` have sent their rows.
    pub async fn page(
        &self,
        table_epoch: TableEpoch,
        stores: &[StoreId],
        from: Option<&[u8]>,
        new_ids: Option<&ColumnIds>,
    ) -> Result<DroppedPage, DroppedError> {
        let snapshot = self.snapshot()?;
        let generation = snapshot.value.version().generation;
        let first = [&table_epoch.range().start()[..], from.unwrap_or_default()].concat();
        let mut cursors = cursors_at(&snapshot, stores, &first.into())?;
        let source = Actor::serial(snapshot.value.cluster_id, table_epoch.table, table_epoch.epoch);
        let form = TargetForm::new(Some(source), new_ids);
        let until = self.clock.now() + PAGE_MAX;
        let mut rows = RowList::default();
        let mut count = 0;
        while let Some(start) = least_key(&cursors)
            && rows.len() < PAGE_BYTES
            && self.clock.now() < until
        {
            let range = round_range(&snapshot, table_epoch, &start);
            let fetches = cursors.iter_mut().enumerate();
            let fetches = fetches.map(|(at, cursor)| self.fetch(at, cursor, generation, &range));
            let mut fetched = try_join_all(fetches).await?;
            fetched.retain(|(_, rows)| !rows.is_empty());
            count += merge_round(&mut cursors, fetched, &form, &mut rows).map_err(|at| {
                DroppedError::Damaged { node: cursors[at].member.internode.to_string() }
            })?;
            tokio::task::yield_now().await;
        }
        let rest = least_key(&cursors).map(|key| key[TABLE_BYTES..].to_vec());
        Ok(DroppedPage { count, rest, rows: rows.into_body().into() })
    }

    /// Returns a store's next rows in `range`, and advances its cursor.
    async fn fetch(
        &self,
        at: usize,
        cursor: &mut Cursor<'_>,
        generation: Generation,
        range: &KeyRange,
    ) -> Result<Fetched, DroppedError> {
        let Some(start) = cursor.next.clone().filter(|next| range.contains(next)) else {
            return Ok((at, Vec::new()));
        };
        let query = PageQuery { generation, store: cursor.store, start, end: range.end().cloned() };
        let page = self.reports.request::<RowPage>(cursor.member, &query).await;
        let node = cursor.member.internode.to_string();
        let RowPage::Rows { rows, next } = page.map_err(DroppedError::Unavailable)? else {
            return Err(DroppedError::Gone { node });
        };
        let mut rows = RowList::read(rows).ok_or(DroppedError::Damaged { node })?;
        rows.reverse();
        cursor.next = next;
        Ok((at, rows))
    }
}

fn cursors_at<'a>(
    snapshot: &'a Snapshot,
    stores: &[StoreId],
    first: &Bytes,
) -> Result<Vec<Cursor<'a>>, DroppedError> {
    let cursor = |&store: &StoreId| {
        let member = snapshot.value.members.iter().find(|member| member.store == store);
        let member = member.ok_or_else(|| DroppedError::Gone { node: format!("store {store}") })?;
        Ok(Cursor { member, store, next: Some(first.clone()) })
    };
    stores.iter().map(cursor).collect()
}

fn least_key(cursors: &[Cursor<'_>]) -> Option<Bytes> {
    cursors.iter().filter_map(|cursor| cursor.next.as_ref()).min().cloned()
}

/// Returns the ring partition of `start`. The first round of a table only finds the first keys.
fn round_range(snapshot: &Snapshot, table_epoch: TableEpoch, start: &[u8]) -> KeyRange {
    let Some(token) = RowKey::token_of(start) else { return KeyRange::single(start) };
    let ring = snapshot.ring.partitions();
    table_epoch.range_of_tokens(&ring.tokens_of(ring.partition_of(token)))
}

/// Adds the keys whose copies are complete to `rows`, and returns their number. The cursors go back
/// to the other keys. The error is the index of the cursor with a damaged row.
fn merge_round(
    cursors: &mut [Cursor<'_>],
    mut fetched: Vec<Fetched>,
    form: &TargetForm<'_>,
    rows: &mut RowList,
) -> Result<u32, usize> {
    let horizon = least_key(cursors);
    let mut copies: Vec<(usize, Bytes)> = Vec::new();
    let mut count = 0;
    loop {
        let heads = fetched.iter().filter_map(|(_, rest)| Some(&rest.last()?.0));
        let due = heads.min().filter(|key| horizon.as_ref().is_none_or(|horizon| *key < horizon));
        let Some(key) = due.cloned() else { break };
        copies.clear();
        for (at, rest) in &mut fetched {
            let Some((_, row)) = rest.pop_if(|(own, _)| *own == key) else { continue };
            // The copies are usually equal, and are then verified only once.
            if copies.iter().all(|(_, known)| *known != row) {
                copies.push((*at, row));
            }
        }
        let row = form.apply(merged(&copies)?).ok_or(copies[0].0)?;
        if !form.is_unwritten(&row) {
            rows.push(&key[TABLE_BYTES..], &row);
            count += 1;
        }
    }
    for (at, mut rest) in fetched {
        if let Some((key, _)) = rest.pop() {
            cursors[at].next = Some(Bytes::copy_from_slice(&key));
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use schema::testing::member;

    use super::*;
    use crate::fixture::cell_bytes;

    fn key(number: u8) -> Bytes {
        Bytes::from(vec![number; TABLE_BYTES + 1])
    }

    proptest! {
        /// Each store has keys with timestamps, and a page size.
        #[test]
        fn each_key_comes_once_with_its_newest_copy(
            stores in vec((btree_map(0..30_u8, 1..4_i64, 0..20), 1..6_usize), 1..5),
        ) {
            let member = member(1);
            let cursor = |_| Cursor { member: &member, store: member.store, next: Some(key(0)) };
            let mut cursors: Vec<_> = stores.iter().map(cursor).collect();
            let mut rows = RowList::default();
            while least_key(&cursors).is_some() {
                let mut fetched = Vec::new();
                for (at, (stored, size)) in stores.iter().enumerate() {
                    let Some(start) = cursors[at].next.clone() else { continue };
                    let rest = stored.range(start[0]..);
                    let mut rest = rest.map(|(own, time)| (key(*own), cell_bytes(1, *time, "v")));
                    let mut page: Vec<_> = rest.by_ref().take(*size).collect();
                    page.reverse();
                    cursors[at].next = rest.next().map(|(next, _)| next);
                    fetched.push((at, page));
                }
                let form = TargetForm::new(None, None);
                merge_round(&mut cursors, fetched, &form, &mut rows).unwrap();
            }
            let mut newest = BTreeMap::new();
            for (own, time) in stores.iter().flat_map(|(stored, _)| stored) {
                let known = newest.entry(*own).or_insert(*time);
                *known = (*known).max(*time);
            }
            let expected = newest.iter().map(|(own, time)| ([*own], cell_bytes(1, *time, "v")));
            prop_assert_eq!(rows.into_body(), expected.collect::<RowList>().into_body());
        }
    }
}
