//! Property: the Rust driver's `change` gives a column of any type the value that plain CQL gives
//! it, and does not write the other columns. A renewal changes no value. `EDITS_SEED` selects other
//! types and values.

use anyhow::{Context as _, Result, ensure};
use driver::Session;
use harness::{Client, Cluster, TestRng, wait};
use scylla::deserialize::row::{ColumnIterator, DeserializeRow};
use scylla::deserialize::{DeserializationError, TypeCheckError};
use scylla::frame::response::result::ColumnSpec;
use scylla::serialize::SerializationError;
use scylla::serialize::row::{RowSerializationContext, SerializeRow};
use scylla::serialize::writers::RowWriter;
use scylla::value::{CqlValue, Row};

use crate::copy::random::schema::{Kind, every_kind};

const ROUNDS: i32 = 12;

/// All columns of any table, sorted by name.
#[derive(Default)]
struct AnyRow(Vec<Option<CqlValue>>);

impl<'frame, 'metadata> DeserializeRow<'frame, 'metadata> for AnyRow {
    fn type_check(_: &[ColumnSpec<'_>]) -> Result<(), TypeCheckError> {
        Ok(())
    }

    fn deserialize(row: ColumnIterator<'frame, 'metadata>) -> Result<Self, DeserializationError> {
        Row::deserialize(row).map(|row| Self(row.columns))
    }
}

impl SerializeRow for AnyRow {
    fn serialize(
        &self,
        context: &RowSerializationContext<'_>,
        writer: &mut RowWriter<'_>,
    ) -> Result<(), SerializationError> {
        self.0.serialize(context, writer)
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

struct Column {
    name: String,
    type_name: String,
    kind: Kind,
}

#[tokio::test]
async fn an_edit_of_any_type_equals_plain_cql_and_leaves_the_other_columns() -> Result<()> {
    let mut rng = TestRng::of(wait::count_of("EDITS_SEED", 1)?.try_into()?);
    let cluster = Cluster::builder("edited-types").nodes(1).seeds(0).start()?;
    let (definitions, kinds) = every_kind(&mut rng);
    cluster.define_app(1, &definitions.iter().map(String::as_str).collect::<Vec<_>>())?;
    let mut columns = Vec::new();
    for (at, kind) in kinds.into_iter().enumerate() {
        let type_name = kind.name(rng.below(4) == 0);
        columns.push(Column { name: format!("c{at:03}"), type_name, kind });
    }
    let session = Session::builder().contact(cluster.addresses()[0].to_string()).connect().await?;
    let mut client = cluster.nodes()[0].client()?;
    let parts = listed(&columns, |column| format!("{} {}", column.name, column.type_name));
    for mode in ["siblings", "merge", "lww"] {
        let table = format!("app.{mode} (k int PRIMARY KEY, {parts}) WITH conflict = '{mode}'");
        client.run(&format!("CREATE TABLE {table}"))?;
        for k in 1..=ROUNDS {
            let compared = compare(&session, &mut client, &mut rng, &columns, mode, k).await;
            compared.with_context(|| format!("round {k} on a {mode} table"))?;
        }
    }
    drop(session);
    cluster.finish()
}

/// Fills two rows alike. Edits row `-k` with CQL, and row `k` with the driver.
async fn compare(
    session: &Session,
    client: &mut Client,
    rng: &mut TestRng,
    columns: &[Column],
    mode: &str,
    k: i32,
) -> Result<()> {
    let names = listed(columns, |column| column.name.clone());
    let values = listed(columns, |column| literal(rng, column));
    for k in [k, -k] {
        let insert = format!("INSERT INTO app.{mode} (k, {names}) VALUES ({k}, {values})");
        client.run(&format!("{insert} USING TTL 86400"))?;
    }
    let edited: Vec<usize> = (0..columns.len()).filter(|_| rng.below(2) == 0).collect();
    let set = listed(&edited, |at| assignment(rng, &columns[*at]));
    // With a condition, the write needs no context.
    client.run(&format!("UPDATE app.{mode} SET {set} WHERE k = -{k} IF EXISTS"))?;

    // All columns of a sibling have one write time, so only their expiries can be compared.
    let function = if mode == "siblings" { "expiry" } else { "max_writetime" };
    let stamps = listed(columns, |column| format!("{function}({})", column.name));
    let mut select = |selectors: &str, k: i32| {
        let mut rows = client.rows(&format!("SELECT {selectors} FROM app.{mode} WHERE k = {k}"))?;
        ensure!(rows.count() == 1, "{} versions", rows.count());
        Ok(rows.cells.remove(0))
    };
    let stamps_before = select(&stamps, k)?;
    let table = session.table(format!("app.{mode}"));
    let model = table.key((-k,)).read::<AnyRow>().await?;
    let model = model.newest().context("the row is missing")?;
    let edit = |row: &mut AnyRow| {
        for at in &edited {
            row.0[*at].clone_from(&model.0[*at]);
        }
    };
    table.key((k,)).change(edit).await?;

    let found = select(&names, k)?;
    let wanted = select(&names, -k)?;
    let stamps_after = select(&stamps, k)?;
    for (at, Column { type_name, .. }) in columns.iter().enumerate() {
        ensure!(found[at] == wanted[at], "{type_name}: {:?}, not {:?}", found[at], wanted[at]);
        let is_kept = stamps_before[at] == stamps_after[at];
        ensure!(is_kept || edited.contains(&at), "an untouched {type_name} was written");
    }

    let mut lists = Vec::new();
    if mode == "lww" {
        // This mode cannot renew a list.
        lists.extend((0..columns.len()).filter(|at| columns[*at].type_name.starts_with("list<")));
    }
    let clear_lists = |row: &mut AnyRow| lists.iter().for_each(|at| row.0[*at] = None);
    table.ttl(0).key((k,)).change(clear_lists).await?;
    let renewed = select(&names, k)?;
    let expiries = select(&listed(columns, |column| format!("expiry({})", column.name)), k)?;
    for (at, Column { type_name, .. }) in columns.iter().enumerate() {
        ensure!(renewed[at] == found[at] || lists.contains(&at), "a renewed {type_name} differs");
        ensure!(expiries[at].is_none(), "a {type_name} was not renewed");
    }
    Ok(())
}

fn literal(rng: &mut TestRng, column: &Column) -> String {
    let may_be_void = column.type_name.starts_with("frozen<");
    if rng.below(6) == 0 { "null".to_owned() } else { column.kind.literal(rng, may_be_void) }
}

fn assignment(rng: &mut TestRng, column: &Column) -> String {
    let operators: &[&str] = match column.type_name.split('<').next() {
        Some("set" | "list") => &["=", "+=", "-="],
        Some("map") => &["=", "+="],
        _ => &["="],
    };
    match *rng.of_these(operators) {
        "=" => format!("{} = {}", column.name, literal(rng, column)),
        operator => format!("{} {operator} {}", column.name, column.kind.literal(rng, false)),
    }
}

fn listed<T>(items: &[T], show: impl FnMut(&T) -> String) -> String {
    items.iter().map(show).collect::<Vec<_>>().join(", ")
}
