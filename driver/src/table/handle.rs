//! The public handles to tables and rows.

use scylla::serialize::row::SerializeRow;
use types::Consistency;

use super::edits::RowEditor;
use super::options::WriteOptions;
use super::place::RowAccess;
use super::{RangeRef, TableError, TypedRow, update};
use crate::causal::Memory;
use crate::{Context, Resolve, Session, Versions};

/// A handle to a siblings table or a merge table; see [`Session::table`](crate::Session::table) and
/// [`CausalSession::table`](crate::CausalSession::table). No request is sent until a row is
/// accessed.
///
/// Use [`TableRef::edits_only`] for rows whose columns or elements are edited separately. Without
/// it, writes store whole rows, and a row of a merge table has at most one version.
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
///     let carts = session.table("shop.carts");
///     for who in ["alice", "bob"] {
///         println!("{who}: {} versions", carts.key((who,)).read::<Cart>().await?.len());
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone)]
pub struct TableRef<'s> {
    pub(super) session: &'s Session,
    pub(super) name: String,
    pub(super) level: Option<Consistency>,
    pub(super) options: WriteOptions,
    pub(super) memory: Option<&'s Memory>,
}

impl<'s> TableRef<'s> {
    pub(crate) fn new(session: &'s Session, name: String, memory: Option<&'s Memory>) -> Self {
        Self { session, name, level: None, options: WriteOptions::default(), memory }
    }

    /// Overrides the session's consistency level for this handle.
    ///
    /// ```no_run
    /// use starling_driver::{Consistency, Session};
    ///
    /// fn example(session: &Session) {
    ///     let carts = session.table("shop.carts").at(Consistency::One);
    /// }
    /// ```
    #[must_use]
    pub fn at(self, level: Consistency) -> Self {
        Self { level: Some(level), ..self }
    }

    /// Returns a handle to the row with this primary key. The key is a tuple with one value per key
    /// column, partition key first, or a type that derives
    /// [`SerializeRow`](macro@crate::SerializeRow).
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// fn example(session: &Session) {
    ///     let alice = session.table("shop.carts").key(("alice",));
    ///     let monday = session.table("diary.pages").key(("alice", "monday"));
    /// }
    /// ```
    pub fn key<K: SerializeRow>(&self, key: K) -> RowRef<'s, K> {
        RowRef { table: self.clone(), key }
    }

    /// Returns a handle to all rows with this partition key. The key is a tuple with one value per
    /// column of the partition key. See [`RangeRef`] for an example.
    pub fn partition(&self, key: impl SerializeRow + Send + Sync + 's) -> RangeRef<'s> {
        RangeRef::new(self.clone(), Some(Box::new(key)))
    }

    /// Returns a handle to all rows of the table, in token order.
    pub fn scan(&self) -> RangeRef<'s> {
        RangeRef::new(self.clone(), None)
    }
}

/// One row of a siblings table or a merge table, by its primary key.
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
///     let alice = session.table("shop.carts").key(("alice",));
///     let versions = alice.read::<Cart>().await?;
///     alice.delete(versions.context()).await?;
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone)]
pub struct RowRef<'s, K> {
    pub(super) table: TableRef<'s>,
    pub(super) key: K,
}

/// The result of a delete.
///
/// ```no_run
/// use starling_driver::{Context, Session, TableError};
///
/// async fn example(session: &Session) -> Result<(), TableError> {
///     let alice = session.table("shop.carts").key(("alice",));
///     let removal = alice.delete(&Context::nothing()).await?;
///     if removal.left > 0 {
///         println!("another client wrote too: {} versions", removal.left);
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    /// The row's causal context, which covers the delete.
    pub context: Context,
    /// How many versions remain. These are concurrent writes that the delete did not cover.
    pub left: usize,
}

impl<K: SerializeRow> RowRef<'_, K> {
    /// Reads all versions of the row.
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
    ///     for sibling in session.table("shop.carts").key(("alice",)).read::<Cart>().await? {
    ///         println!("{:?}", sibling.items);
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn read<T: TypedRow>(&self) -> Result<Versions<T>, TableError> {
        if self.table.options.is_edits_only {
            return Box::pin(RowEditor::open::<T, K>(self).await?.read()).await;
        }
        RowAccess::typed::<T, K>(self).await?.read().await
    }

    /// Writes a value that replaces the versions covered by `seen`. Returns the row's versions on
    /// the replica that stamped the write: one, or more if there were concurrent writes.
    ///
    /// With [`Context::nothing`] the write replaces nothing in a siblings table. In a merge table
    /// it replaces all earlier values of its columns. A causal session accepts only its latest
    /// context for the row ([`TableError::Outdated`]).
    ///
    /// ```no_run
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Profile {
    ///     name: String,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let alice = session.table("shop.profiles").key(("alice",));
    ///     let seen = alice.read::<Profile>().await?;
    ///     let left = alice.write(&Profile { name: "Alice".to_owned() }, seen.context()).await?;
    ///     if left.is_conflict() {
    ///         println!("another client wrote too: {} versions", left.len());
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn write<T: TypedRow>(
        &self,
        value: &T,
        seen: &Context,
    ) -> Result<Versions<T>, TableError> {
        RowAccess::typed::<T, K>(self).await?.write(value, seen).await
    }

    /// Deletes the versions covered by `seen`. With [`Context::nothing`] it deletes all versions
    /// that a read at the same consistency level finds.
    ///
    /// [`TableRef::edits_only`] refuses the empty context, which a sloppy read can return. The
    /// exception is a last-write-wins table, which has no other.
    ///
    /// ```no_run
    /// use starling_driver::{Context, Session, TableError};
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let alice = session.table("shop.carts").key(("alice",));
    ///     let removal = alice.delete(&Context::nothing()).await?;
    ///     assert_eq!(removal.left, 0, "no concurrent write");
    ///     Ok(())
    /// }
    /// ```
    pub async fn delete(&self, seen: &Context) -> Result<Removal, TableError> {
        let mut row = RowAccess::untyped(self).await?;
        let (context, left) = if self.table.options.is_edits_only {
            Box::pin(RowEditor::new::<()>(row).await?.delete(seen)).await?
        } else {
            row.delete(seen).await?
        };
        Ok(Removal { context, left })
    }

    /// Adds `amount` to a counter exactly once, and retries for up to 30 seconds. `counter` is the
    /// column's exact name, without quotes. [`Session::increment`] does the same for several
    /// counters, for static counters, or with another time limit.
    ///
    /// # Errors
    /// Unless [`TableError::may_have_applied`], nothing was written and the call can be repeated.
    ///
    /// ```no_run
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
    ///
    /// // CREATE TABLE site.hits (page text PRIMARY KEY, n counter)
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Hits {
    ///     n: i64,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let home = session.table("site.hits").key(("/",));
    ///     home.increment("n", 1).await?;
    ///     let hits = home.read::<Hits>().await?.newest().map_or(0, |hits| hits.n);
    ///     println!("{hits} hits");
    ///     Ok(())
    /// }
    /// ```
    pub async fn increment(&self, counter: &str, amount: i64) -> Result<(), TableError> {
        RowAccess::untyped(self).await?.increment(counter, amount).await
    }

    /// Reads the row, merges its versions with `merge`, and writes the result in their place. If
    /// there are concurrent writes, it repeats with random backoff, for up to eight attempts in
    /// total.
    ///
    /// After a race, `merge` is called again with all current versions, including its own earlier
    /// result. It must therefore be idempotent (a join). Adding an element to a set is fine, but
    /// incrementing a counter is not: use [`RowRef::change`] for that.
    ///
    /// The result has more than one version only if other clients kept writing. No data is lost in
    /// that case.
    ///
    /// On a merge table, `merge` is called once. The elements that concurrent writers add to sets
    /// and maps all remain. Of concurrent values of another column, the server shows one and lists
    /// the others in `conflicts()`.
    ///
    /// # Errors
    /// Transient errors are retried if nothing was written. If a write may have been applied, the
    /// error is returned and says so. It is safe to call this method again, because `merge` is a
    /// join.
    ///
    /// ```no_run
    /// use std::collections::BTreeSet;
    ///
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError, Versions};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Tags {
    ///     tags: BTreeSet<String>,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let photo = session.table("album.photos").key((7,));
    ///     photo
    ///         .update(|siblings: Versions<Tags>| {
    ///             let mut tags: BTreeSet<_> =
    ///                 siblings.into_iter().flat_map(|it| it.tags).collect();
    ///             tags.insert("sea".to_owned());
    ///             Tags { tags }
    ///         })
    ///         .await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn update<T: TypedRow>(
        &self,
        mut merge: impl FnMut(Versions<T>) -> T,
    ) -> Result<Versions<T>, TableError> {
        let mut place = RowAccess::typed::<T, K>(self).await?;
        if self.table.options.is_edits_only {
            return Err(
                place.refused("update() writes whole rows: with edits_only(), use change()")
            );
        }
        let first = update::read(&mut place).await?;
        let context = first.context().clone();
        let value = merge(first);
        update::settle(&mut place, value, context, merge).await
    }

    /// Reads the row, resolves its versions, applies `change` once, and writes the result.
    ///
    /// With [`TableRef::edits_only`], it writes only the edit, and a missing row starts as nulls.
    /// It retries transient errors, and repeats a write of unknown outcome where that is safe.
    ///
    /// Otherwise it writes all columns, which can undo a concurrent edit, and a missing row starts
    /// as `T::default()`. After a race, it resolves the siblings again like [`RowRef::update`]. On
    /// a merge table, it never calls the resolver.
    ///
    /// # Errors
    /// After [`TableError::may_have_applied`], another call can apply the change twice.
    ///
    /// ```no_run
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError, resolve};
    ///
    /// // CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>, address text)
    /// //     WITH conflict = 'merge' AND sloppy_quorum = true
    /// #[derive(Default, DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     items: resolve::CausalSet<String>,
    ///     address: Option<String>,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let cart = session.table("shop.carts").edits_only().sloppy().key(("alice",));
    ///     let add = |cart: &mut Cart| cart.items.insert("tea".to_owned());
    ///     cart.change(resolve::newest(), add).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn change<T: TypedRow + Default, R>(
        &self,
        resolver: impl Resolve<T>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<Versions<T>, TableError> {
        if self.table.options.is_edits_only {
            let editor = RowEditor::open::<T, K>(self).await?;
            return Box::pin(editor.change(None, resolver, change)).await;
        }
        let mut place = RowAccess::typed::<T, K>(self).await?;
        let first: Versions<T> = update::read(&mut place).await?;
        let context = first.context().clone();
        let resolve = |versions: Versions<T>| versions.resolve(&resolver).unwrap_or_default();
        let mut value = resolve(first);
        change(&mut value);
        update::settle(&mut place, value, context, resolve).await
    }

    /// Like [`RowRef::change`] with [`TableRef::edits_only`], but replaces only the values that an
    /// earlier read has returned with the context `seen`. Later values remain as concurrent ones.
    ///
    /// `change` gets the current row, so a web form must assign only what its user has changed.
    ///
    /// ```no_run
    /// use starling_driver::{Context, DeserializeRow, SerializeRow, Session, resolve};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     address: Option<String>,
    /// }
    ///
    /// async fn submit(session: &Session, hidden: &str) -> Result<(), Box<dyn std::error::Error>> {
    ///     let seen: Context = hidden.parse()?;
    ///     let cart = session.table("shop.carts").edits_only().key(("alice",));
    ///     let edit = |cart: &mut Cart| cart.address = Some("home".to_owned());
    ///     cart.change_since(&seen, resolve::newest(), edit).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn change_since<T: TypedRow, R>(
        &self,
        seen: &Context,
        resolver: impl Resolve<T>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<Versions<T>, TableError> {
        let editor = RowEditor::open::<T, K>(self).await?;
        Box::pin(editor.change(Some(seen), resolver, change)).await
    }
}
