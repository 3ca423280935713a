//! The permissions that a statement needs.
//!
//! They follow from the statement alone, so they are collected when it is prepared. Prepared
//! statements are shared between roles, so they are checked at every execution, including every
//! later page.
//!
//! Invariant: no plan is built before the check has passed.

use std::collections::BTreeSet;

use schema::Table;
use schema::access::{AccessError, Permission, Resource, Rights};

use super::using::Verb;
use super::write::WriteTarget;

/// Permissions that must all be held.
#[derive(Debug, Clone, Default)]
pub(super) struct Needs {
    /// Whether an anonymous client is refused, although it has all permissions on data.
    needs_role: bool,
    permissions: Vec<(Permission, Resource)>,
}

impl Needs {
    /// The needs of a statement about roles. Its plan applies the rules that depend on the role.
    pub(super) fn of_role() -> Self {
        Self { needs_role: true, ..Self::default() }
    }

    pub(super) fn of(permissions: impl IntoIterator<Item = (Permission, Resource)>) -> Self {
        Self { needs_role: false, permissions: permissions.into_iter().collect() }
    }

    /// A materialized view has the permissions of its base table.
    pub(super) fn of_read(table: &Table) -> Self {
        let table = table.base();
        Self::of([(Permission::Select, Resource::table(&table.keyspace, &table.name))])
    }

    /// The needs of a SELECT from a system table.
    ///
    /// Every role may read what drivers need: the topology and the schema. The rows of traces, size
    /// estimates, statement statistics and hot keys are filtered by role instead (`NodeQuery`).
    /// `system_views.replicas` needs SELECT on the table that it shows (`RowLookup`).
    pub(super) fn of_system_read(keyspace: &str, table: &str) -> Self {
        let select = || Self::of([(Permission::Select, Resource::table(keyspace, table))]);
        match (keyspace, table) {
            ("system" | "system_schema" | "system_virtual_schema" | "system_traces", _)
            | (
                "system_views",
                "replicas"
                | "tables"
                | "statement_stats"
                | "cluster_statement_stats"
                | "hot_keys"
                | "cluster_hot_keys",
            ) => Self::default(),
            ("system_auth", _) => Self { needs_role: true, ..select() },
            _ => select(),
        }
    }

    /// The needs of one write, or of all writes of a batch. RETURNING and IF reveal the row, so
    /// they need SELECT too. A CHECK needs nothing else.
    pub(super) fn of_writes<'a>(targets: impl IntoIterator<Item = &'a WriteTarget>) -> Self {
        let mut distinct = BTreeSet::new();
        for target in targets {
            let table = (&target.table.keyspace, &target.table.name);
            distinct.insert((table, target.verb == Verb::Check));
            distinct.insert((table, target.returns() || target.is_conditional()));
        }
        Self::of(distinct.into_iter().map(|((keyspace, table), reads)| {
            let permission = if reads { Permission::Select } else { Permission::Modify };
            (permission, Resource::table(keyspace, table))
        }))
    }

    /// Checks the permissions. It takes a few map lookups, and allocates only to report a refusal.
    #[inline]
    pub(super) fn check(&self, rights: &Rights) -> Result<(), AccessError> {
        if self.needs_role {
            rights.require_role()?;
        }
        self.permissions.iter().try_for_each(|(permission, on)| rights.require(*permission, on))
    }
}
