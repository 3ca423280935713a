//! A set of row keys, kept by table.
//!
//! A node trusts a peer in the same ring partitions of most tables. Bounds are therefore relative
//! to their table, and equal tables are stored once. A bound between two tokens needs no
//! allocation.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use rangemap::RangeSet;
use ring::Token;
use serde::{Deserialize, Serialize};

use super::changes::HEAD_LEN;
use crate::compare::Span;

/// A table id and a table epoch.
type Table = (u32, u32);

/// Spans of any tables.
#[derive(Debug, Default)]
pub struct SpanSet(BTreeMap<Table, TableSpans>);

/// The spans of one table epoch.
#[derive(Debug, Default)]
pub struct TableSpans(RangeSet<Bound>);

/// Lists of spans, each with the tables that have it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredSpans(Vec<(Vec<Range<Bound>>, Vec<Table>)>);

/// A key: the distance of its token from the start of a table, and the bytes after the token.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct Bound(u128, Option<Box<[u8]>>);

impl SpanSet {
    /// Lets `keep` remove spans of each table id and table epoch, and drops those that it rejects.
    pub fn retain(&mut self, mut keep: impl FnMut(u32, u32, &mut TableSpans) -> bool) {
        self.0.retain(|(table, epoch), spans| keep(*table, *epoch, spans) && !spans.0.is_empty());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a span. Returns whether the set has grown.
    pub(super) fn insert(&mut self, span: &Span) -> bool {
        let Some((table, range)) = split(span) else { return false };
        let spans = self.0.entry(table).or_default();
        let is_new = !spans.covers(&range);
        if is_new {
            spans.0.insert(range);
        }
        is_new
    }

    pub(super) fn remove(&mut self, span: &Span) {
        let Some((table, range)) = split(span) else { return };
        let Some(spans) = self.0.get_mut(&table) else { return };
        spans.0.remove(range);
        if spans.0.is_empty() {
            self.0.remove(&table);
        }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let table = table_of(key);
        self.0.get(&table).is_some_and(|spans| spans.0.contains(&Bound::of(table, key)))
    }

    /// Returns the parts of `spans` outside this set.
    pub(super) fn gaps(&self, spans: &[Span]) -> Vec<Span> {
        let mut gaps = Vec::new();
        for span in spans {
            let Some((table, range)) = split(span) else { continue };
            let part = |gap: Range<Bound>| {
                if gap == range { span.clone() } else { gap.start.key(table)..gap.end.key(table) }
            };
            match self.0.get(&table) {
                Some(known) if known.covers(&range) => {}
                Some(known) => gaps.extend(known.0.gaps(&range).map(part)),
                None => gaps.push(span.clone()),
            }
        }
        gaps
    }
}

impl TableSpans {
    /// Removes the keys with these tokens.
    pub fn remove(&mut self, tokens: &RangeInclusive<Token>) {
        let distance = |token: &Token| u128::from(token.value().abs_diff(i64::MIN));
        self.0
            .remove(Bound(distance(tokens.start()), None)..Bound(distance(tokens.end()) + 1, None));
    }

    fn covers(&self, range: &Range<Bound>) -> bool {
        self.0.get(&range.start).is_some_and(|known| range.end <= known.end)
    }
}

impl From<&SpanSet> for StoredSpans {
    fn from(set: &SpanSet) -> Self {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (table, spans) in &set.0 {
            groups.entry(&spans.0).or_default().push(*table);
        }
        Self(
            groups
                .into_iter()
                .map(|(ranges, tables)| (ranges.iter().cloned().collect(), tables))
                .collect(),
        )
    }
}

impl From<StoredSpans> for SpanSet {
    fn from(stored: StoredSpans) -> Self {
        let mut set = Self::default();
        for (ranges, tables) in stored.0 {
            let ranges: RangeSet<_> =
                ranges.into_iter().filter(|range| !range.is_empty()).collect();
            set.0.extend(tables.into_iter().map(|table| (table, TableSpans(ranges.clone()))));
        }
        set
    }
}

impl Bound {
    fn of(table: Table, key: &[u8]) -> Self {
        let rest = key.get(HEAD_LEN..).filter(|rest| !rest.is_empty());
        Self(u128::from_be_bytes(head_of(key)).saturating_sub(start_of(table)), rest.map(Box::from))
    }

    fn key(&self, table: Table) -> Bytes {
        let head = start_of(table).saturating_add(self.0).to_be_bytes();
        [&head[..], self.1.as_deref().unwrap_or_default()].concat().into()
    }
}

/// Returns the table and the bounds of a span, unless it is empty.
fn split(span: &Span) -> Option<(Table, Range<Bound>)> {
    let table = table_of(&span.start);
    let range = Bound::of(table, &span.start)..Bound::of(table, &span.end);
    (!range.is_empty()).then_some((table, range))
}

/// No row has a shorter key, so the padding of a bound changes no span's rows.
fn head_of(key: &[u8]) -> [u8; HEAD_LEN] {
    let padded = || std::array::from_fn(|index| key.get(index).copied().unwrap_or(0));
    key.first_chunk().copied().unwrap_or_else(padded)
}

fn table_of(key: &[u8]) -> Table {
    let head = head_of(key);
    let (numbers, _) = head.as_chunks();
    (u32::from_be_bytes(numbers[0]), u32::from_be_bytes(numbers[1]))
}

fn start_of((table, epoch): Table) -> u128 {
    u128::from(table) << 96 | u128::from(epoch) << 64
}
