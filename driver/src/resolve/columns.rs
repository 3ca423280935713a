//! A resolver with one merge rule per column.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::mem;

use super::Resolve;

/// Merges one column of the second version into the first.
type Rule<T> = Box<dyn Fn(&mut T, &mut T) + Send + Sync>;

/// A resolver with a rule for each column.
///
/// ```
/// use std::collections::BTreeSet;
/// use starling_driver::{Context, Versions, resolve};
///
/// #[derive(Debug, PartialEq)]
/// struct Profile { name: String, tags: BTreeSet<String>, best_score: i32 }
///
/// let resolver = resolve::columns()
///     .column(|row: &mut Profile| &mut row.tags, resolve::union)
///     .column(|row: &mut Profile| &mut row.best_score, resolve::greatest);
///
/// let profile = |name: &str, tag: &str, best_score| {
///     Profile { name: name.to_owned(), tags: [tag.to_owned()].into(), best_score }
/// };
/// let versions = vec![profile("Al", "a", 3), profile("Alice", "b", 8)];
/// let resolved = Versions::new(versions, Context::nothing()).resolve(&resolver).unwrap();
/// assert_eq!(resolved.name, "Al", "no rule: the newest");
/// assert_eq!((resolved.tags.len(), resolved.best_score), (2, 8));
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
    /// use starling_driver::{Context, Versions, resolve};
    ///
    /// struct Visit { first_day: i32 }
    /// let least = |into: &mut i32, from: i32| *into = from.min(*into);
    /// let resolver = resolve::columns().column(|visit: &mut Visit| &mut visit.first_day, least);
    /// let visits = vec![Visit { first_day: 9 }, Visit { first_day: 4 }];
    /// let visit = Versions::new(visits, Context::nothing()).resolve(&resolver).unwrap();
    /// assert_eq!(visit.first_day, 4);
    /// ```
    #[must_use]
    pub fn column<C: Default + 'static>(
        mut self,
        get: impl Fn(&mut T) -> &mut C + Send + Sync + 'static,
        rule: impl Fn(&mut C, C) + Send + Sync + 'static,
    ) -> Self {
        self.0.push(Box::new(move |into, from| rule(get(into), mem::take(get(from)))));
        self
    }
}

impl<T> fmt::Debug for Columns<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Columns({} rules)", self.0.len())
    }
}

impl<T> Resolve<T> for Columns<T> {
    fn resolve(&self, mut newest: T, others: Vec<T>) -> T {
        for mut other in others {
            self.0.iter().for_each(|rule| rule(&mut newest, &mut other));
        }
        newest
    }

    fn merges_columns(&self, count: usize) -> bool {
        self.0.len() >= count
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
