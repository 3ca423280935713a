//! Selects the tables of a backup that are restored, and plans the schema changes that they need.

use std::collections::{BTreeMap, BTreeSet};

use ring::Strategy;
use schema::{ClusterMetadata, Keyspace, MetadataChange, Snapshot, Table};
use serde::Deserialize;
use types::UserType;

use super::replication::as_cql;
use super::restore::RestoreError;

/// The maximum length of a keyspace name, as in CREATE KEYSPACE.
pub(super) const KEYSPACE_BYTES_MAX: usize = 48;
/// The maximum length of a table name, as in CREATE TABLE.
pub(super) const TABLE_BYTES_MAX: usize = 222;

/// Which tables of a backup are restored, and under which names.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// Only this keyspace.
    pub keyspace: Option<String>,
    /// Only this table of that keyspace.
    pub table: Option<String>,
    /// The target, as `keyspace` or `keyspace.table`.
    pub into: Option<String>,
}

/// The schema changes that a restore needs.
#[derive(Debug, Default)]
pub(super) struct SchemaChanges {
    /// Each change and the name of what it creates, in the order in which they must be made.
    pub(super) changes: Vec<(MetadataChange, String)>,
    /// How the target keyspaces and tables differ from those in the backup.
    pub(super) warnings: Vec<String>,
}

impl Selection {
    /// Returns each selected table twice: as it is in the backup, and with its target name.
    pub(super) fn tables(
        &self,
        stored: &ClusterMetadata,
        is_reserved: fn(&str) -> bool,
    ) -> Result<Vec<(Table, Table)>, RestoreError> {
        let is_meant = |table: &&Table| self.table.as_ref().is_none_or(|it| *it == table.name);
        let tables = self.keyspaces(stored).flat_map(|it| it.tables.values());
        let meant: Vec<_> = tables.filter(is_meant).collect();
        if self.keyspaces(stored).next().is_none() || (self.table.is_some() && meant.is_empty()) {
            let wanted = match (&self.keyspace, &self.table) {
                (Some(keyspace), Some(table)) => format!("table {keyspace}.{table}"),
                (Some(keyspace), None) => format!("tables in keyspace {keyspace}"),
                _ => "tables".to_owned(),
            };
            return Err(RestoreError::NotInBackup { wanted });
        }
        for keyspace in self.keyspaces(stored) {
            let into = self.target_of(&keyspace.name).0;
            check_name(into, KEYSPACE_BYTES_MAX)?;
            if is_reserved(into) {
                return Err(RestoreError::Name { name: into.to_owned() });
            }
        }
        let renamed = |table: &Table| {
            let (keyspace, name) = self.target_of(&table.keyspace);
            let (keyspace, name) = (keyspace.to_owned(), name.unwrap_or(&table.name).to_owned());
            check_name(&name, TABLE_BYTES_MAX)?;
            Ok((table.clone(), Table { keyspace, name, ..table.clone() }))
        };
        meant.into_iter().map(renamed).collect()
    }

    /// Plans the keyspaces, types and tables that the cluster `now` lacks. `tables` is the result
    /// of [`Self::tables`], and `replication` maps a strategy of the backup to that of a new
    /// keyspace.
    pub(super) fn schema_changes(
        &self,
        stored: &ClusterMetadata,
        tables: &[(Table, Table)],
        now: &Snapshot,
        replication: impl Fn(&Strategy) -> Strategy,
    ) -> Result<SchemaChanges, RestoreError> {
        let lacks = |(_, into): &&(Table, Table)| now.table(&into.keyspace, &into.name).is_none();
        let lacking: Vec<_> = tables.iter().filter(lacks).collect();
        let mut planned = SchemaChanges { changes: Vec::new(), warnings: merged_tables(tables) };
        planned.warnings.extend(tables.iter().filter_map(|(_, into)| missing_indexes(into, now)));
        planned.warnings.extend(tables.iter().filter_map(|(_, into)| missing_views(into, now)));
        planned.warnings.extend(tables.iter().filter_map(|(_, into)| missing_log(into, now)));
        let mut sources: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for keyspace in self.keyspaces(stored) {
            sources.entry(self.target_of(&keyspace.name).0).or_default().push(keyspace);
        }
        for (into, sources) in sources {
            match now.value.schema.keyspaces.get(into) {
                Some(there) => planned.warnings.extend(lower_replication(&sources, there)),
                None => planned.create_keyspace(&sources, into, &replication),
            }
        }
        for keyspace in self.keyspaces(stored) {
            let into = self.target_of(&keyspace.name).0;
            let there = now.value.schema.keyspaces.get(into);
            if there.is_none() || lacking.iter().any(|(table, _)| table.keyspace == keyspace.name) {
                let table = self.table.as_ref().and_then(|name| keyspace.tables.get(name));
                planned.create_types(keyspace, table, into, there)?;
            }
        }
        let mut names = tables.iter().map(|(_, into)| into.full_name()).collect();
        for (_, into) in lacking {
            let table = planned.without_taken_views(into, &mut names, now);
            let mut change = MetadataChange::RestoreTable { table };
            if into.has_cdc_option() {
                change = MetadataChange::WithLog(Box::new(change));
            }
            planned.changes.push((change, format!("table {}", into.full_name())));
        }
        Ok(planned)
    }

    pub(super) fn keyspaces<'a>(
        &self,
        stored: &'a ClusterMetadata,
    ) -> impl Iterator<Item = &'a Keyspace> {
        let is_meant = |it: &&Keyspace| match &self.keyspace {
            Some(name) => *name == it.name,
            None => self.into.is_none() || !it.tables.is_empty(),
        };
        stored.schema.keyspaces.values().filter(is_meant)
    }

    /// Returns the target keyspace for a keyspace of the backup, and the new name of the table if
    /// one is given.
    pub(super) fn target_of<'a>(&'a self, keyspace: &'a str) -> (&'a str, Option<&'a str>) {
        let into = self.into.as_deref().unwrap_or(keyspace);
        match into.split_once('.') {
            Some((keyspace, table)) if self.table.is_some() => (keyspace, Some(table)),
            _ => (into, None),
        }
    }
}

impl SchemaChanges {
    /// Returns a new table without the views whose names are taken, in the cluster or in `names`.
    /// Those are the full names of the restored tables and views.
    fn without_taken_views(
        &mut self,
        into: &Table,
        names: &mut BTreeSet<String>,
        now: &Snapshot,
    ) -> Table {
        let mut table = into.clone();
        table.views.retain(|view| {
            let name = format!("{}.{}", into.keyspace, view.name);
            let is_free = now.table(&into.keyspace, &view.name).is_none()
                && now.view(&into.keyspace, &view.name).is_none()
                && names.insert(name.clone());
            if !is_free {
                self.warnings.push(format!(
                    "table {} is restored without its materialized view {name}, because that name \
                     is taken",
                    into.full_name()
                ));
            }
            is_free
        });
        table
    }

    /// Adds a keyspace for the keyspaces `sources` of the backup, with their highest replication.
    fn create_keyspace(
        &mut self,
        sources: &[&Keyspace],
        into: &str,
        replication: impl Fn(&Strategy) -> Strategy,
    ) {
        // Among equals, the first by name is chosen.
        let choices = sources.iter().rev().map(|it| (*it, replication(&it.strategy)));
        let highest = choices.max_by_key(|(it, strategy)| {
            (strategy.replication_factor(), it.strategy.replication_factor())
        });
        let Some((stored, strategy)) = highest else { return };
        if sources.iter().any(|it| it.strategy != stored.strategy) {
            self.warnings.push(format!(
                "keyspace {into} gets the tables of keyspaces with different replication, and \
                 takes that of {}, which is the highest",
                stored.name
            ));
        }
        if strategy != stored.strategy {
            self.warnings.push(format!(
                "keyspace {into} is created with replication = {}, because this cluster lacks the \
                 data centers or the nodes for {}. Use ALTER KEYSPACE to change it",
                as_cql(&strategy),
                as_cql(&stored.strategy)
            ));
        }
        let (name, tables, types) = (into.to_owned(), BTreeMap::new(), BTreeMap::new());
        let keyspace = Keyspace { name, strategy, tables, types, ..sources[0].clone() };
        let change = MetadataChange::CreateKeyspace { keyspace, if_not_exists: true };
        self.changes.push((change, format!("keyspace {into}")));
    }

    /// Adds the types of `stored` that the keyspace `there` lacks, innermost first. With a `table`,
    /// only the types that it uses are added.
    fn create_types(
        &mut self,
        stored: &Keyspace,
        table: Option<&Table>,
        into: &str,
        there: Option<&Keyspace>,
    ) -> Result<(), RestoreError> {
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
                    self.changes.push((change, format!("type {kind}")));
                }
            }
        }
        Ok(())
    }
}

/// Returns a warning if an existing keyspace has fewer replicas than one of its `sources`.
fn lower_replication(sources: &[&Keyspace], there: &Keyspace) -> Option<String> {
    let stored = sources.iter().max_by_key(|it| it.strategy.replication_factor())?;
    (there.strategy.replication_factor() < stored.strategy.replication_factor()).then(|| {
        format!(
            "keyspace {} has replication = {}, which is lower than {} in the backup. Use ALTER \
             KEYSPACE to change it",
            there.name,
            as_cql(&there.strategy),
            as_cql(&stored.strategy)
        )
    })
}

/// Returns a warning if the target table exists and lacks indexes that the backup has. A restore
/// never alters an existing table.
fn missing_indexes(into: &Table, now: &Snapshot) -> Option<String> {
    let missing = now.table(&into.keyspace, &into.name)?.missing_indexes(into);
    let names: Vec<&str> = missing.iter().map(|index| index.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "table {} lacks these indexes of the backup: {}. Use CREATE INDEX to add them",
            into.full_name(),
            names.join(", ")
        )
    })
}

/// Like [`missing_indexes`], for materialized views. Queries name a view, so names are compared.
fn missing_views(into: &Table, now: &Snapshot) -> Option<String> {
    let there = now.table(&into.keyspace, &into.name)?;
    let names = into.views.iter().map(|view| view.name.as_str());
    let names: Vec<_> =
        names.filter(|name| there.views.iter().all(|it| it.name != *name)).collect();
    let (table, listed) = (into.full_name(), names.join(", "));
    (!names.is_empty())
        .then(|| format!("table {table} lacks these materialized views of the backup: {listed}"))
}

/// Returns a warning if the target table exists and lacks the change log that the backup has.
fn missing_log(into: &Table, now: &Snapshot) -> Option<String> {
    let there = now.table(&into.keyspace, &into.name)?;
    (into.has_cdc_option() && now.value.change_logs.of(there.id).is_none()).then(|| {
        format!(
            "table {} has no change log, unlike in the backup. Use ALTER TABLE to set cdc = true",
            into.full_name()
        )
    })
}

/// Returns a warning for each target table that gets the rows of several tables.
fn merged_tables(tables: &[(Table, Table)]) -> Vec<String> {
    let mut sources: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (table, into) in tables {
        sources.entry(into.full_name()).or_default().push(table.full_name());
    }
    let warning = |(into, sources): (String, Vec<String>)| {
        format!(
            "the tables {} are merged into {into}. To keep them apart, restore each keyspace \
             with --keyspace",
            sources.join(", ")
        )
    };
    sources.into_iter().filter(|(_, sources)| sources.len() > 1).map(warning).collect()
}

fn check_name(name: &str, bytes_max: usize) -> Result<(), RestoreError> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let is_valid = (1..=bytes_max).contains(&name.len()) && name.bytes().all(is_word);
    if is_valid { Ok(()) } else { Err(RestoreError::Name { name: name.to_owned() }) }
}

#[cfg(test)]
mod tests {
    use schema::testing::{after, create_view, founded, index_spec, keyspace};

    use super::super::restore::tests::stored;
    use super::*;

    fn renamed(words: [Option<&str>; 3]) -> Result<Vec<String>, String> {
        let [keyspace, table, into] = words.map(|word| word.map(str::to_owned));
        let tables = Selection { keyspace, table, into }.tables(&stored(), |name| name == "system");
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
            ([Some("app"), None, Some("system_of_ours")], "system_of_ours.t"),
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

    fn simple(replication_factor: u8) -> Strategy {
        Strategy::Simple { replication_factor }
    }

    /// Plans `--into` for keyspaces with a name, a replication factor and perhaps the table `t`.
    /// Returns the strategies of the new keyspaces, and the warnings.
    fn planned(
        keyspaces: &[(&str, u8, bool)],
        into: &str,
        now: ClusterMetadata,
    ) -> (Vec<Strategy>, String) {
        let table = stored().schema.keyspaces["app"].tables["t"].clone();
        let mut stored = founded(1);
        let mut schema = schema::Schema::clone(&stored.schema);
        for &(name, factor, has_table) in keyspaces {
            let mut keyspace = keyspace(name, simple(factor));
            let table = Table { keyspace: name.to_owned(), ..table.clone() };
            keyspace.tables.extend(has_table.then(|| ("t".to_owned(), table)));
            schema.keyspaces.insert(name.to_owned(), keyspace);
        }
        stored.schema = schema.into();
        let selection = Selection { into: Some(into.to_owned()), ..Selection::default() };
        let tables = selection.tables(&stored, |_| false).unwrap();
        let now = Snapshot::new(now).unwrap();
        let planned = selection.schema_changes(&stored, &tables, &now, Strategy::clone).unwrap();
        let created = planned.changes.into_iter().filter_map(|(change, _)| match change {
            MetadataChange::CreateKeyspace { keyspace, .. } => Some(keyspace.strategy),
            _ => None,
        });
        (created.collect(), planned.warnings.join("\n"))
    }

    #[test]
    fn a_target_keyspace_takes_the_highest_replication_of_the_keyspaces_with_tables() {
        let one = planned(&[("a", 1, false), ("b", 3, true), ("c", 5, false)], "x", founded(1));
        assert_eq!(one, (vec![simple(3)], String::new()));
        let (created, warnings) = planned(&[("a", 1, true), ("b", 3, true)], "x", founded(1));
        assert_eq!(created, [simple(3)]);
        assert!(warnings.contains("takes that of b,"), "{warnings}");
        assert!(warnings.contains("the tables a.t, b.t are merged into x.t"), "{warnings}");
    }

    #[test]
    fn an_existing_table_that_lacks_an_index_is_reported() {
        let create = MetadataChange::CreateIndex { spec: index_spec(), if_not_exists: false };
        let (backup, selection) = (after(stored(), &[create]), Selection::default());
        let tables = selection.tables(&backup, |_| false).unwrap();
        let warnings = |now: ClusterMetadata| {
            let now = Snapshot::new(now).unwrap();
            selection.schema_changes(&backup, &tables, &now, Strategy::clone).unwrap().warnings
        };
        assert!(warnings(backup.clone()).is_empty() && warnings(founded(1)).is_empty());
        assert!(warnings(stored()).concat().contains("lacks these indexes of the backup: t_v_idx"));
    }

    #[test]
    fn a_view_is_restored_with_a_new_table_unless_its_name_is_taken() {
        let backup = after(stored(), &[create_view()]);
        for (now, into, views, warning) in [
            (&backup, "app.t", 1, ""),
            (&backup, "new.t", 1, ""),
            (&backup, "app.u", 0, "without its materialized view app.t_by_v"),
            (&backup, "new.t_by_v", 0, "without its materialized view new.t_by_v"),
            (&stored(), "app.t", 0, "lacks these materialized views of the backup: t_by_v"),
        ] {
            let [keyspace, table, target] = ["app", "t", into].map(|it| Some(it.to_owned()));
            let selection = Selection { keyspace, table, into: target };
            let tables = selection.tables(&backup, |_| false).unwrap();
            let snapshot = Snapshot::new(now.clone()).unwrap();
            let planned = selection.schema_changes(&backup, &tables, &snapshot, Strategy::clone);
            let SchemaChanges { changes, warnings } = planned.unwrap();
            assert_eq!(warnings.is_empty(), warning.is_empty(), "{warnings:?}");
            assert!(warnings.concat().contains(warning), "{warnings:?}");
            let changes: Vec<_> = changes.into_iter().map(|(change, _)| change).collect();
            let restored = Snapshot::new(after(now.clone(), &changes)).unwrap();
            let (keyspace, table) = into.split_once('.').unwrap();
            assert_eq!(restored.table(keyspace, table).unwrap().views.len(), views, "{into}");
        }
    }

    #[test]
    fn an_existing_keyspace_with_fewer_replicas_is_reported() {
        assert_eq!(planned(&[("a", 1, true)], "app", stored()), (vec![], String::new()));
        let (_, warnings) = planned(&[("a", 3, true)], "app", stored());
        assert!(warnings.contains("'replication_factor': 1}, which is lower than"), "{warnings}");
    }
}
