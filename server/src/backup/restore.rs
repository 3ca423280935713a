//! Rows of a backup, taken in by a node of the cluster that they are restored to.
//!
//! ```text
//! begin   which tables: made where they lack, compared where they are
//! merge   a piece of rows ──> grouped by partition ──> merged by all replicas, on disk at a quorum of each
//! ```
//!
//! Law: rows enter as any replica's do, by way of `coord` and `replica::apply`, with hints for replicas that
//! miss them. Nothing of a piece is remembered here: who sends it again has it merged once more, and who has
//! heard that it is done need not. One piece at a time bounds the memory, and a quorum's fsync the pace.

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

/// How long a change of the schema may take.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// How long replicas have to merge rows.
const MERGE_MAX: Duration = Duration::from_secs(10);

/// This many rows are merged in one commit at most: writes of clients wait behind them.
const TOGETHER: usize = 500;

/// This many commits of one piece are under way at most.
const AT_ONCE: usize = 8;

/// The longest name of a keyspace or table.
const NAME_BYTES_MAX: usize = 48;

/// The parts of a node that take rows in.
pub struct RestoreParts {
    /// The newest metadata.
    pub cluster: Arc<Cluster>,
    /// Changes of the schema.
    pub proposals: Arc<Proposals>,
    /// The way to all replicas.
    pub coordinator: Arc<Coordinator>,
    /// How old a backup is.
    pub clock: Arc<dyn Clock>,
    /// Rows that were read longer ago do not go back into their own table.
    pub age_max: Duration,
}

/// Takes in rows of backups.
pub struct Restore {
    parts: RestoreParts,
    merging: Mutex<()>,
}

/// Which tables of a backup are restored, and under which names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Selection {
    /// Only this keyspace.
    pub keyspace: Option<String>,
    /// Only this table of it.
    pub table: Option<String>,
    /// The keyspace that takes its place, and the table.
    pub into: Option<String>,
}

/// A table of the backup, and the one that takes its rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Restored {
    /// The keyspace in the backup.
    pub keyspace: String,
    /// The table in the backup.
    pub name: String,
    /// What it is called here, with its keyspace.
    pub into: String,
    /// Its number here.
    pub table: u32,
    /// Its epoch here.
    pub epoch: u32,
    /// Whether it is the very table that the rows were copied from, which has lived on.
    pub lives_on: bool,
}

/// Why rows are not taken in.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The backup has no such table.
    #[error("the backup has no {wanted}")]
    NotInBackup {
        /// What was asked for.
        wanted: String,
    },
    /// No keyspace or table can be called so.
    #[error("{name:?} is no name for a keyspace or a table")]
    Name {
        /// The name.
        name: String,
    },
    /// The table that is there cannot take the rows.
    #[error(
        "table {into} cannot take the rows of the backup: {why}. Drop it, or restore into another \
         table with --into"
    )]
    SchemaMismatch {
        /// The table that is there.
        into: String,
        /// Why.
        why: SchemaMismatch,
    },
    /// The user-defined type that is there cannot take the values.
    #[error(
        "type {kind} has other fields than that of the backup. Drop it, or restore into another \
         keyspace with --into"
    )]
    OtherType {
        /// The type that is there.
        kind: String,
    },
    /// What was deleted and purged since would come back.
    #[error(
        "table {into} has lived on since this backup was taken, {days} days ago: rows that were \
         deleted since may come back. TRUNCATE it first, or restore into another table with --into"
    )]
    TooOld {
        /// The table.
        into: String,
        /// The age of the backup.
        days: i64,
    },
    /// The schema could not be changed.
    #[error("cannot make {what}: {why}")]
    NotMade {
        /// The keyspace, the type or the table.
        what: String,
        /// What the register says.
        why: ProposeFailure,
    },
    /// The table was truncated or dropped.
    #[error("the table was truncated or dropped meanwhile")]
    Ended,
    /// What was sent is no list of rows of the table.
    #[error("damaged rows were sent: nothing of them was merged")]
    Damaged,
    /// The replicas did not all merge the rows.
    #[error("{0}")]
    Write(#[from] WriteError),
}

impl RestoreError {
    /// Whether the same piece may be taken in a moment later.
    pub fn is_temporary(&self) -> bool {
        use WriteError::{NotReady, Overloaded, Timeout, Unavailable};
        let Self::Write(error) = self else { return false };
        matches!(error, NotReady | Overloaded | Timeout { .. } | Unavailable { .. })
    }
}

impl Restore {
    /// Has taken nothing in yet.
    pub fn new(parts: RestoreParts) -> Self {
        Self { parts, merging: Mutex::default() }
    }

    /// Sees to it that there are tables for the rows of a backup: `stored` is what its cluster had agreed on
    /// when it was taken.
    ///
    /// # Errors
    /// [`RestoreError`]: where a table does not fit, nothing was made.
    pub async fn begin(
        &self,
        stored: &ClusterMetadata,
        taken_us: i64,
        selection: &Selection,
    ) -> Result<Vec<Restored>, RestoreError> {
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
            Ok(Restored {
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

    /// Refuses a table that is there and cannot take the rows.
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
        // Of the same table no number of a column is ever given to another one.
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
        let proposed = self.parts.proposals.propose(change, deadline).await;
        proposed.map(drop).map_err(|why| RestoreError::NotMade { what, why })
    }

    /// Has all replicas merge a piece: a [`RowList`] of what stands in keys behind the table's epoch, and of
    /// rows as they are stored. `taken_us`: when the backup was taken, if the table is the very one that the
    /// rows were copied from. Answers how many there are, when a quorum of the replicas of each has it on disk.
    ///
    /// # Errors
    /// [`RestoreError`]: some may be merged all the same.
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

/// Whether a table that is there is in the very life in which the rows of `stored` were copied.
fn lives_on(now: &Snapshot, stored: &ClusterMetadata, table: &Table, there: &Table) -> bool {
    now.value.cluster_id == stored.cluster_id && (there.id, there.epoch) == (table.id, table.epoch)
}

/// Rows of a table, under the keys that they have in it; none where something is no such row.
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
        // A row in the place of another token would never be found, nor repaired.
        let is_placed = Token::of_key(&key.partition_key()) == key.token();
        (is_of_table && is_placed && is_sound(&row)).then_some((key, row))
    };
    RowList::read(piece)?.into_iter().map(read).collect()
}

/// Keys and rows that are merged together: of one partition of the ring.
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
    /// The tables that are meant, each as it is stored and as it is to be called.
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
                (Some(keyspace), None) => format!("tables in a keyspace {keyspace}"),
                _ => "tables".to_owned(),
            };
            return Err(RestoreError::NotInBackup { wanted });
        }
        meant.into_iter().map(|table| Ok((table.clone(), self.renamed(table)?))).collect()
    }

    /// What has to be made before tables of `stored` can be in the keyspace `into`, each with its name: the
    /// keyspace, and its types, inner ones first. One table brings only the types that it uses.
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
    fn tables_are_taken_under_their_own_names_or_others() {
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
            ([Some("nosuch"), None, None], "the backup has no tables in a keyspace nosuch"),
            ([None, None, Some("system")], "is no name"),
            ([Some("app"), None, Some("a.b")], "is no name"),
            ([Some("app"), Some("t"), Some("app.a b")], "is no name"),
        ] {
            let refused = renamed(words).unwrap_err();
            assert!(refused.contains(why), "{words:?}: {refused}");
        }
    }

    /// What is sent of a row: its key behind the table's epoch.
    fn piece(token: Token, key: &[u8], clustering: &[u8], row: &[u8]) -> Bytes {
        let key = RowKey::new(TableEpoch { table: 9, epoch: 9 }, token, key, clustering);
        let mut list = RowList::default();
        list.push(&key.as_bytes()[8..], row);
        list.into_body()
    }

    #[test]
    fn only_rows_that_belong_where_they_lie_are_taken_in() {
        let siblings = stored().schema.keyspaces["app"].tables["t"].clone();
        let lww = Table { conflict: Conflict::Lww, ..siblings.clone() };
        let (row, ranges) = (Row::default().encode(), Ranges::default().encode());
        let token = Token::of_key(b"k");
        let taken = read(&lww, piece(token, b"k", b"", &row)).unwrap();
        let own = TableEpoch { table: lww.id.0, epoch: lww.epoch };
        assert_eq!(taken[0].0, RowKey::new(own, token, b"k", b""));
        assert!(read(&lww, piece(token, b"k", b"", &ranges)).is_some());
        assert_eq!(read(&lww, piece(token, b"k", b"c", &ranges)), None);
        assert_eq!(
            read(&siblings, piece(token, b"k", b"", &row)),
            None,
            "of another kind of table"
        );
        assert_eq!(read(&lww, piece(Token::new(1), b"k", b"", &row)), None, "of another token");
        assert_eq!(read(&lww, piece(token, b"k", b"", &row[1..])), None, "damaged");
    }
}
