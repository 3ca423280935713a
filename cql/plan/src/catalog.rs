//! Resolves the keyspace and table names of a statement.
//!
//! System keyspaces are looked up first, so a user keyspace cannot shadow them.

use std::sync::Arc;

use schema::{Snapshot, Table};
use sql::{Name, Qualified};

use super::error::{PlanError, ViewError};
use super::system::{self, SystemTable};

/// A table that a statement may read.
#[derive(Debug, Clone)]
pub(super) enum Source {
    /// A replicated user table, or a materialized view of one.
    Stored(Arc<Table>),
    /// A system table, which this node serves locally.
    System(&'static SystemTable),
}

/// The session state under which a statement is prepared.
#[derive(Debug, Clone, Copy)]
pub(super) struct PrepareContext<'a> {
    /// The session's current keyspace.
    pub(super) keyspace: Option<&'a str>,
    /// The cluster metadata.
    pub(super) snapshot: &'a Snapshot,
}

impl<'a> PrepareContext<'a> {
    /// Returns the table's explicit keyspace, or else the session's.
    pub(super) fn keyspace_of<'n>(&self, table: &'n Qualified) -> Result<&'n str, PlanError>
    where
        'a: 'n,
    {
        let named = table.keyspace.as_ref().map(|name| name.text.as_str());
        named.or(self.keyspace).ok_or(PlanError::NoKeyspace)
    }

    /// Resolves the keyspace of a USE statement.
    pub(super) fn existing_keyspace(&self, name: &Name) -> Result<String, PlanError> {
        let keyspace = name.text.clone();
        let is_there =
            system::is_system(&keyspace) || self.snapshot.keyspaces.contains_key(&keyspace);
        if is_there { Ok(keyspace) } else { Err(PlanError::NoSuchKeyspace { keyspace }) }
    }

    /// Resolves a table for reading.
    pub(super) fn source(&self, table: &Qualified) -> Result<Source, PlanError> {
        let keyspace = self.keyspace_of(table)?;
        let name = table.name.text.as_str();
        let unknown = || PlanError::UnknownTable { table: name.to_owned() };
        if system::is_system(keyspace) {
            let table = system::table(self.snapshot, keyspace, name);
            return table.map(Source::System).ok_or_else(unknown);
        }
        let Some(entry) = self.snapshot.keyspaces.get(keyspace) else {
            return Err(PlanError::UnknownKeyspace { keyspace: keyspace.to_owned() });
        };
        let table = entry.tables.get(name).or_else(|| entry.views.get(name));
        table.cloned().map(Source::Stored).ok_or_else(unknown)
    }

    /// Resolves a table for writing.
    pub(super) fn stored(&self, table: &Qualified) -> Result<Arc<Table>, PlanError> {
        refuse_system(self.keyspace_of(table)?)?;
        match self.source(table)? {
            Source::Stored(table) if table.view_of.is_some() => Err(ViewError::Modified.into()),
            Source::Stored(table) => Ok(table),
            Source::System(table) => {
                Err(PlanError::SystemKeyspace { keyspace: table.keyspace.to_owned() })
            }
        }
    }
}

/// Rejects changes to a system keyspace.
pub(super) fn refuse_system(keyspace: &str) -> Result<(), PlanError> {
    if system::is_system(keyspace) {
        return Err(PlanError::SystemKeyspace { keyspace: keyspace.to_owned() });
    }
    Ok(())
}
