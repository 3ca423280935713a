//! The receiving side of a restore: a node of the target cluster merges the rows of a backup.
//!
//! ```text
//! begin   creates the missing tables and checks that the existing ones are compatible
//! merge   a page ──> grouped by replicas ──> a sorted file on each of them
//!                     small, or a replica is down ──> merged by all replicas, durable on a quorum
//! ```
//!
//! Invariant: restored rows reach all their replicas, or take the normal replication path, with hints
//! for the replicas that miss them. The node keeps no state about a page. A page that is
//! sent again is merged again, and an acknowledged page need not be resent. Merging one page at a
//! time bounds memory use, and waiting for a quorum's fsync limits the rate.

use std::sync::Arc;
use std::time::Duration;

use api::{MAY_REAPPEAR, RestoreTarget};
use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use repair::cells::{Kind, kind_of};
use repair::is_sound;
use ring::{Strategy, Token};
use schema::access::{ADMIN, AccessError};
use schema::{
    ClusterMetadata, Column, Conflict, MetadataChange, RowKey, SchemaMismatch, Snapshot, Table,
    TableEpoch, TableId,
};
use tokio::sync::Mutex;

use super::grants::LostGrants;
use super::replication::adapt;
use super::selection::{KEYSPACE_BYTES_MAX, SchemaChanges, Selection, TABLE_BYTES_MAX};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::coord::{Coordinator, WriteError};
use crate::peer::RowList;
use crate::register::{Proposals, ProposeFailure};
use crate::replica::FILE_BYTES_MIN;

/// The timeout of a schema change.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// The timeout for replicas to merge a group of rows.
const MERGE_MAX: Duration = Duration::from_secs(10);

/// The maximum number of rows per commit. Client writes queue behind them.
const TOGETHER: usize = 500;

/// The maximum number of concurrent commits for one page.
const AT_ONCE: usize = 8;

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
    /// Whether a keyspace name is reserved for system tables.
    pub is_reserved: fn(&str) -> bool,
}

/// Restores the rows of backups.
pub struct Restore {
    parts: RestoreParts,
    merging: Mutex<()>,
}

/// The tables that are ready for the rows of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestorePlan {
    /// The target of each selected table.
    pub tables: Vec<RestoreTarget>,
    /// How the restored keyspaces and tables differ from those in the backup.
    pub warnings: Vec<String>,
    /// The `GRANT` statements that [`Restore::return_grant`] would execute.
    pub grants_due: Vec<String>,
    /// How many roles of the backup, other than `admin`, the cluster lacks.
    pub roles_missing: usize,
}

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RestoreError {
    #[error("the backup has no {wanted}")]
    NotInBackup { wanted: String },
    #[error(
        "invalid keyspace or table name {name:?}: expected letters, digits and underscores, at \
         most {KEYSPACE_BYTES_MAX} for a keyspace and {TABLE_BYTES_MAX} for a table, outside the \
         system keyspaces"
    )]
    Name { name: String },
    #[error(
        "table {into} is incompatible with the backup: {why}. Alter or drop it, or restore into \
         another table with --into"
    )]
    SchemaMismatch { into: String, why: SchemaMismatch },
    /// An existing user-defined type is incompatible with the backup.
    #[error(
        "type {kind} has other fields than in the backup. Drop it, or restore into another \
         keyspace with --into"
    )]
    OtherType { kind: String },
    #[error(
        "this backup of table {into} is older than {limit} (half of gc.age, or of its \
         gc_grace_seconds), so {MAY_REAPPEAR}. TRUNCATE it first, or restore into another table \
         with --into"
    )]
    TooOld { into: String, limit: String },
    #[error("cannot create {what}: {why}")]
    NotMade { what: String, why: ProposeFailure },
    #[error("cannot create the roles of the backup: {0}")]
    Roles(AccessError),
    #[error("the table was truncated or dropped during the restore")]
    Ended,
    /// The page is not a valid list of rows for the table.
    #[error("the request contains damaged rows: none of its rows were merged")]
    Damaged,
    /// Too few replicas merged the rows.
    #[error("{0}")]
    Write(#[from] WriteError),
}

impl RestoreError {
    /// Whether a retry of the same page may succeed.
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

    /// Returns the target tables of a restore that exist already. Changes nothing.
    ///
    /// # Errors
    /// [`RestoreError`] if the selection is invalid, or if a table is incompatible.
    pub fn existing_targets(
        &self,
        stored: &ClusterMetadata,
        selection: &Selection,
    ) -> Result<Vec<RestoreTarget>, RestoreError> {
        let wanted = selection.tables(stored, self.parts.is_reserved)?;
        let now = self.snapshot()?;
        let existing = wanted.iter().filter_map(|(table, into)| {
            let there = now.table(&into.keyspace, &into.name)?;
            Some(target(&now, stored, table, there))
        });
        existing.collect()
    }

    /// Ensures that the target tables of a restore exist. `stored` is the cluster metadata in the
    /// backup.
    ///
    /// # Errors
    /// [`RestoreError`]. If an existing table is incompatible, nothing has been created.
    pub async fn begin(
        &self,
        stored: &ClusterMetadata,
        selection: &Selection,
    ) -> Result<RestorePlan, RestoreError> {
        let wanted = selection.tables(stored, self.parts.is_reserved)?;
        let target_in = |now: &Snapshot, (table, into): &(Table, Table)| {
            let Some(there) = now.table(&into.keyspace, &into.name) else { return Ok(None) };
            let target = target(now, stored, table, there)?;
            let warning = lost_columns(table, there).filter(|_| target.columns.is_none());
            Ok::<_, RestoreError>(Some((target, warning)))
        };
        self.existing_targets(stored, selection)?;
        let now = self.snapshot()?;
        let me = self.parts.cluster.me();
        let replication = |strategy: &Strategy| adapt(strategy, &now.value, me);
        let SchemaChanges { changes, mut warnings } =
            selection.schema_changes(stored, &wanted, &now, replication)?;
        log(&warnings);
        for (change, what) in changes {
            self.propose(change, what).await?;
        }
        let now = self.snapshot()?;
        let tables = wanted.iter().map(|it| target_in(&now, it)?.ok_or(RestoreError::Ended));
        let (tables, lost): (Vec<_>, Vec<_>) = tables.collect::<Result<_, _>>()?;
        let lost: Vec<_> = lost.into_iter().flatten().collect();
        log(&lost);
        warnings.extend(lost);
        let grants = LostGrants::find(stored, selection, &now.value);
        warnings.extend(grants.warning());
        let is_missing =
            |name: &&String| *name != ADMIN && !now.value.access.roles.contains_key(*name);
        let roles_missing = stored.access.roles.keys().filter(is_missing).count();
        Ok(RestorePlan { tables, warnings, grants_due: grants.due_statements(), roles_missing })
    }

    pub(super) fn snapshot(&self) -> Result<Arc<Snapshot>, RestoreError> {
        self.parts.cluster.snapshot().ok_or(RestoreError::Write(WriteError::NotReady))
    }

    fn refuse_old(&self, there: &Table, taken_us: i64) -> Result<(), RestoreError> {
        let wait = self.snapshot()?.value.waits.of(there.id);
        if !wait.is_stale(taken_us, self.parts.clock.wall_us(), self.parts.age_max) {
            return Ok(());
        }
        let limit = humantime::format_duration(wait.age_max(taken_us, self.parts.age_max));
        Err(RestoreError::TooOld { into: there.full_name(), limit: limit.to_string() })
    }

    pub(super) async fn propose(
        &self,
        change: MetadataChange,
        what: String,
    ) -> Result<(), RestoreError> {
        let deadline = self.parts.clock.now() + CHANGE_MAX;
        let proposed = self.parts.proposals.propose_restored(change, deadline).await;
        proposed.map(drop).map_err(|why| RestoreError::NotMade { what, why })
    }

    /// Merges a page on all replicas. Returns the number of rows once each is durable on a quorum.
    ///
    /// The page is a [`RowList`] of keys without the table id and table epoch, and of stored
    /// values. `taken_us` is the time of the backup, and is set if the target is the table that was
    /// backed up.
    ///
    /// # Errors
    /// [`RestoreError`]. Some rows may have been merged anyway.
    pub async fn merge(
        &self,
        table_epoch: TableEpoch,
        taken_us: Option<i64>,
        page: Bytes,
    ) -> Result<usize, RestoreError> {
        let _turn = self.merging.lock().await;
        let snapshot = self.snapshot()?;
        let table = snapshot.table_by_id(TableId(table_epoch.table));
        let table = table.filter(|table| table.epoch == table_epoch.epoch);
        let table = table.ok_or(RestoreError::Ended)?;
        taken_us.map_or(Ok(()), |taken_us| self.refuse_old(table, taken_us))?;
        let rows = read(table, page).ok_or(RestoreError::Damaged)?;
        let count = rows.len();
        let rows = self.load(&snapshot, table, rows).await;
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

    /// Sends large runs of rows with the same replicas as they are. Returns the other rows.
    async fn load(
        &self,
        snapshot: &Snapshot,
        table: &Table,
        rows: Vec<(RowKey, Bytes)>,
    ) -> Vec<(RowKey, Bytes)> {
        let Some(entry) = snapshot.keyspaces.get(&table.keyspace) else { return rows };
        let partition = |(key, _): &(RowKey, Bytes)| snapshot.ring.partition_of(key.token());
        let replicas = |row| entry.placement.replicas(partition(row));
        let is_same_run = |one, next| {
            let [these, those] = [one, next].map(replicas);
            let step = partition(next).index().wrapping_sub(partition(one).index());
            step == 0
                || (step == 1
                    && these.len() == those.len()
                    && these.iter().all(|it| those.contains(it)))
        };
        let (mut rest, mut start) = (Vec::new(), 0);
        for end in 1..=rows.len() {
            if end < rows.len() && is_same_run(&rows[end - 1], &rows[end]) {
                continue;
            }
            let run = &rows[std::mem::replace(&mut start, end)..end];
            let list = run.iter().map(|(key, row)| (key, row)).collect::<RowList>().into_body();
            let (coordinator, deadline) =
                (&self.parts.coordinator, self.parts.clock.now() + MERGE_MAX);
            if list.len() < FILE_BYTES_MIN
                || !coordinator.load_rows(snapshot, replicas(&run[0]), list, deadline).await
            {
                rest.extend_from_slice(run);
            }
        }
        rest
    }
}

/// Matches a table of the backup with the existing table `there`.
fn target(
    now: &Snapshot,
    stored: &ClusterMetadata,
    table: &Table,
    there: &Table,
) -> Result<RestoreTarget, RestoreError> {
    let into = there.full_name();
    let is_same = now.value.cluster_id == stored.cluster_id && there.id == table.id;
    let lives_on = is_same && there.epoch == table.epoch;
    // A table never reuses a column id, so it always accepts its own rows as they are. Until it is
    // truncated, it has the same versions, and renumbered ones would appear beside them.
    let columns = match there.match_columns(table) {
        Ok(columns) if is_same => columns.filter(|_| !lives_on),
        Err(_) if is_same => None,
        Ok(columns) => columns,
        Err(why) => return Err(RestoreError::SchemaMismatch { into, why }),
    };
    let (keyspace, name) = (table.keyspace.clone(), table.name.clone());
    Ok(RestoreTarget {
        keyspace,
        name,
        into,
        table: there.id.0,
        epoch: there.epoch,
        lives_on,
        columns,
    })
}

/// Returns a warning if rows of `table` that are not renumbered have columns that `there` lacks.
fn lost_columns(table: &Table, there: &Table) -> Option<String> {
    let is_lost = |column: &&Column| there.columns.iter().all(|own| own.id != column.id);
    let lost = table.statics().chain(table.regular()).filter(is_lost);
    let names: Vec<_> = lost.map(|column| column.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "these columns of table {} were dropped after the backup, and are not restored: {}. \
             To get their values, restore into another table with --into",
            there.full_name(),
            names.join(", ")
        )
    })
}

fn log(warnings: &[String]) {
    for warning in warnings {
        tracing::info!(warning, "a restore differs from its backup");
    }
}

/// Decodes a page and prefixes its keys for `table`. Returns `None` if any row is invalid.
fn read(table: &Table, page: Bytes) -> Option<Vec<(RowKey, Bytes)>> {
    let [id, epoch] = [table.id.0, table.epoch].map(u32::to_be_bytes);
    let read = |(rest, row): (Bytes, Bytes)| {
        let key = RowKey::read([&id[..], &epoch, &rest].concat()).ok()?;
        let is_of_table = match kind_of(&row)? {
            Kind::Siblings => table.conflict != Conflict::Lww,
            Kind::Row => table.conflict == Conflict::Lww,
            Kind::Ranges => table.conflict == Conflict::Lww && key.clustering().is_empty(),
            Kind::Poisoned => false,
        };
        // A row stored under the wrong token would never be read or repaired.
        let is_placed = Token::of_key(&key.partition_key()) == key.token();
        (is_of_table && is_placed && is_sound(&row)).then_some((key, row))
    };
    RowList::read(page)?.into_iter().map(read).collect()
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

#[cfg(test)]
pub(super) mod tests {
    use repair::cells::{Ranges, Row};
    use schema::testing::{after, alter_table, create_keyspace, create_table, founded};
    use schema::{Alteration, ColumnKind};
    use types::CqlType;

    use super::*;

    /// A cluster with the table `app.t`.
    pub(in crate::backup) fn stored() -> ClusterMetadata {
        after(founded(1), &[create_keyspace("app", 1), create_table(false)])
    }

    /// A page with one row, whose key lacks the table id and table epoch.
    fn page(token: Token, key: &[u8], clustering: &[u8], row: &[u8]) -> Bytes {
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
        let taken = read(&lww, page(token, b"k", b"", &row)).unwrap();
        let own = lww.table_epoch();
        assert_eq!(taken[0].0, RowKey::new(own, token, b"k", b""));
        assert!(read(&lww, page(token, b"k", b"", &ranges)).is_some());
        assert_eq!(read(&lww, page(token, b"k", b"c", &ranges)), None);
        assert_eq!(read(&siblings, page(token, b"k", b"", &row)), None, "wrong kind of table");
        assert_eq!(read(&lww, page(Token::new(1), b"k", b"", &row)), None, "wrong token");
        assert_eq!(read(&lww, page(token, b"k", b"", &row[1..])), None, "damaged");
    }

    #[test]
    fn a_column_that_was_added_again_is_restored_only_into_a_truncated_table() {
        let alter = |alteration| alter_table("t", alteration);
        let (stored, v) = (stored(), "v".to_owned());
        let table = &stored.schema.keyspaces["app"].tables["t"];
        for (ty, epoch, columns) in [
            (CqlType::Text, 1, Some(schema::ColumnIds::from([(2, 3)]))),
            (CqlType::Text, 0, None),
            (CqlType::Int, 1, None),
        ] {
            let added = vec![(v.clone(), ColumnKind::Regular, ty)];
            let changes = [
                alter(Alteration::Drop { columns: vec![v.clone()], if_exists: false }),
                alter(Alteration::Add { columns: added, if_not_exists: false }),
            ];
            let now = Snapshot::new(after(stored.clone(), &changes)).unwrap();
            let there = Table { epoch, ..now.value.schema.keyspaces["app"].tables["t"].clone() };
            let target = target(&now, &stored, table, &there).unwrap();
            assert_eq!(target.columns, columns);
            assert!(lost_columns(table, &there).unwrap().contains("not restored: v."));
        }
        assert_eq!(lost_columns(table, table), None);
    }
}
