//! The receiving side of a restore: a node of the target cluster merges the rows of a backup.
//!
//! ```text
//! begin   creates the missing tables and checks that the existing ones are compatible
//! merge   a piece ──> grouped by ring partition ──> merged by all replicas, durable on a quorum
//! ```
//!
//! Invariant: restored rows take the normal replication path, through `coord` and `replica::apply`,
//! with hints for replicas that miss them. The node keeps no state about a piece. A piece that is
//! sent again is merged again, and an acknowledged piece need not be resent. Merging one piece at a
//! time bounds memory use, and waiting for a quorum's fsync limits the rate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use repair::cells::{Kind, kind_of};
use repair::is_sound;
use ring::Token;
use schema::{
    ClusterMetadata, Conflict, Keyspace, MetadataChange, RowKey, SchemaMismatch, Snapshot, Table,
    TableEpoch, TableId,
};
use serde::Serialize;
use tokio::sync::Mutex;
use types::UserType;

use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::coord::{Coordinator, WriteError};
use crate::peer::RowList;
use crate::register::{Proposals, ProposeFailure};

/// The timeout of a schema change.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// The timeout for replicas to merge a group of rows.
const MERGE_MAX: Duration = Duration::from_secs(10);

/// The maximum number of rows per commit. Client writes queue behind them.
const TOGETHER: usize = 500;

/// The maximum number of concurrent commits for one piece.
const AT_ONCE: usize = 8;

/// The maximum length of a keyspace or table name.
const NAME_BYTES_MAX: usize = 48;

/// The dependencies of [`Restore`].
pub struct RestoreParts {
    /// The newest metadata.
    pub cluster: Arc<Cluster>,
    /// Proposes schema changes.
    pub proposals: Arc<Proposals>,
    /// Sends rows to their replicas.
    pub coordinator: Arc<Coordinator>,
    /// Used for deadlines and the age of a backup.
    pub clock: Arc<dyn Clock>,
    /// An older backup cannot be restored into the table that it was taken from.
    pub age_max: Duration,
}

/// Restores the rows of backups.
pub struct Restore {
    parts: RestoreParts,
    merging: Mutex<()>,
}

/// Which tables of a backup are restored, and under which names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Selection {
    /// Only this keyspace.
    pub keyspace: Option<String>,
    /// Only this table of that keyspace.
    pub table: Option<String>,
    /// The target, as `keyspace` or `keyspace.table`.
    pub into: Option<String>,
}

/// A table in the backup, and the target table for its rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RestoreTarget {
    /// The keyspace in the backup.
    pub keyspace: String,
    /// The table in the backup.
    pub name: String,
    /// The qualified name of the target table.
    pub into: String,
    /// The id of the target table.
    pub table: u32,
    /// The table epoch of the target table.
    pub epoch: u32,
    /// Whether the target is the table that was backed up, neither dropped nor truncated since.
    pub lives_on: bool,
}

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The backup has no such table.
    #[error("the backup has no {wanted}")]
    NotInBackup {
        /// A description of the requested tables.
        wanted: String,
    },
    /// The target name is invalid or reserved.
    #[error(
        "invalid keyspace or table name {name:?}: expected 1 to {NAME_BYTES_MAX} letters, digits \
         or underscores, outside the system keyspaces"
    )]
    Name {
        /// The name.
        name: String,
    },
    /// The existing table is incompatible with the backup.
    #[error(
        "table {into} is incompatible with the backup: {why}. Drop it, or restore into another \
         table with --into"
    )]
    SchemaMismatch {
        /// The existing table.
        into: String,
        /// The difference.
        why: SchemaMismatch,
    },
    /// An existing user-defined type is incompatible with the backup.
    #[error(
        "type {kind} has other fields than in the backup. Drop it, or restore into another \
         keyspace with --into"
    )]
    OtherType {
        /// The existing type.
        kind: String,
    },
    /// The backup is so old that rows deleted and purged since then would reappear.
    #[error(
        "this backup of table {into} is {days} days old, so rows deleted from the table since \
         then may reappear. TRUNCATE it first, or restore into another table with --into"
    )]
    TooOld {
        /// The table.
        into: String,
        /// The age of the backup.
        days: i64,
    },
    /// The schema could not be changed.
    #[error("cannot create {what}: {why}")]
    NotMade {
        /// The keyspace, the type or the table.
        what: String,
        /// The error from the metadata register.
        why: ProposeFailure,
    },
    /// The table was truncated or dropped.
    #[error("the table was truncated or dropped during the restore")]
    Ended,
    /// The piece is not a valid list of rows for the table.
    #[error("the request contains damaged rows: none of its rows were merged")]
    Damaged,
    /// Too few replicas merged the rows.
    #[error("{0}")]
    Write(#[from] WriteError),
}

impl RestoreError {
    /// Whether a retry of the same piece may succeed.
    pub fn is_temporary(&self) -> bool {
        use WriteError::{NotReady, Overloaded, Timeout, Unavailable};
        let Self::Write(error) = self else { return false };
        matches!(error, NotReady | Overloaded | Timeout { .. } | Unavailable { .. })
    }
}

impl Restore {
    /// Creates the restore service.
    pub fn new(parts: RestoreParts) -> Self {
        Self { parts, merging: Mutex::default() }
    }

    /// Ensures that the target tables of a restore exist. `stored` is the cluster metadata in the
    /// backup.
    ///
    /// # Errors
    /// [`RestoreError`]. If an existing table is incompatible, nothing has been created.
    pub async fn begin(
        &self,
        stored: &ClusterMetadata,
        taken_us: i64,
        selection: &Selection,
    ) -> Result<Vec<RestoreTarget>, RestoreError> {
        let wanted = selection.tables(stored)?;
        let now = self.snapshot()?;
        for (table, into) in &wanted {
            self.check(&now, stored, table, into, taken_us)?;
        }
        let lacks = |(_, into): &&(Table, Table)| now.table(&into.keyspace, &into.name).is_none();
        let lacking = wanted.iter().filter(lacks);
        let keyspaces: BTreeMap<_, _> =
            lacking.clone().map(|(table, into)| (&table.keyspace, &into.keyspace)).collect();
        let mut changes = Vec::new();
        for (name, into) in keyspaces {
            changes.extend(selection.keyspace_changes(
                &now,
                &stored.schema.keyspaces[name],
                into,
            )?);
        }
        changes.extend(lacking.map(|(_, into)| {
            let what = format!("table {}.{}", into.keyspace, into.name);
            (MetadataChange::RestoreTable { table: into.clone() }, what)
        }));
        for (change, what) in changes {
            self.propose(change, what).await?;
        }
        let now = self.snapshot()?;
        let restored = wanted.iter().map(|(table, into)| {
            let there = now.table(&into.keyspace, &into.name).ok_or(RestoreError::Ended)?;
            Ok(RestoreTarget {
                keyspace: table.keyspace.clone(),
                name: table.name.clone(),
                into: format!("{}.{}", into.keyspace, into.name),
                table: there.id.0,
                epoch: there.epoch,
                lives_on: lives_on(&now, stored, table, there),
            })
        });
        restored.collect()
    }

    fn snapshot(&self) -> Result<Arc<Snapshot>, RestoreError> {
        self.parts.cluster.snapshot().ok_or(RestoreError::Write(WriteError::NotReady))
    }

    /// Rejects an existing table that cannot accept the rows.
    fn check(
        &self,
        now: &Snapshot,
        stored: &ClusterMetadata,
        table: &Table,
        into: &Table,
        taken_us: i64,
    ) -> Result<(), RestoreError> {
        let Some(there) = now.table(&into.keyspace, &into.name) else { return Ok(()) };
        if lives_on(now, stored, table, there) {
            return self.refuse_old(there, taken_us);
        }
        // A table never reuses a column id, so it always accepts its own rows.
        let is_same = now.value.cluster_id == stored.cluster_id && there.id == table.id;
        let fits = if is_same { Ok(()) } else { there.accepts_rows_of(table) };
        let into = || format!("{}.{}", into.keyspace, into.name);
        fits.map_err(|why| RestoreError::SchemaMismatch { into: into(), why })
    }

    fn refuse_old(&self, there: &Table, taken_us: i64) -> Result<(), RestoreError> {
        let age_us = self.parts.clock.wall_us().saturating_sub(taken_us);
        if i128::from(age_us) <= self.parts.age_max.as_micros().cast_signed() {
            return Ok(());
        }
        let into = format!("{}.{}", there.keyspace, there.name);
        Err(RestoreError::TooOld { into, days: age_us / DAY_US })
    }

    async fn propose(&self, change: MetadataChange, what: String) -> Result<(), RestoreError> {
        let deadline = self.parts.clock.now() + CHANGE_MAX;
        let proposed = self.parts.proposals.propose_restored(change, deadline).await;
        proposed.map(drop).map_err(|why| RestoreError::NotMade { what, why })
    }

    /// Merges a piece on all replicas. Returns the number of rows once each is durable on a quorum.
    ///
    /// The piece is a [`RowList`] of keys without the table id and table epoch, and of stored
    /// values. `taken_us` is the time of the backup, and is set if the target is the table that was
    /// backed up.
    ///
    /// # Errors
    /// [`RestoreError`]. Some rows may have been merged anyway.
    pub async fn merge(
        &self,
        table_epoch: TableEpoch,
        taken_us: Option<i64>,
        piece: Bytes,
    ) -> Result<usize, RestoreError> {
        let _turn = self.merging.lock().await;
        let snapshot = self.snapshot()?;
        let table = snapshot.table_by_id(TableId(table_epoch.table));
        let table = table.filter(|table| table.epoch == table_epoch.epoch);
        let table = table.ok_or(RestoreError::Ended)?;
        taken_us.map_or(Ok(()), |taken_us| self.refuse_old(table, taken_us))?;
        let rows = read(table, piece).ok_or(RestoreError::Damaged)?;
        let count = rows.len();
        let groups = groups(&snapshot, rows).into_iter().map(async |(token, rows)| {
            let deadline = self.parts.clock.now() + MERGE_MAX;
            self.parts.coordinator.restore_rows(table, token, rows, deadline).await
        });
        let merged = stream::iter(groups).buffer_unordered(AT_ONCE);
        merged.try_for_each(async |_| Ok(())).await.map_err(|error| match error {
            WriteError::Outdated => RestoreError::Ended,
            error => RestoreError::Write(error),
        })?;
        Ok(count)
    }
}

const DAY_US: i64 = 24 * 3_600_000_000;

/// Whether `there` is the table that was backed up: same cluster, table id and table epoch.
fn lives_on(now: &Snapshot, stored: &ClusterMetadata, table: &Table, there: &Table) -> bool {
    now.value.cluster_id == stored.cluster_id && (there.id, there.epoch) == (table.id, table.epoch)
}

/// Decodes a piece and prefixes its keys for `table`. Returns `None` if any row is invalid.
fn read(table: &Table, piece: Bytes) -> Option<Vec<(RowKey, Bytes)>> {
    let [id, epoch] = [table.id.0, table.epoch].map(u32::to_be_bytes);
    let read = |(rest, row): (Bytes, Bytes)| {
        let key = RowKey::read([&id[..], &epoch, &rest].concat()).ok()?;
        let is_of_table = match kind_of(&row)? {
            Kind::Siblings => table.conflict == Conflict::Siblings,
            Kind::Row => table.conflict == Conflict::Lww,
            Kind::Ranges => table.conflict == Conflict::Lww && key.clustering().is_empty(),
            Kind::Poisoned => false,
        };
        // A row stored under the wrong token would never be read or repaired.
        let is_placed = Token::of_key(&key.partition_key()) == key.token();
        (is_of_table && is_placed && is_sound(&row)).then_some((key, row))
    };
    RowList::read(piece)?.into_iter().map(read).collect()
}

/// Keys and rows from one ring partition that are merged in one commit.
type Group = (Token, Vec<(Bytes, Bytes)>);

fn groups(snapshot: &Snapshot, rows: Vec<(RowKey, Bytes)>) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    for (key, row) in rows {
        let (token, row) = (key.token(), (key.as_bytes().clone(), row));
        let partition = snapshot.ring.partition_of(token);
        match groups.last_mut() {
            Some((first, group))
                if group.len() < TOGETHER && snapshot.ring.partition_of(*first) == partition =>
            {
                group.push(row);
            }
            _ => groups.push((token, vec![row])),
        }
    }
    groups
}

impl Selection {
    /// Returns each selected table twice: as it is in the backup, and with its target name.
    fn tables(&self, stored: &ClusterMetadata) -> Result<Vec<(Table, Table)>, RestoreError> {
        let is_meant = |table: &&Table| {
            self.keyspace.as_ref().is_none_or(|wanted| *wanted == table.keyspace)
                && self.table.as_ref().is_none_or(|wanted| *wanted == table.name)
        };
        let tables = stored.schema.keyspaces.values().flat_map(|it| it.tables.values());
        let meant: Vec<_> = tables.filter(is_meant).cloned().collect();
        if meant.is_empty() {
            let wanted = match (&self.keyspace, &self.table) {
                (Some(keyspace), Some(table)) => format!("table {keyspace}.{table}"),
                (Some(keyspace), None) => format!("tables in keyspace {keyspace}"),
                _ => "tables".to_owned(),
            };
            return Err(RestoreError::NotInBackup { wanted });
        }
        meant.into_iter().map(|table| Ok((table.clone(), self.renamed(table)?))).collect()
    }

    /// Returns the schema changes that keyspace `into` needs for the tables of `stored`, each with
    /// a description. The keyspace comes first, then its types, innermost first. If a single table
    /// is selected, only the types that it uses are created.
    fn keyspace_changes(
        &self,
        now: &Snapshot,
        stored: &Keyspace,
        into: &str,
    ) -> Result<Vec<(MetadataChange, String)>, RestoreError> {
        let there = now.value.schema.keyspaces.get(into);
        let mut changes = Vec::new();
        if there.is_none() {
            let (name, tables, types) = (into.to_owned(), BTreeMap::new(), BTreeMap::new());
            let keyspace = Keyspace { name, tables, types, ..stored.clone() };
            let change = MetadataChange::CreateKeyspace { keyspace, if_not_exists: true };
            changes.push((change, format!("keyspace {into}")));
        }
        let table = self.table.as_ref().and_then(|name| stored.tables.get(name));
        let is_meant = |user: &&UserType| {
            table.is_none_or(|table| table.columns.iter().any(|column| column.ty.has(user)))
        };
        let mut types: Vec<_> = stored.types.values().filter(is_meant).collect();
        types.sort_by_cached_key(|user| stored.types.values().filter(|it| user.uses(it)).count());
        for user in types {
            let kind = format!("{into}.{}", user.name);
            match there.and_then(|there| there.types.get(&user.name)) {
                Some(own) if own.takes_values_of(user) => {}
                Some(_) => return Err(RestoreError::OtherType { kind }),
                None => {
                    let user = UserType { keyspace: into.to_owned(), ..user.clone() };
                    let change = MetadataChange::CreateType { user, if_not_exists: true };
                    changes.push((change, format!("type {kind}")));
                }
            }
        }
        Ok(changes)
    }

    fn renamed(&self, table: Table) -> Result<Table, RestoreError> {
        let into = self.into.as_ref().map_or(table.keyspace.as_str(), String::as_str);
        let (keyspace, name) = match into.split_once('.') {
            Some((keyspace, name)) if self.table.is_some() => (keyspace, name),
            _ => (into, table.name.as_str()),
        };
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let is_name =
            |name: &&str| (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_word);
        let is_own = keyspace == "system" || keyspace.starts_with("system_");
        if is_own || ![keyspace, name].iter().all(is_name) {
            return Err(RestoreError::Name { name: format!("{keyspace}.{name}") });
        }
        let (keyspace, name) = (keyspace.to_owned(), name.to_owned());
        Ok(Table { keyspace, name, ..table })
    }
}

#[cfg(test)]
mod tests {
    use repair::cells::{Ranges, Row};
    use ring::Strategy;
    use ring::register::ChangeId;
    use schema::testing::{create_table, founded, keyspace};

    use super::*;

    /// A cluster with the table `app.t`.
    fn stored() -> ClusterMetadata {
        let keyspace = keyspace("app", Strategy::Simple { replication_factor: 1 });
        let made = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
        let value = made.apply(&founded(1), ChangeId(1)).unwrap();
        create_table(false).apply(&value, ChangeId(2)).unwrap()
    }

    fn renamed(words: [Option<&str>; 3]) -> Result<Vec<String>, String> {
        let [keyspace, table, into] = words.map(|word| word.map(str::to_owned));
        let tables = Selection { keyspace, table, into }.tables(&stored());
        let name = |(_, into): &(Table, Table)| format!("{}.{}", into.keyspace, into.name);
        tables.map(|tables| tables.iter().map(name).collect()).map_err(|error| error.to_string())
    }

    #[test]
    fn tables_are_selected_and_optionally_renamed() {
        for (words, wanted) in [
            ([None; 3], "app.t"),
            ([Some("app"), None, Some("copy")], "copy.t"),
            ([Some("app"), Some("t"), Some("copy")], "copy.t"),
            ([Some("app"), Some("t"), Some("app.u")], "app.u"),
        ] {
            assert_eq!(renamed(words).unwrap(), [wanted], "{words:?}");
        }
        for (words, why) in [
            ([Some("app"), Some("u"), None], "the backup has no table app.u"),
            ([Some("nosuch"), None, None], "the backup has no tables in keyspace nosuch"),
            ([None, None, Some("system")], "invalid keyspace or table name"),
            ([Some("app"), None, Some("a.b")], "invalid keyspace or table name"),
            ([Some("app"), Some("t"), Some("app.a b")], "invalid keyspace or table name"),
        ] {
            let refused = renamed(words).unwrap_err();
            assert!(refused.contains(why), "{words:?}: {refused}");
        }
    }

    /// A piece with one row, whose key lacks the table id and table epoch.
    fn piece(token: Token, key: &[u8], clustering: &[u8], row: &[u8]) -> Bytes {
        let key = RowKey::new(TableEpoch { table: 9, epoch: 9 }, token, key, clustering);
        let mut list = RowList::default();
        list.push(&key.as_bytes()[8..], row);
        list.into_body()
    }

    #[test]
    fn only_valid_rows_with_the_right_token_are_accepted() {
        let siblings = stored().schema.keyspaces["app"].tables["t"].clone();
        let lww = Table { conflict: Conflict::Lww, ..siblings.clone() };
        let (row, ranges) = (Row::default().encode(), Ranges::default().encode());
        let token = Token::of_key(b"k");
        let taken = read(&lww, piece(token, b"k", b"", &row)).unwrap();
        let own = TableEpoch { table: lww.id.0, epoch: lww.epoch };
        assert_eq!(taken[0].0, RowKey::new(own, token, b"k", b""));
        assert!(read(&lww, piece(token, b"k", b"", &ranges)).is_some());
        assert_eq!(read(&lww, piece(token, b"k", b"c", &ranges)), None);
        assert_eq!(read(&siblings, piece(token, b"k", b"", &row)), None, "wrong kind of table");
        assert_eq!(read(&lww, piece(Token::new(1), b"k", b"", &row)), None, "wrong token");
        assert_eq!(read(&lww, piece(token, b"k", b"", &row[1..])), None, "damaged");
    }
}
