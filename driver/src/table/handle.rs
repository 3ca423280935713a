//! The public handles to tables and rows.

use scylla::serialize::row::SerializeRow;
use types::Consistency;

use super::edits::RowEditor;
use super::options::WriteOptions;
use super::place::RowAccess;
use super::rules::Rules;
use super::{RangeRef, TableError, TypedRow};
use crate::causal::Memory;
use crate::{Context, Session, Versions};

/// A handle to a table; see [`Session::table`](crate::Session::table) and
/// [`CausalSession::table`](crate::CausalSession::table). No request is sent until a row is
/// accessed.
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
    pub(super) rules: Rules,
    pub(super) memory: Option<&'s Memory>,
}

impl<'s> TableRef<'s> {
    pub(crate) fn new(session: &'s Session, name: String, memory: Option<&'s Memory>) -> Self {
        Self {
            session,
            name,
            level: None,
            options: WriteOptions::default(),
            rules: Rules::default(),
            memory,
        }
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

/// One row, by its primary key.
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
/// use starling_driver::{Session, TableError};
///
/// async fn example(session: &Session) -> Result<(), TableError> {
///     let alice = session.table("shop.carts").key(("alice",));
///     let removal = alice.delete_all().await?;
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
    /// Reads all versions of the row. A merge table has one, unless the handle has
    /// [rules](TableRef::rules). Transient errors are retried for up to 30 seconds.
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
        Box::pin(RowEditor::open::<T, K>(self).await?.read()).await
    }

    /// Reads the row, and [merges](TableRef::merge) its versions. Returns `None` if it is missing.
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
    ///     if let Some(it) = session.table("shop.profiles").key((7,)).get::<Profile>().await? {
    ///         println!("{}", it.name);
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn get<T: TypedRow>(&self) -> Result<Option<T>, TableError> {
        self.table.merge(self.read().await?).await
    }

    /// Writes a value that replaces the versions covered by `seen`. Returns the row's versions on
    /// the replica that stamped the write: one, or more if there were concurrent writes.
    ///
    /// With [`Context::nothing`] the write replaces nothing in a siblings table. In a merge table
    /// it replaces all earlier values of its columns. A causal session accepts only its latest
    /// context for the row ([`TableError::Outdated`]). A last-write-wins table takes only the empty
    /// context. Its row is read first, so that the write gets a later timestamp than its values.
    ///
    /// All columns of the type are written, with the handle's TTL or else the table's default. Use
    /// [`RowRef::change`] to edit a part of a row.
    ///
    /// A table with `conditional_only` takes only the empty context, and the write then replaces
    /// the current values.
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
        Box::pin(RowEditor::open::<T, K>(self).await?.write(value, seen)).await
    }

    /// Deletes the versions covered by `seen`. The empty context, which a sloppy read can return,
    /// is refused. The exception is a last-write-wins table, which has no other. A table with
    /// `conditional_only` refuses every other context: use [`RowRef::delete_all`] there.
    ///
    /// ```no_run
    /// use starling_driver::{Context, Session};
    ///
    /// async fn submit(session: &Session, hidden: &str) -> Result<(), Box<dyn std::error::Error>> {
    ///     let seen: Context = hidden.parse()?;
    ///     session.table("shop.carts").key(("alice",)).delete(&seen).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn delete(&self, seen: &Context) -> Result<Removal, TableError> {
        let editor = RowEditor::new::<()>(RowAccess::untyped(self).await?).await?;
        Box::pin(editor.delete(Some(seen))).await
    }

    /// Deletes all versions that a read at the same consistency level finds. A causal session that
    /// has seen the row must use [`RowRef::delete`] instead ([`TableError::Outdated`]).
    ///
    /// ```no_run
    /// use starling_driver::{Session, TableError};
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let removal = session.table("shop.carts").key(("alice",)).delete_all().await?;
    ///     assert_eq!(removal.left, 0, "no concurrent write");
    ///     Ok(())
    /// }
    /// ```
    pub async fn delete_all(&self) -> Result<Removal, TableError> {
        let editor = RowEditor::new::<()>(RowAccess::untyped(self).await?).await?;
        Box::pin(editor.delete(None)).await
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
    ///     let hits = home.get::<Hits>().await?.map_or(0, |hits| hits.n);
    ///     println!("{hits} hits");
    ///     Ok(())
    /// }
    /// ```
    pub async fn increment(&self, counter: &str, amount: i64) -> Result<(), TableError> {
        RowAccess::untyped(self).await?.increment(counter, amount).await
    }

    /// Reads the row, merges its versions with the handle's [rules](TableRef::rules), applies
    /// `change` once, and writes only the edited columns, elements, fields and list appends.
    ///
    /// - A missing row starts as nulls. Every field must accept null, because an edit can outlive a
    ///   concurrent delete.
    /// - The edit expires with its row, unless the handle has a [TTL](TableRef::ttl).
    /// - In a siblings table, it also writes the columns in which the versions differ. It fails if
    ///   the type lacks one of them, or if it edits only static columns with siblings.
    /// - After a read that was [sloppy](TableRef::sloppy) or needed stand-ins, it fails unless it
    ///   only adds to sets or appends to lists.
    /// - In a table with `conditional_only`, it writes only if the values that it has read are
    ///   unchanged. Otherwise it fails with [`TableError::Contended`]. [`Session::transact`] calls
    ///   its function again instead.
    ///
    /// # Errors
    /// Transient errors are retried, and a write of unknown outcome is repeated where that is safe.
    /// After [`TableError::may_have_applied`], another call can apply the change twice.
    ///
    /// ```no_run
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError, resolve};
    ///
    /// // CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>, address text)
    /// //     WITH conflict = 'merge' AND sloppy_quorum = true
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     items: resolve::CausalSet<String>,
    ///     address: Option<String>,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let cart = session.table("shop.carts").key(("alice",));
    ///     cart.change(|cart: &mut Cart| cart.items.insert("tea".to_owned())).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn change<T: TypedRow, R>(
        &self,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<Versions<T>, TableError> {
        Box::pin(RowEditor::open::<T, K>(self).await?.change(None, change)).await
    }

    /// Like [`RowRef::change`], but replaces only the values that an earlier read has returned with
    /// the context `seen`. Later values remain as concurrent ones.
    ///
    /// `change` gets the current row, so a web form must assign only what its user has changed.
    ///
    /// ```no_run
    /// use starling_driver::{Context, DeserializeRow, SerializeRow, Session};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     address: Option<String>,
    /// }
    ///
    /// async fn submit(session: &Session, hidden: &str) -> Result<(), Box<dyn std::error::Error>> {
    ///     let seen: Context = hidden.parse()?;
    ///     let cart = session.table("shop.carts").key(("alice",));
    ///     let edit = |cart: &mut Cart| cart.address = Some("home".to_owned());
    ///     cart.change_since(&seen, edit).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn change_since<T: TypedRow, R>(
        &self,
        seen: &Context,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<Versions<T>, TableError> {
        let editor = RowEditor::open::<T, K>(self).await?;
        Box::pin(editor.change(Some(seen), change)).await
    }
}
