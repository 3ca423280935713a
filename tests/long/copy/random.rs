//! Property: any table makes the round trip through every format. `COPY_SEED` selects other schemas
//! and rows.

pub(crate) mod schema;

use anyhow::{Context as _, Result, ensure};
use harness::random::TestRng;
use harness::{Client, cql};

use super::Place;
use schema::Schema;

/// The number of random tables.
const TABLES: usize = 24;

/// Returns the bytes of all versions of all rows and static columns, in the order of the table.
fn content(client: &mut Client, schema: &Schema) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for select in schema.selects() {
        let rows = client.rows(&select)?;
        for row in &rows.cells {
            let cells = row.iter().map(|cell| cell.as_deref().map(cql::blob_literal));
            lines.push(format!("{:?}", cells.collect::<Vec<_>>()));
        }
    }
    Ok(lines)
}

fn round_trip(place: &Place, client: &mut Client, schema: &Schema, turn: usize) -> Result<()> {
    let (table, before) = (&schema.table, content(client, schema)?);
    ensure!(!before.is_empty(), "the table is empty");
    let more = [
        "HEADER = true AND DIALECT = 'spreadsheet'",
        "DELIMITER = ';' AND NULL = 'N/A'",
        "ESCAPE = '\"'",
    ];
    let more = more[turn % more.len()];
    let contexts = format!("SIBLINGS = {}", schema.keeps_siblings);
    let copies = [
        "'t.csv'".to_owned(),
        format!("'t.jsonl' WITH {contexts}"),
        format!("'more.csv' WITH {more} AND {contexts}"),
    ];
    let exports = copies.iter().map(|copy| {
        let word = if copy.contains("WITH") { "AND" } else { "WITH" };
        format!("COPY {table} TO {copy} {word} PAGESIZE = 3")
    });
    place.run(&exports.collect::<Vec<_>>().join("; "))?;
    for copy in copies {
        client.run(&format!("TRUNCATE {table}"))?;
        // The second import finds every row present, and must change nothing.
        place.run(&format!("COPY {table} FROM {copy}; COPY {table} FROM {copy}"))?;
        let after = content(client, schema)?;
        let difference = before.iter().zip(&after).find(|(before, after)| before != after);
        ensure!(
            before == after,
            "{copy}: {} rows of {}; {difference:#?}",
            after.len(),
            before.len()
        );
    }
    Ok(())
}

#[test]
fn random_tables_make_the_round_trip() -> Result<()> {
    #[expect(clippy::disallowed_methods, reason = "a user can try other seeds")]
    let seed = std::env::var("COPY_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let mut rng = TestRng::of(seed);
    let place = Place::single("copy-random", &[])?;
    let mut client = place.cluster.nodes()[0].client()?;
    for turn in 0..TABLES {
        let schema = Schema::random(&mut rng, turn);
        let statements = [schema.definitions.clone(), schema.writes(&mut rng)].concat();
        statements.iter().try_for_each(|statement| client.run(statement))?;
        round_trip(&place, &mut client, &schema, turn)
            .with_context(|| format!("COPY_SEED={seed}:\n{}", statements.join(";\n")))?;
    }
    place.finish()
}
