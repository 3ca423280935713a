//! The merge rules of a table handle.
//!
//! Invariant: no sibling's value is dropped unless a rule or a resolver has decided so.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::edits::Layout;
use super::place::statements_of;
use super::shape::{Shape, short_name};
use super::{TableError, TableRef, TypedRow};
use crate::resolve::Columns;
use crate::{ConflictMode, Resolve};

/// The rules of a handle, if it has any. They are a [`Merger`] of some row type.
#[derive(Debug, Clone, Default)]
pub(super) struct Rules(Option<Arc<dyn Any + Send + Sync>>);

enum Merger<T> {
    Columns(Columns<T>),
    Whole(Box<dyn Resolve<T> + Send + Sync>),
}

impl TableRef<'_> {
    /// Sets the rules by which [`get`](crate::RowRef::get), [`change`](crate::RowRef::change) and
    /// [`TableRef::merge`] merge the versions of a row.
    ///
    /// In a siblings table, versions that differ in a column without a rule give
    /// [`TableError::Conflict`]. A merge table needs no rules. With them, reads return its hidden
    /// values as further versions, and a column without a rule keeps its shown value.
    ///
    /// ```no_run
    /// use std::collections::BTreeSet;
    ///
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError, resolve};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Photo {
    ///     #[scylla(default_when_null)]
    ///     tags: BTreeSet<String>,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let tags = resolve::union_of(|photo: &mut Photo| &mut photo.tags);
    ///     let photos = session.table("album.photos").rules(tags);
    ///     photos.key((7,)).change(|photo: &mut Photo| photo.tags.insert("sea".into())).await?;
    ///     Ok(())
    /// }
    /// ```
    #[must_use]
    pub fn rules<T: TypedRow>(self, rules: Columns<T>) -> Self {
        Self { rules: Rules(Some(Arc::new(Merger::Columns(rules)))), ..self }
    }

    /// Merges whole versions with a resolver, instead of [`TableRef::rules`] for columns. The
    /// resolver decides about every column, so what it drops is lost.
    #[must_use]
    pub fn resolver<T: TypedRow>(self, resolver: impl Resolve<T> + Send + Sync + 'static) -> Self {
        Self { rules: Rules(Some(Arc::new(Merger::<T>::Whole(Box::new(resolver))))), ..self }
    }

    /// Merges the versions of one row, newest first, with the handle's rules. They can come from a
    /// read, a range or the change stream. Returns `None` if there is no version.
    ///
    /// ```no_run
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
    ///
    /// #[derive(Debug, DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Cart {
    ///     address: Option<String>,
    /// }
    ///
    /// async fn check_out(session: &Session) -> Result<(), TableError> {
    ///     let carts = session.table("shop.carts");
    ///     let versions = carts.key(("alice",)).read::<Cart>().await?;
    ///     let seen = versions.context().clone();
    ///     println!("{:?}", carts.merge(versions).await?);
    ///     carts.key(("alice",)).delete(&seen).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn merge<T: TypedRow>(
        &self,
        versions: impl IntoIterator<Item = T>,
    ) -> Result<Option<T>, TableError> {
        let versions = versions.into_iter().collect();
        let statements = statements_of::<T>(self, Shape::of::<T>).await?;
        let layout = Box::pin(Layout::of::<T>(self.session, &statements)).await?;
        self.rules.merge(&statements.table, &layout, versions)
    }
}

impl Rules {
    pub(super) fn are_for<T: TypedRow>(&self) -> bool {
        self.of::<T>().is_some()
    }

    /// Whether each of `count` columns is merged, instead of taken from one version.
    pub(super) fn merge_columns<T: TypedRow>(&self, count: usize) -> bool {
        match self.of::<T>() {
            Some(Merger::Columns(columns)) => columns.count() >= count,
            Some(Merger::Whole(resolver)) => resolver.merges_columns(count),
            None => count == 0,
        }
    }

    pub(super) fn merge<T: TypedRow>(
        &self,
        table: &str,
        layout: &Layout,
        mut versions: Vec<T>,
    ) -> Result<Option<T>, TableError> {
        let unfit =
            |why| TableError::Type { table: table.into(), type_name: short_name::<T>(), why };
        if self.0.is_some() && !self.are_for::<T>() {
            return Err(unfit("the handle's rules are for another type".to_owned()));
        }
        if versions.len() < 2 {
            return Ok(versions.pop());
        }
        let mut merged = versions.remove(0);
        let no_rules = crate::resolve::columns();
        let columns = match self.of::<T>() {
            Some(Merger::Whole(resolver)) => return Ok(Some(resolver.resolve(merged, versions))),
            Some(Merger::Columns(columns)) => columns,
            None => &no_rules,
        };
        let mut differing = BTreeSet::new();
        for mut other in versions {
            columns.merge(&mut merged, &mut other);
            // The shown value of a merge table is that table's own result.
            if layout.mode == ConflictMode::Merge {
                continue;
            }
            // The rules have left defaults in `other`. Each side is encoded with those defaults,
            // so only what no rule covers can differ.
            let theirs = layout.encode(&other).map_err(unfit)?;
            let mine = columns.with_swapped(&mut merged, &mut other, |value| layout.encode(value));
            let mine = mine.map_err(unfit)?;
            let pairs = layout.column_names().zip(mine.iter().zip(&theirs));
            differing.extend(pairs.filter(|(_, (a, b))| a != b).map(|(name, _)| name.to_owned()));
        }
        if differing.is_empty() {
            return Ok(Some(merged));
        }
        Err(TableError::Conflict { table: table.into(), columns: differing.into_iter().collect() })
    }

    fn of<T: TypedRow>(&self) -> Option<&Merger<T>> {
        self.0.as_deref()?.downcast_ref()
    }
}
