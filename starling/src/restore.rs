//! `starling restore`: connects the server's backup reader to the restore command.

use std::path::Path;

use schema::access::ADMIN;
use schema::{ColumnIds, Table};
use server::backup::{BackupParts, PartsError, PointInTime};
use server::peer::RowList;
use shell::Exit;
use tools::{ReplayOrder, RestoreArgs, StoredPiece, StoredRows, UnreadableBackup};

/// Adapts the parts of a backup to [`StoredRows`].
struct Backup(BackupParts);

/// Runs `starling restore`.
pub(crate) fn restore(args: &RestoreArgs) -> Exit {
    tools::restore(args, |folders, left_out, accepts_missing, fetch| {
        let parts = BackupParts::open_with(folders, left_out, accepts_missing, fetch);
        Ok(Box::new(Backup(parts.map_err(|error| unreadable(&error))?)))
    })
}

fn unreadable(error: &PartsError) -> UnreadableBackup {
    UnreadableBackup {
        why: error.to_string(),
        damaged_part: error.damaged_part().map(Path::to_owned),
    }
}

impl Backup {
    fn tables(&self) -> impl Iterator<Item = &Table> {
        let keyspaces = self.0.metadata().schema.keyspaces.values();
        keyspaces.flat_map(|keyspace| keyspace.tables.values())
    }

    fn table(&self, (keyspace, name): &(String, String)) -> Result<&Table, UnreadableBackup> {
        let table = self.tables().find(|table| table.keyspace == *keyspace && table.name == *name);
        table.ok_or_else(|| UnreadableBackup {
            why: format!("the backup has no table {keyspace}.{name}"),
            damaged_part: None,
        })
    }
}

impl StoredRows for Backup {
    fn replay(
        &mut self,
        order: &ReplayOrder<'_>,
        report: &mut dyn FnMut(u64),
    ) -> Result<Vec<String>, UnreadableBackup> {
        let &ReplayOrder { until_us, accepts_missing, folder, .. } = order;
        let later =
            BackupParts::open_with(order.later, order.left_out, accepts_missing, order.fetch);
        let later = &later.map_err(|error| unreadable(&error))?;
        let table = &self.table(order.table)?.clone();
        let point = PointInTime { table, until_us, later, accepts_missing, folder };
        self.0.replay(&point, report).map_err(|error| unreadable(&error))
    }

    fn name(&self) -> String {
        self.0.name()
    }

    fn origin(&self) -> String {
        self.0.origin()
    }

    fn may_split_transactions(&self, keyspace: &str) -> bool {
        self.0.may_split_transactions(keyspace)
    }

    fn taken_us(&self) -> i64 {
        self.0.taken_us()
    }

    fn metadata(&self) -> Vec<u8> {
        self.0.metadata().encode().into()
    }

    fn metadata_with_passwords(&self) -> Result<Vec<u8>, UnreadableBackup> {
        Ok(self.0.metadata_with_passwords().map_err(|error| unreadable(&error))?.encode().into())
    }

    fn role_count(&self) -> usize {
        self.0.metadata().access.roles.keys().filter(|name| *name != ADMIN).count()
    }

    fn keyspaces(&self) -> Vec<String> {
        self.0.metadata().schema.keyspaces.keys().cloned().collect()
    }

    fn tables(&self) -> Vec<(String, String)> {
        let mut tables: Vec<_> = self.tables().collect();
        tables.sort_by_key(|table| table.id.0);
        tables.into_iter().map(|table| (table.keyspace.clone(), table.name.clone())).collect()
    }

    fn piece(
        &self,
        table: &(String, String),
        from: Option<&[u8]>,
        new_ids: Option<&ColumnIds>,
        lives_on: bool,
    ) -> Result<StoredPiece, UnreadableBackup> {
        let table = self.table(table)?;
        let piece = match self.0.page(table, from, new_ids, lives_on) {
            Err(error @ PartsError::TableApart { .. }) => {
                return Ok(StoredPiece::refused(error.to_string()));
            }
            page => page.map_err(|error| unreadable(&error))?,
        };
        let mut rows = RowList::default();
        piece.rows.iter().for_each(|(key, row)| rows.push(key, row));
        Ok(StoredPiece {
            rows: rows.into_body().into(),
            count: piece.rows.len() as u64,
            rest: piece.rest.map(Into::into),
            refusal: None,
        })
    }
}
