//! One merge rule per column.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::mem;
use std::sync::Arc;

/// An operation on the same column of two versions.
type OnColumn<T> = Box<dyn Fn(&mut T, &mut T) + Send + Sync>;

struct Rule<T> {
    merge: OnColumn<T>,
    swap: OnColumn<T>,
}

/// A rule for each of some columns; see [`TableRef::rules`](crate::TableRef::rules).
///
/// Siblings that differ in any other column are a
/// [`TableError::Conflict`](crate::TableError::Conflict).
///
/// ```
/// use std::collections::BTreeSet;
/// use starling_driver::resolve;
///
/// struct Profile { name: String, tags: BTreeSet<String>, best_score: i32 }
///
/// let rules = resolve::columns()
///     .column(|row: &mut Profile| &mut row.tags, resolve::union)
///     .column(|row: &mut Profile| &mut row.best_score, resolve::greatest);
/// ```
pub struct Columns<T>(Vec<Rule<T>>);

impl<T> Columns<T> {
    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds a rule for the column that `get` selects. The rule is [`union`], [`greatest`],
    /// [`each_key`], or a closure that merges its second argument (from an older version) into its
    /// first.
    ///
    /// ```
    /// use starling_driver::resolve;
    ///
    /// struct Visit { first_day: i32 }
    /// let least = |into: &mut i32, from: i32| *into = from.min(*into);
    /// let rules = resolve::columns().column(|visit: &mut Visit| &mut visit.first_day, least);
    /// ```
    #[must_use]
    pub fn column<C: Default + 'static>(
        mut self,
        get: impl Fn(&mut T) -> &mut C + Send + Sync + 'static,
        rule: impl Fn(&mut C, C) + Send + Sync + 'static,
    ) -> Self {
        let get = Arc::new(get);
        let select = Arc::clone(&get);
        self.0.push(Rule {
            merge: Box::new(move |into, from| rule(get(into), mem::take(get(from)))),
            swap: Box::new(move |one, other| mem::swap(select(one), select(other))),
        });
        self
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Merges the columns that have a rule, and leaves their defaults in `from`.
    pub(crate) fn merge(&self, into: &mut T, from: &mut T) {
        self.0.iter().for_each(|rule| (rule.merge)(into, from));
    }

    /// Calls `look` while `one` has the values of `other` in the columns that have a rule.
    pub(crate) fn with_swapped<R>(&self, one: &mut T, other: &mut T, look: impl Fn(&T) -> R) -> R {
        self.0.iter().for_each(|rule| (rule.swap)(one, other));
        let seen = look(one);
        self.0.iter().rev().for_each(|rule| (rule.swap)(one, other));
        seen
    }
}

impl<T> fmt::Debug for Columns<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Columns({} rules)", self.0.len())
    }
}

/// A type whose values can be merged by set union.
///
/// ```
/// use starling_driver::resolve::{self, Union};
///
/// /// Days of the week, one bit per day.
/// struct Days(u8);
/// impl Union for Days {
///     fn unite(&mut self, other: Self) {
///         self.0 |= other.0;
///     }
/// }
/// let mut mine = Days(0b011);
/// resolve::union(&mut mine, Days(0b110));
/// assert_eq!(mine.0, 0b111);
/// ```
pub trait Union {
    /// Merges `other` into `self`.
    fn unite(&mut self, other: Self);
}

impl<V: Ord> Union for BTreeSet<V> {
    fn unite(&mut self, other: Self) {
        self.extend(other);
    }
}

#[expect(clippy::disallowed_types, reason = "applications may use a HashSet")]
impl<V: Eq + std::hash::Hash, S: std::hash::BuildHasher> Union for std::collections::HashSet<V, S> {
    fn unite(&mut self, other: Self) {
        self.extend(other);
    }
}

impl<U: Union> Union for Option<U> {
    fn unite(&mut self, other: Self) {
        match (self, other) {
            (Some(mine), Some(theirs)) => mine.unite(theirs),
            (mine @ None, theirs) => *mine = theirs,
            (Some(_), None) => {}
        }
    }
}

/// A merge rule that keeps the elements of both values.
///
/// ```
/// use std::collections::BTreeSet;
/// use starling_driver::resolve;
///
/// let mut mine = BTreeSet::from(["tea"]);
/// resolve::union(&mut mine, BTreeSet::from(["milk"]));
/// assert_eq!(mine, ["milk", "tea"].into());
/// ```
pub fn union<C: Union>(into: &mut C, from: C) {
    into.unite(from);
}

/// A merge rule that keeps the greater value.
///
/// ```
/// use starling_driver::resolve;
///
/// let mut best = 3;
/// resolve::greatest(&mut best, 8);
/// assert_eq!(best, 8);
/// ```
pub fn greatest<C: Ord>(into: &mut C, from: C) {
    if from > *into {
        *into = from;
    }
}

/// A merge rule for maps. It keeps the keys of both maps, and merges the values of common keys with
/// `rule`.
///
/// ```
/// use std::collections::BTreeMap;
/// use starling_driver::resolve;
///
/// // One counter per writer. The counters never decrease.
/// let mut mine = BTreeMap::from([("a", 3), ("b", 1)]);
/// let join = resolve::each_key(resolve::greatest);
/// join(&mut mine, BTreeMap::from([("b", 2), ("c", 5)]));
/// assert_eq!(mine, BTreeMap::from([("a", 3), ("b", 2), ("c", 5)]));
/// ```
pub fn each_key<K: Ord, V>(
    rule: impl Fn(&mut V, V),
) -> impl Fn(&mut BTreeMap<K, V>, BTreeMap<K, V>) {
    move |into, from| {
        for (key, theirs) in from {
            match into.get_mut(&key) {
                Some(mine) => rule(mine, theirs),
                None => {
                    into.insert(key, theirs);
                }
            }
        }
    }
}
