//! The siblings of a row, with their causal context.

use std::slice;
use std::vec;

use crate::{Context, Resolve};

/// All live versions of one row, newest first, and the causal context that covers them.
///
/// There are no versions if the row was never written or was deleted. Several versions are
/// siblings, created by concurrent writes.
///
/// ```
/// use starling_driver::{Context, Versions};
///
/// let versions = Versions::new(vec!["new", "old"], Context::nothing());
/// assert!(versions.is_conflict());
/// assert_eq!(versions.newest(), Some(&"new"));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions<T> {
    siblings: Vec<T>,
    context: Context,
    warnings: Vec<String>,
}

impl<T> Versions<T> {
    /// Creates a value from versions (newest first) and a context. Intended for application tests.
    ///
    /// ```
    /// use starling_driver::{Context, Versions};
    ///
    /// let versions = Versions::new(vec!["new", "old"], Context::nothing());
    /// assert_eq!(versions.into_iter().collect::<Vec<_>>(), ["new", "old"]);
    /// ```
    pub fn new(siblings: Vec<T>, context: Context) -> Self {
        Self { siblings, context, warnings: Vec::new() }
    }

    pub(crate) fn with_warnings(self, warnings: Vec<String>) -> Self {
        Self { warnings, ..self }
    }

    /// Returns the causal context. A write with it replaces exactly these versions.
    ///
    /// ```
    /// use starling_driver::{Context, Versions};
    ///
    /// let seen = Context::from_bytes(vec![1, 2, 3]);
    /// assert_eq!(Versions::new(vec!["tea"], seen.clone()).context(), &seen);
    /// ```
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Returns the number of live versions.
    ///
    /// ```
    /// use starling_driver::{Context, Versions};
    ///
    /// let versions = Versions::new(vec!["new", "old"], Context::nothing());
    /// assert_eq!(versions.len(), 2);
    /// ```
    pub fn len(&self) -> usize {
        self.siblings.len()
    }

    /// Whether the row has no live version.
    ///
    /// ```
    /// use starling_driver::{Context, Versions};
    ///
    /// let versions = Versions::<String>::new(vec![], Context::nothing());
    /// assert!(versions.is_empty());
    /// ```
    pub fn is_empty(&self) -> bool {
        self.siblings.is_empty()
    }

    /// Whether the row has more than one live version.
    ///
    /// ```
    /// use starling_driver::{Context, Versions};
    ///
    /// assert!(Versions::new(vec!["new", "old"], Context::nothing()).is_conflict());
    /// assert!(!Versions::new(vec!["new"], Context::nothing()).is_conflict());
    /// ```
    pub fn is_conflict(&self) -> bool {
        self.siblings.len() > 1
    }

    /// Returns the version that was written last, according to the nodes' clocks.
    ///
    /// ```
    /// use starling_driver::{Context, Versions};
    ///
    /// let versions = Versions::new(vec!["new", "old"], Context::nothing());
    /// assert_eq!(versions.newest(), Some(&"new"));
    /// ```
    pub fn newest(&self) -> Option<&T> {
        self.siblings.first()
    }

    /// The versions, newest first.
    ///
    /// ```
    /// use starling_driver::{Context, Versions};
    ///
    /// let versions = Versions::new(vec![3, 7, 5], Context::nothing());
    /// assert_eq!(versions.iter().sum::<i32>(), 15);
    /// ```
    pub fn iter(&self) -> slice::Iter<'_, T> {
        self.siblings.iter()
    }

    /// Returns the server's warnings, for example that stand-ins were needed to meet the
    /// consistency level.
    ///
    /// ```no_run
    /// use std::collections::BTreeSet;
    ///
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     items: BTreeSet<String>,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let versions = session.table("shop.carts").key(("alice",)).read::<Cart>().await?;
    ///     versions.warnings().iter().for_each(|warning| eprintln!("{warning}"));
    ///     Ok(())
    /// }
    /// ```
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Merges all versions into one value. Returns `None` if there is no version. The resolver is
    /// not called for a single version.
    ///
    /// The resolver decides about whole versions. [`TableRef::merge`](crate::TableRef::merge)
    /// applies rules for columns. Neither writes anything.
    ///
    /// ```
    /// use starling_driver::{Context, Versions, resolve};
    ///
    /// let versions = Versions::new(vec![3, 7, 5], Context::nothing());
    /// assert_eq!(versions.resolve(&resolve::maximum()), Some(7));
    /// ```
    pub fn resolve(self, resolver: &impl Resolve<T>) -> Option<T> {
        let mut siblings = self.siblings.into_iter();
        let newest = siblings.next()?;
        let others: Vec<T> = siblings.collect();
        Some(if others.is_empty() { newest } else { resolver.resolve(newest, others) })
    }
}

impl<T> IntoIterator for Versions<T> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> vec::IntoIter<T> {
        self.siblings.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a Versions<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> slice::Iter<'a, T> {
        self.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_version_resolves_to_nothing_and_one_to_itself() {
        let panicking = |_: i32, _: Vec<i32>| -> i32 { panic!("there is nothing to resolve") };
        assert_eq!(Versions::new(vec![], Context::nothing()).resolve(&panicking), None);
        assert_eq!(Versions::new(vec![7], Context::nothing()).resolve(&panicking), Some(7));
    }
}
