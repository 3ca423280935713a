//! The definition of a table: its CREATE statement, and whether another table can take its rows.

use std::collections::BTreeSet;

use driver::{ConflictMode, Row};
use types::{CqlType, UserType};
use uuid::Uuid;

use super::catalog::Options;
use super::mode_name;
use super::name::{TableName, identifier};
use super::query::{map, set, text, value};

/// Cassandra's options that have an effect in Starling, each with its default.
const EFFECTIVE_OPTIONS: [(&str, &str); 5] = [
    ("cdc", "false"),
    ("comment", "''"),
    ("default_time_to_live", "0"),
    ("gc_grace_seconds", "864000"),
    ("speculative_retry", "'99p'"),
];

/// The columns of `system_schema.tables` that are not table options.
const NOT_OPTIONS: [&str; 5] = ["extensions", "flags", "id", "keyspace_name", "table_name"];

/// A table of the source or the target.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) id: Uuid,
    /// The key columns in key order, and then the others.
    columns: Vec<Column>,
    /// `None` if the cluster is not Starling.
    pub(super) mode: Option<ConflictMode>,
    /// The options to carry over.
    pub(super) options: Options,
    /// The names of the options that have no effect in Starling.
    pub(super) ignored_options: BTreeSet<String>,
    /// The names of the extensions, such as ScyllaDB's `cdc`.
    pub(super) extensions: Vec<String>,
    pub(super) flags: BTreeSet<String>,
    /// It is not among `options`, because the new table must accept the import's plain writes.
    pub(super) is_conditional_only: bool,
}

/// A row of `system_schema.columns`.
#[derive(Debug)]
pub(super) struct Column {
    name: String,
    place: Place,
    /// The type as the cluster spells it.
    declared: String,
    /// `None` if Starling lacks the type.
    kind: Option<CqlType>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Partition(u16),
    Clustering(u16, &'static str),
    Static,
    Regular,
}

impl Table {
    pub(super) fn read(row: &Row) -> Self {
        let modes = [ConflictMode::Lww, ConflictMode::Merge, ConflictMode::Siblings];
        let mut table = Self {
            id: text(row, "id").parse().unwrap_or_default(),
            mode: modes.into_iter().find(|mode| mode_name(*mode) == text(row, "conflict")),
            extensions: map(row, "extensions").into_keys().collect(),
            flags: set(row, "flags"),
            ..Self::default()
        };
        for name in row.columns().iter().map(|column| &column.name) {
            let Some(value) = value(row, name).map(|it| it.to_string()) else { continue };
            match EFFECTIVE_OPTIONS.iter().find(|(option, _)| option == name) {
                Some((_, default)) if value == *default => {}
                Some(_) => drop(table.options.insert(name.clone(), value)),
                None if NOT_OPTIONS.contains(&name.as_str()) => {}
                None => table.ignored_options.extend([name.clone()]),
            }
        }
        table
    }

    pub(super) fn add(&mut self, column: Column) {
        let at = self.columns.partition_point(|other| other.place <= column.place);
        self.columns.insert(at, column);
    }

    /// Reduces a table with COMPACT STORAGE to the columns that CQL shows.
    pub(super) fn drop_hidden_columns(&mut self) {
        if self.flags.contains("dense") {
            self.columns.retain(|it| it.place != Place::Regular || it.declared != "empty");
        } else if self.is_compact() && self.clustering_columns() > 0 {
            // The declared columns are listed as static, beside a clustering column and a value.
            self.columns.retain(|it| matches!(it.place, Place::Partition(_) | Place::Static));
            for column in self.columns.iter_mut().filter(|it| it.place == Place::Static) {
                column.place = Place::Regular;
            }
        }
    }

    /// Whether a row may lack its last clustering columns.
    pub(super) fn allows_partial_keys(&self) -> bool {
        self.mode.is_none() && self.is_compact() && self.clustering_columns() > 1
    }

    pub(super) fn column_names(&self) -> Vec<String> {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }

    /// Returns the names of the columns outside of the key whose types have parts.
    pub(super) fn composite_values(&self) -> impl Iterator<Item = &str> {
        let has_parts = |kind: &CqlType| kind.native().is_none() && !kind.is_counter();
        let values = self.columns.iter().filter(|column| column.place >= Place::Static);
        values.filter(move |it| it.kind.as_ref().is_some_and(has_parts)).map(|it| it.name.as_str())
    }

    pub(super) fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.name == name)
    }

    pub(super) fn has_statics(&self) -> bool {
        self.columns.iter().any(|column| column.place == Place::Static)
    }

    pub(super) fn has_counters(&self) -> bool {
        self.kinds().any(CqlType::is_counter)
    }

    pub(super) fn uses(&self, user: &UserType) -> bool {
        self.kinds().any(|kind| kind.has(user))
    }

    pub(super) fn is_compact(&self) -> bool {
        !self.flags.contains("compound") || self.flags.contains("dense")
    }

    /// Returns why Starling cannot have these columns.
    pub(super) fn obstacle(&self) -> Option<String> {
        if self.flags.contains("super") {
            let why =
                "it has super columns; in the source, run ALTER TABLE with DROP COMPACT STORAGE";
            return Some(why.to_owned());
        }
        let Column { name, declared, .. } = self.columns.iter().find(|it| it.kind.is_none())?;
        Some(format!("column {} has the unsupported type {declared}", identifier(name)))
    }

    /// Builds CREATE TABLE for a table without an obstacle. `spell` formats the types.
    pub(super) fn create(
        &self,
        name: &TableName,
        mode: ConflictMode,
        spell: fn(&CqlType) -> String,
    ) -> String {
        let declared = |column: &Column| {
            let kind = column.kind.as_ref().map(spell).unwrap_or_default();
            let suffix = if column.place == Place::Static { " STATIC" } else { "" };
            format!("{} {kind}{suffix}", identifier(&column.name))
        };
        let columns = self.columns.iter().map(declared).collect::<Vec<_>>().join(", ");
        let (key, order) = self.key_clauses();
        let compact = self.is_compact().then(|| "COMPACT STORAGE".to_owned());
        let options = compact.into_iter().chain(order).chain(with_mode(&self.options, mode));
        let options = options.collect::<Vec<_>>().join(" AND ");
        format!("CREATE TABLE {name} ({columns}, {key}) WITH {options}")
    }

    /// Returns the PRIMARY KEY clause, and the CLUSTERING ORDER clause if there is one.
    pub(super) fn key_clauses(&self) -> (String, Option<String>) {
        let (mut partition, mut clustering, mut orders) = (Vec::new(), Vec::new(), Vec::new());
        for column in &self.columns {
            let name = identifier(&column.name);
            match column.place {
                Place::Partition(_) => partition.push(name),
                Place::Clustering(_, order) => {
                    orders.push(format!("{name} {order}"));
                    clustering.push(name);
                }
                Place::Static | Place::Regular => {}
            }
        }
        let key = [vec![format!("({})", partition.join(", "))], clustering].concat().join(", ");
        let order = format!("CLUSTERING ORDER BY ({})", orders.join(", "));
        (format!("PRIMARY KEY ({key})"), (!orders.is_empty()).then_some(order))
    }

    /// Returns why `existing` cannot take the rows of this table. It may have more columns outside
    /// of its key.
    pub(super) fn difference(&self, existing: &Self) -> Option<String> {
        if existing.is_compact() && !self.is_compact() {
            return Some("it has COMPACT STORAGE, which drops rows without values".to_owned());
        }
        for column in &self.columns {
            let name = identifier(&column.name);
            let Some(other) = existing.columns.iter().find(|it| it.name == column.name) else {
                return Some(format!("it has no column {name}"));
            };
            let [kind, other_kind] = [column, other].map(|it| it.kind.as_ref().map(canonical));
            if column.place != other.place || kind != other_kind {
                let (found, wanted) = (other.describe(), column.describe());
                return Some(format!("column {name} is {found}, but in the source {wanted}"));
            }
        }
        let is_extra = |it: &&Column| it.place < Place::Static && !self.has_column(&it.name);
        let extra = existing.columns.iter().find(is_extra)?;
        Some(format!("its primary key also has the column {}", identifier(&extra.name)))
    }

    fn clustering_columns(&self) -> usize {
        self.columns.iter().filter(|it| matches!(it.place, Place::Clustering(..))).count()
    }

    fn kinds(&self) -> impl Iterator<Item = &CqlType> {
        self.columns.iter().filter_map(|column| column.kind.as_ref())
    }
}

impl Column {
    pub(super) fn read(row: &Row, kind: Option<CqlType>) -> Self {
        let position = text(row, "position").parse().unwrap_or(0);
        let is_descending = text(row, "clustering_order").eq_ignore_ascii_case("desc");
        let place = match text(row, "kind").as_str() {
            "partition_key" => Place::Partition(position),
            "clustering" => Place::Clustering(position, if is_descending { "DESC" } else { "ASC" }),
            "static" => Place::Static,
            _ => Place::Regular,
        };
        Self { name: text(row, "column_name"), place, declared: text(row, "type"), kind }
    }

    fn describe(&self) -> String {
        let place = match self.place {
            Place::Partition(at) => format!(" (partition key column {})", at + 1),
            Place::Clustering(at, order) => format!(" (clustering column {}, {order})", at + 1),
            Place::Static => " (static)".to_owned(),
            Place::Regular => String::new(),
        };
        format!("{}{place}", self.declared)
    }
}

/// Formats options with this conflict mode. A change of the mode drops the options about sloppy
/// quorums, because their defaults depend on the mode.
pub(super) fn with_mode(options: &Options, mode: ConflictMode) -> Vec<String> {
    let (mut options, mode) = (options.clone(), format!("'{}'", mode_name(mode)));
    if options.insert("conflict".to_owned(), mode.clone()) != Some(mode) {
        options.retain(|name, _| !name.starts_with("sloppy_"));
    }
    options.iter().map(|(name, value)| format!("{} = {value}", identifier(name))).collect()
}

/// Removes from a type what does not affect its values: keyspaces, and each implied `frozen`.
pub(super) fn canonical(kind: &CqlType) -> CqlType {
    fn thaw(kind: &mut CqlType) {
        *kind = kind.thawed().clone();
        if let CqlType::User(user) = kind {
            user.keyspace.clear();
        }
        kind.parts_mut().into_iter().for_each(thaw);
    }
    // The values of a counter are those of a `bigint`, but neither column takes the other's writes.
    if kind.is_counter() {
        return CqlType::Counter;
    }
    let mut thawed = kind.clone();
    thaw(&mut thawed);
    let is_implied = matches!(thawed, CqlType::Tuple(_) | CqlType::Vector(..));
    let is_frozen = matches!(kind, CqlType::Frozen(_)) && !is_implied;
    if is_frozen { CqlType::Frozen(Box::new(thawed)) } else { thawed }
}

/// Formats a type with tuples in place of user-defined types. The target can validate a definition
/// in this form before it has these types.
pub(super) fn without_user_types(kind: &CqlType) -> String {
    fn replace(kind: &mut CqlType) {
        if let CqlType::User(user) = kind {
            *kind = CqlType::Tuple(std::mem::take(&mut user.kinds));
        }
        kind.parts_mut().into_iter().for_each(replace);
    }
    let mut kind = kind.clone();
    replace(&mut kind);
    kind.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(flags: &[&str], columns: &[(&str, Place, &str)]) -> Table {
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let mut table = Table { flags, ..Table::default() };
        for &(name, place, kind) in columns {
            let (name, declared) = (name.to_owned(), kind.to_owned());
            table.add(Column { name, place, declared, kind: kind.parse().ok() });
        }
        table
    }

    const KEY: (&str, Place, &str) = ("k", Place::Partition(0), "int");
    const CLUSTERING: (&str, Place, &str) = ("c", Place::Clustering(0, "ASC"), "text");

    #[test]
    fn compact_storage_keeps_the_columns_that_cql_shows() {
        let value = |name, kind| (name, Place::Regular, kind);
        let (declared, hidden) = (("v", Place::Static, "int"), value("value", "blob"));
        for (flags, listed, shown) in [
            (&["dense"][..], &[KEY, CLUSTERING, hidden][..], &[KEY, CLUSTERING, hidden][..]),
            (&["dense"], &[KEY, CLUSTERING, value("value", "empty")], &[KEY, CLUSTERING]),
            (&[], &[KEY, CLUSTERING, declared, hidden], &[KEY, value("v", "int")]),
            (&[], &[KEY, hidden], &[KEY, hidden]),
        ] {
            let (mut found, wanted) = (table(flags, listed), table(flags, shown));
            found.drop_hidden_columns();
            assert_eq!(found.difference(&wanted).or(wanted.difference(&found)), None);
        }
        assert!(table(&["dense", "super"], &[KEY]).obstacle().unwrap().contains("super columns"));
    }

    #[test]
    fn an_existing_table_may_differ_only_in_further_values_and_implied_freezing() {
        let of = |columns: &[_]| table(&["compound"], columns);
        let value = |kind| ("v", Place::Regular, kind);
        let source = of(&[KEY, value("frozen<list<tuple<int>>>")]);
        let same = value("frozen<list<frozen<tuple<int>>>>");
        assert_eq!(source.difference(&of(&[KEY, same, ("w", Place::Regular, "int")])), None);
        for (columns, expected) in [
            (vec![KEY], "it has no column v"),
            (vec![KEY, value("list<tuple<int>>")], "column v is list<tuple<int>>, but in the"),
            (vec![KEY, CLUSTERING, same], "its primary key also has the column c"),
        ] {
            assert!(source.difference(&of(&columns)).unwrap().starts_with(expected), "{expected}");
        }
    }

    #[test]
    fn a_counter_differs_from_a_bigint() {
        let bigints = table(&["compound"], &[KEY, ("n", Place::Regular, "bigint")]);
        let mut counters = table(&["compound"], &[KEY, ("n", Place::Regular, "counter")]);
        counters.columns[1].kind = Some(CqlType::Counter);
        assert_eq!(counters.difference(&counters), None);
        let expected = "column n is bigint, but in the source counter";
        assert_eq!(counters.difference(&bigints).as_deref(), Some(expected));
        assert!(bigints.difference(&counters).is_some());
    }
}
