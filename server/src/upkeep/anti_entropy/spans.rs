//! Converts between ring partitions and the spans of keys that anti-entropy compares.
//!
//! A *key prefix* is the number in a row key's first 16 bytes: the table id, the table epoch and
//! the token. The span of a ring partition begins and ends at a prefix, so adjacent ones share a
//! bound.

use std::ops::RangeInclusive;

use bytes::Bytes;
use repair::compare::Span;
use ring::{PartitionId, Placement, Token};
use schema::{RowKey, Snapshot, TableEpoch, TableId};

use super::shared_ranges::SharedRanges;

/// Returns the span of a table's rows with these tokens.
pub fn span_of(table_epoch: TableEpoch, tokens: &RangeInclusive<Token>) -> Span {
    let table = u128::from(table_epoch.table) << 96 | u128::from(table_epoch.epoch) << 64;
    let prefix = |token: &Token| table | u128::from(token.value().abs_diff(i64::MIN));
    key_of(prefix(tokens.start()))..key_of(prefix(tokens.end()).saturating_add(1))
}

/// Returns the spans of `shares`. Adjacent ring partitions have one span.
pub(super) fn spans_of(snapshot: &Snapshot, shares: &[SharedRanges]) -> Vec<Span> {
    let ring = snapshot.ring.partitions();
    let mut spans = Vec::new();
    for share in shares {
        for run in share.partitions.chunk_by(|one, next| one + 1 == *next) {
            let ends =
                [run.first(), run.last()].map(|it| Some(ring.tokens_of(ring.numbered(*it?)?)));
            if let [Some(first), Some(last)] = ends {
                spans.push(span_of(share.table_epoch, &(*first.start()..=*last.end())));
            }
        }
    }
    spans
}

/// Returns the parts of `span` in the ring partitions that `is_wanted` accepts. A table epoch that
/// is not current has none.
pub(super) fn parts_where(
    snapshot: &Snapshot,
    span: &Span,
    is_wanted: impl Fn(&Placement, PartitionId) -> bool,
) -> Vec<Span> {
    let Some(table_epoch) = TableEpoch::of_key(&span.start) else { return Vec::new() };
    let Some(placement) = placement_of(snapshot, table_epoch) else { return Vec::new() };
    let ring = snapshot.ring.partitions();
    let partitions = partitions_of(snapshot, span);
    let is_in_table = prefix_of(&span.end) >> 64 == prefix_of(&span.start) >> 64;
    if is_in_table && !span.is_empty() && partitions.clone().all(|it| is_wanted(placement, it)) {
        return vec![span.clone()];
    }
    let wanted: Vec<_> = partitions.filter(|it| is_wanted(placement, *it)).collect();
    let part = |run: &[PartitionId]| {
        let tokens = *ring.tokens_of(run[0]).start()..=ring.end_of(run[run.len() - 1]);
        let whole = span_of(table_epoch, &tokens);
        whole.start.max(span.start.clone())..whole.end.min(span.end.clone())
    };
    let parts = wanted.chunk_by(|one, next| one.index() + 1 == next.index()).map(part);
    parts.filter(|part| !part.is_empty()).collect()
}

/// Returns the ring partitions that a span touches.
pub(super) fn partitions_of(
    snapshot: &Snapshot,
    span: &Span,
) -> impl Iterator<Item = PartitionId> + Clone + use<> {
    let ring = snapshot.ring.partitions();
    let is_at_prefix = span.end.len() <= size_of::<u128>();
    let first = prefix_of(&span.start);
    let last = prefix_of(&span.end);
    let last = last.saturating_sub(is_at_prefix.into()).min(first | u128::from(u64::MAX));
    let number = |prefix: u128| {
        let token = RowKey::token_of(&prefix.to_be_bytes()).expect("a prefix ends with a token");
        ring.partition_of(token).number()
    };
    (number(first)..=number(last)).filter_map(move |number| ring.numbered(number))
}

/// Returns where the rows of a table epoch belong, unless that epoch is not current.
pub(super) fn placement_of(snapshot: &Snapshot, table_epoch: TableEpoch) -> Option<&Placement> {
    let table = snapshot.table_by_id(TableId(table_epoch.table))?;
    let entry = snapshot.keyspaces.get(&table.keyspace)?;
    (table.epoch == table_epoch.epoch).then_some(entry.placement.as_ref())
}

pub(super) fn prefix_of(key: &[u8]) -> u128 {
    let mut prefix = [0; size_of::<u128>()];
    let len = key.len().min(size_of::<u128>());
    prefix[..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(prefix)
}

pub(super) fn key_of(prefix: u128) -> Bytes {
    Bytes::copy_from_slice(&prefix.to_be_bytes())
}
