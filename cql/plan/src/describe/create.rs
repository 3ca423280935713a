//! Generates the CREATE statements for keyspaces, tables, views, indexes and types.

use std::fmt::Write;

use ring::Strategy;
use schema::{Keyspace, Member, ViewSource};
use sql::{Literal, Name, PrimaryKey};
use types::{CqlType, UserType};

use crate::kept;
use crate::system::{DescribedIndex, DescribedTable, INDEX_CLASS_OPTION};
use crate::view::where_clause;

/// Formats CREATE KEYSPACE. For a system keyspace, the statement is wrapped in a comment.
pub(super) fn keyspace_text(name: &str, keyspace: Option<&Keyspace>, members: &[Member]) -> String {
    let Some(keyspace) = keyspace else {
        let create = format!(
            "CREATE KEYSPACE {name} WITH replication = {{'class': 'LocalStrategy'}}\n    \
             AND durable_writes = true;"
        );
        return within_comment("Keyspace", name, &create);
    };
    let replication = replication(&keyspace.strategy, members);
    let mut options = vec![
        format!("replication = {{{replication}}}"),
        format!("durable_writes = {}", keyspace.durable_writes),
    ];
    options.extend(keyspace.conflict.map(|mode| format!("conflict = '{}'", mode.name())));
    options.extend(keyspace.sloppy_quorum.map(|is_sloppy| format!("sloppy_quorum = {is_sloppy}")));
    format!("CREATE KEYSPACE {} WITH {};", Name::new(name), options.join("\n    AND "))
}

/// Omits data centers that hold no replicas. CREATE KEYSPACE refuses those that have no nodes.
fn replication(strategy: &Strategy, members: &[Member]) -> String {
    let pair = |name: &str, value: &str| format!("{}: {}", literal(name), literal(value));
    match strategy {
        Strategy::Simple { replication_factor } => [
            pair("class", "SimpleStrategy"),
            pair("replication_factor", &replication_factor.to_string()),
        ]
        .join(", "),
        Strategy::NetworkTopology(factors) => {
            let class = pair("class", "NetworkTopologyStrategy");
            let exists = |name: &str| members.iter().any(|member| member.datacenter == name);
            let factors = factors.iter().filter(|(name, factor)| **factor > 0 && exists(name));
            let factors = factors.map(|(name, factor)| pair(name, &factor.to_string()));
            [class].into_iter().chain(factors).collect::<Vec<_>>().join(", ")
        }
    }
}

/// Formats CREATE TABLE with its options. For a system table, the statement is wrapped in a
/// comment.
pub(super) fn table_text(table: &DescribedTable<'_>) -> String {
    let name = format!("{}.{}", Name::new(table.keyspace), Name::new(table.name));
    let create = format!("CREATE TABLE {name} (\n{}\n) WITH {};", columns(table), options(table));
    if table.handling.is_none() { within_comment("Table", &name, &create) } else { create }
}

/// Formats CREATE MATERIALIZED VIEW with its options.
pub(super) fn view_text(view: &DescribedTable<'_>, source: &ViewSource) -> String {
    let [keyspace, name, base] =
        [view.keyspace, view.name, source.base.name.as_str()].map(Name::new);
    // `*` would be refused if the base table has gained a static column.
    let selected = if source.view.selected.is_none() && source.base.statics().next().is_none() {
        "*".to_owned()
    } else {
        let names = view.columns.iter().map(|column| Name::new(column.name).to_string());
        names.collect::<Vec<_>>().join(", ")
    };
    format!(
        "CREATE MATERIALIZED VIEW {keyspace}.{name} AS\n    SELECT {selected}\n    \
         FROM {keyspace}.{base}\n    WHERE {}\n    {}\n WITH {};",
        where_clause(source),
        primary_key(view),
        options(view)
    )
}

/// Formats CREATE INDEX with its class and options.
pub(super) fn index_text(index: &DescribedIndex<'_>) -> String {
    let [name, keyspace, table] = [index.name, index.keyspace, index.table].map(Name::new);
    let definition = format!("INDEX {name} ON {keyspace}.{table} ({})", index.target);
    let Some(class) = index.class().map(literal) else { return format!("CREATE {definition};") };
    let options = index.options.iter().filter(|(name, _)| *name != INDEX_CLASS_OPTION);
    let options = options.map(|(name, value)| format!("{}: {}", literal(name), literal(value)));
    let options = options.collect::<Vec<_>>().join(", ");
    if options.is_empty() {
        format!("CREATE CUSTOM {definition} USING {class};")
    } else {
        format!("CREATE CUSTOM {definition} USING {class} WITH OPTIONS = {{{options}}};")
    }
}

/// Formats CREATE TYPE with the first `fields` fields.
pub(super) fn type_text(user: &UserType, fields: usize) -> String {
    let field = |(name, kind): (&str, &CqlType)| format!("    {} {kind}", Name::new(name));
    let fields: Vec<_> = user.fields().take(fields).map(field).collect();
    format!("CREATE TYPE {} (\n{}\n);", type_name(user), fields.join(",\n"))
}

/// Formats the ALTER TYPE that adds a field.
pub(super) fn added_field_text(user: &UserType, (name, kind): (&str, &CqlType)) -> String {
    format!("ALTER TYPE {} ADD {} {kind};", type_name(user), Name::new(name))
}

fn type_name(user: &UserType) -> String {
    format!("{}.{}", Name::new(user.keyspace.as_str()), Name::new(user.name.as_str()))
}

/// Formats the columns and the primary key, one per line.
fn columns(table: &DescribedTable<'_>) -> String {
    let key = primary_key(table);
    let is_single = key.partition.len() == 1 && key.clustering.is_empty();
    let mut lines = Vec::new();
    for column in &table.columns {
        let mut line = format!("    {} {}", Name::new(column.name), column.ty);
        if is_single && column.kind == "partition_key" {
            line.push_str(" PRIMARY KEY");
        }
        if column.kind == "static" {
            line.push_str(" static");
        }
        lines.push(line);
    }
    if !is_single {
        lines.push(format!("    {key}"));
    }
    lines.join(",\n")
}

fn primary_key(table: &DescribedTable<'_>) -> PrimaryKey {
    let names = |kind: &str| {
        let columns = table.columns.iter().filter(|column| column.kind == kind);
        columns.map(|column| Name::new(column.name)).collect::<Vec<_>>()
    };
    PrimaryKey { partition: names("partition_key"), clustering: names("clustering") }
}

fn options(table: &DescribedTable<'_>) -> String {
    let mut options = Vec::new();
    options.extend(table.is_compact().then(|| "COMPACT STORAGE".to_owned()));
    let clustering = table.columns.iter().filter(|column| column.kind == "clustering");
    let mut orders = String::new();
    for column in clustering {
        let between = if orders.is_empty() { "" } else { ", " };
        let order = column.order.to_ascii_uppercase();
        // Writing to a `String` cannot fail.
        let _ = write!(orders, "{between}{} {order}", Name::new(column.name));
    }
    if !orders.is_empty() {
        options.push(format!("CLUSTERING ORDER BY ({orders})"));
    }
    if let Some(handling) = &table.handling {
        options.push(format!("conflict = '{}'", handling.conflict.name()));
        options.push(format!("sloppy_quorum = {}", handling.sloppy_quorum));
    }
    if table.options.is_some() {
        options.push(format!("speculative_retry = '{}'", table.speculative_retry));
    }
    options.push(format!("comment = {}", literal(table.comment)));
    if table.default_ttl > 0 {
        options.push(format!("default_time_to_live = {}", table.default_ttl));
    }
    let is_shown = |name: &str| name != kept::ID && name != schema::COMPACT_STORAGE;
    let kept = table.options.into_iter().flatten().filter(|(name, _)| is_shown(name));
    options.extend(kept.map(|(name, value)| format!("{name} = {value}")));
    options.join("\n    AND ")
}

fn literal(text: &str) -> Literal {
    Literal::Text(text.to_owned())
}

fn within_comment(kind: &str, name: &str, create: &str) -> String {
    format!(
        "/*\nWarning: {kind} {name} is a system object and cannot be created with CQL.\n\
         Structure, for reference:\n{create}\n*/"
    )
}
