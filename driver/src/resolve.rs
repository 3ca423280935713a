//! Rules and resolvers, which merge siblings into one value.
//!
//! [`columns`] and [`union_of`] make one rule per column, for
//! [`TableRef::rules`](crate::TableRef::rules). A [`Resolve`]r, such as a closure or [`maximum`],
//! merges whole versions.
//!
//! Each should be a join: commutative, associative and idempotent. Clients resolve different
//! siblings in any order, and their results become siblings of each other. They converge only if
//! order and repetition do not affect the result. [`union`], [`greatest`], [`maximum`],
//! [`each_key`] and [`CausalSet`] are joins. [`Newest`] is a join only if timestamps never tie, and
//! it discards data.
//!
//! This module is pure: no I/O and no clock.

mod causal_set;
mod columns;

pub use causal_set::CausalSet;
pub(crate) use causal_set::is_in;
pub use columns::{Columns, Union, each_key, greatest, union};

/// Merges siblings into one value.
///
/// A closure is a resolver:
///
/// ```
/// use starling_driver::{Context, Versions};
///
/// let longest = |newest: String, others: Vec<String>| {
///     // Break ties by value, so that every client picks the same winner.
///     others.into_iter().fold(newest, |a, b| if (b.len(), &b) > (a.len(), &a) { b } else { a })
/// };
/// let versions = Versions::new(vec!["tea".to_owned(), "bread".to_owned()], Context::nothing());
/// assert_eq!(versions.resolve(&longest).as_deref(), Some("bread"));
/// ```
pub trait Resolve<T> {
    /// Merges the newest version with the others, which are sorted newest first. `others` is never
    /// empty.
    fn resolve(&self, newest: T, others: Vec<T>) -> T;

    /// Whether each of a row's `count` columns is merged, instead of taken from one version.
    /// [`TableRef::sloppy`](crate::TableRef::sloppy) needs that on a siblings table.
    fn merges_columns(&self, _count: usize) -> bool {
        true
    }
}

impl<T, F: Fn(T, Vec<T>) -> T> Resolve<T> for F {
    fn resolve(&self, newest: T, others: Vec<T>) -> T {
        self(newest, others)
    }
}

/// Takes the version that was written last; see [`newest`].
///
/// ```
/// use starling_driver::{Context, Versions, resolve::Newest};
///
/// let versions = Versions::new(vec!["new", "old"], Context::nothing());
/// assert_eq!(versions.resolve(&Newest), Some("new"));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Newest;

/// Returns a last-write-wins resolver. It takes the version written last, according to the nodes'
/// clocks, and discards the others.
///
/// ```
/// use starling_driver::{Context, Versions, resolve};
///
/// let versions = Versions::new(vec!["new", "old"], Context::nothing());
/// assert_eq!(versions.resolve(&resolve::newest()), Some("new"));
/// ```
pub fn newest() -> Newest {
    Newest
}

impl<T> Resolve<T> for Newest {
    fn resolve(&self, newest: T, _: Vec<T>) -> T {
        newest
    }

    fn merges_columns(&self, _: usize) -> bool {
        false
    }
}

/// Takes the greatest version; see [`maximum`].
///
/// ```
/// use starling_driver::{Context, Versions, resolve::Maximum};
///
/// let versions = Versions::new(vec![3, 7, 5], Context::nothing());
/// assert_eq!(versions.resolve(&Maximum), Some(7));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Maximum;

/// A resolver that takes the greatest version as a whole.
///
/// ```
/// use starling_driver::{Context, Versions, resolve};
///
/// let versions = Versions::new(vec![3, 7, 5], Context::nothing());
/// assert_eq!(versions.resolve(&resolve::maximum()), Some(7));
/// ```
pub fn maximum() -> Maximum {
    Maximum
}

impl<T: Ord> Resolve<T> for Maximum {
    fn resolve(&self, newest: T, others: Vec<T>) -> T {
        others.into_iter().fold(newest, T::max)
    }

    fn merges_columns(&self, _: usize) -> bool {
        false
    }
}

/// Returns an empty set of rules, to which [`Columns::column`] adds one for each column.
///
/// ```
/// use starling_driver::resolve;
///
/// struct Player { best: i32 }
/// let rules =
///     resolve::columns().column(|player: &mut Player| &mut player.best, resolve::greatest);
/// ```
pub fn columns<T>() -> Columns<T> {
    Columns::new()
}

/// Returns the rule that takes the union of one set column. Short for
/// `columns().column(get, union)`.
///
/// A removed element reappears if another client wrote the set without having seen the removal,
/// because a plain set cannot distinguish "not yet added" from "removed". [`CausalSet`] can.
///
/// ```
/// use std::collections::BTreeSet;
/// use starling_driver::resolve;
///
/// struct Tags { of: BTreeSet<String> }
/// let rules = resolve::union_of(|tags: &mut Tags| &mut tags.of);
/// ```
pub fn union_of<T, C>(get: impl Fn(&mut T) -> &mut C + Send + Sync + 'static) -> Columns<T>
where
    C: Union + Default + 'static,
{
    columns().column(get, union)
}

#[cfg(test)]
mod tests;
