//! Constructors and random generators of small rows for tests.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use bytes::Bytes;
use proptest::prelude::*;
use ring::StoreId;

use super::{
    Actor, Columns, Dot, EpochSource, Expiry, Minter, SafeRule, Siblings, Version, VersionColumn,
    VersionVector,
};

/// Yields consecutive actor epochs after the given one.
#[derive(Debug)]
pub(super) struct Epochs(pub(super) u64);

impl EpochSource for Epochs {
    fn next_epoch(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Returns the minter of store `number`. Its first fresh epoch is 101.
pub(super) fn minter(number: u128) -> Minter<Epochs> {
    Minter { store: store(number), epochs: Epochs(100), rule: SafeRule }
}

pub(super) fn store(number: u128) -> StoreId {
    StoreId(number)
}

pub(super) fn dot(number: u128, epoch: u64, counter: u64) -> Dot {
    let counter = NonZeroU64::new(counter).expect("a dot counts from one");
    Dot { actor: Actor { store: store(number), epoch }, counter }
}

/// A column without expiry.
pub(super) fn never(id: u32, value: &[u8]) -> VersionColumn<'_> {
    VersionColumn { id, value, expiry: Expiry::Never }
}

/// Returns a version with `text` in column 1 and no marker. Its write time is the dot's counter.
pub(super) fn version(dot: Dot, text: &str) -> Version {
    let write_time = i64::try_from(dot.counter.get()).expect("a small counter");
    let columns = [never(1, text.as_bytes())].into_iter().collect();
    Version { dot, write_time, marker: None, columns }
}

pub(super) fn row(
    vector: impl IntoIterator<Item = Dot>,
    versions: impl IntoIterator<Item = Version>,
) -> Siblings {
    let versions = versions.into_iter().collect();
    Siblings::from_parts(vector.into_iter().collect(), versions, 0).expect("a valid row")
}

/// Parses a golden file of hexadecimal digits, skipping lines that start with `#`.
pub(crate) fn golden(text: &str) -> Vec<u8> {
    let digits: String = text.lines().filter(|line| !line.starts_with('#')).collect();
    hex::decode(digits).unwrap()
}

/// Appends a valid checksum.
pub(crate) fn sealed(content: &[u8]) -> Bytes {
    let checksum = crc32fast::hash(content);
    [content, &checksum.to_be_bytes()].concat().into()
}

fn actor() -> impl Strategy<Value = Actor> {
    (0..3_u128, 0..2_u64).prop_map(|(number, epoch)| Actor { store: store(number), epoch })
}

/// Generates vectors with few actors and small counters, so that they often overlap.
pub(super) fn vector() -> impl Strategy<Value = VersionVector> {
    let counters = prop::collection::btree_map(actor(), 1..4_u64, 0..4);
    counters.prop_map(|counters: BTreeMap<Actor, u64>| {
        counters.into_iter().map(|(a, counter)| dot(a.store.0, a.epoch, counter)).collect()
    })
}

pub(super) fn expiry() -> impl Strategy<Value = Expiry> {
    prop_oneof![Just(Expiry::Never), (0..4_i64).prop_map(|tens| Expiry::At(tens * 10))]
}

pub(super) fn columns() -> impl Strategy<Value = Columns> {
    let value = prop::sample::select(vec!["", "a", "b"]);
    prop::collection::btree_map(1..4_u32, (value, expiry()), 0..3).prop_map(|columns| {
        let column = |(id, (value, expiry)): (&u32, &(&'static str, Expiry))| VersionColumn {
            id: *id,
            value: value.as_bytes(),
            expiry: *expiry,
        };
        columns.iter().map(column).collect()
    })
}

/// Generates the fields of a version other than its dot.
fn content() -> impl Strategy<Value = (i64, Option<Expiry>, Columns)> {
    (0..4_i64, prop::option::of(expiry()), columns())
}

/// Generates valid rows with few actors. A dot may have no version, one, or even several.
pub(crate) fn siblings() -> impl Strategy<Value = Siblings> {
    let parts = (vector(), 0..3_i64).prop_flat_map(|(vector, removed_at)| {
        let dots: Vec<Dot> = vector
            .dots()
            .flat_map(|newest| {
                (1..=newest.counter.get())
                    .map(move |c| dot(newest.actor.store.0, newest.actor.epoch, c))
            })
            .collect();
        let living =
            prop::collection::vec((prop::sample::select(one_at_least(&dots)), content()), 0..5);
        (Just(vector), living, Just(removed_at))
    });
    parts.prop_map(|(vector, living, removed_at)| {
        let mut versions: Vec<Version> = living
            .into_iter()
            .filter(|(dot, _)| vector.covers(*dot))
            .map(|(dot, (write_time, marker, columns))| Version {
                dot,
                write_time,
                marker,
                columns,
            })
            .collect();
        versions.sort();
        versions.dedup();
        Siblings::from_parts(vector, versions, removed_at).expect("a valid row")
    })
}

/// Returns `dots`, or one uncovered dot if it is empty, because `select` needs at least one item.
fn one_at_least(dots: &[Dot]) -> Vec<Dot> {
    if dots.is_empty() { vec![dot(9, 9, 9)] } else { dots.to_vec() }
}
