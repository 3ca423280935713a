//! Export and import of values of every type.

use anyhow::{Result, ensure};
use harness::python::{CQLSH, Python};

use super::Place;
use super::cqlsh::cqlsh;

/// Returns a table with every type. The types that cqlsh cannot copy come last.
fn create(table: &str) -> String {
    format!(
        "CREATE TABLE app.{table} (k int PRIMARY KEY, a ascii, b bigint, c blob, d boolean, e decimal, \
         f double, g float, h inet, i smallint, j text, l time, m timestamp, n timeuuid, o tinyint, \
         p uuid, q varint, r list<int>, s set<text>, t map<text, int>, u frozen<list<text>>, v date, \
         y tuple<int, text>, z duration) WITH conflict = 'lww'"
    )
}

const ROWS: [&str; 4] = [
    "INSERT INTO app.t (k, a, b, c, d, e, f, g, h, i, j, l, m, n, o, p, q, r, s, t, u, v, y, z) VALUES \
     (1, 'a,b', -9223372036854775808, 0x00ff, true, -12.50, 0.1, 1.5, '127.0.0.1', -32768, \
     'it''s \"q\", a\\b ☃', '04:05:06.000000007', '2011-02-03 04:05:06.789+0000', \
     50554d6e-29bb-11e5-b345-feff819cdc9f, -128, 550e8400-e29b-41d4-a716-446655440000, \
     123456789012345678901234567890, [3, 1, 2], {'it''s', 'b, c', '}'}, {'x: y': 1, 'z': 2}, \
     ['', 'one'], '2011-02-03', (7, 'it''s'), 1y2mo3d4h)",
    "INSERT INTO app.t (k, a, c, f, g, h, j, r, t, y) VALUES \
     (2, '', 0x, NaN, -Infinity, '::1', '', [blobAsInt(0x), 1], {'': blobAsInt(0x)}, (null, 'b'))",
    "INSERT INTO app.t (k) VALUES (3)",
    "INSERT INTO app.t (k, j, m) VALUES (4, '\nline\r\nline\t\\', -62135596800000)",
];

fn place(name: &str, others: &[&str]) -> Result<Place> {
    let tables: Vec<String> = ["t"].iter().chain(others).map(|table| create(table)).collect();
    let place = Place::new(name, &tables.iter().map(String::as_str).collect::<Vec<_>>())?;
    let mut client = place.cluster.nodes()[0].client()?;
    ROWS.iter().try_for_each(|row| client.run(row))?;
    Ok(place)
}

#[test]
fn every_type_round_trips_through_both_formats() -> Result<()> {
    let place = place("copy-types", &["csv", "json"])?;
    place.run("COPY app.t TO 't.csv'")?;
    place.run("COPY app.t TO 't.jsonl'")?;
    place.run("COPY app.csv FROM 't.csv'")?;
    place.run("COPY app.json FROM 't.jsonl'")?;
    for table in ["csv", "json"] {
        place.run(&format!("COPY app.{table} TO 'again.csv'"))?;
        let (first, again) = (place.read("t.csv")?, place.read("again.csv")?);
        ensure!(first == again, "{table}:\n{first}\n{again}");
    }
    place.finish()
}

/// cqlsh cannot import durations, nulls in tuples or line breaks, and reads empty text as null.
#[test]
fn cqlsh_reads_what_we_write_of_every_type_that_it_can_read() -> Result<()> {
    let place = place("copy-types-cqlsh", &["theirs"])?;
    let python = Python::with(CQLSH)?;
    let columns = "(k, b, c, d, e, f, g, h, i, j, l, m, n, o, p, q, r, s, t, v)";
    let mut client = place.cluster.nodes()[0].client()?;
    for key in [2, 4] {
        client.run(&format!("DELETE FROM app.t WHERE k = {key}"))?;
    }
    place.run(&format!("COPY app.t {columns} TO 'ours.csv'"))?;
    cqlsh(&place, &python, &format!("COPY app.theirs {columns} FROM 'ours.csv'"))?;
    place.wait_equal()?;
    place.run(&format!("COPY app.theirs {columns} TO 'theirs.csv'"))?;
    let (ours, theirs) = (place.read("ours.csv")?, place.read("theirs.csv")?);
    ensure!(ours == theirs, "{ours}\n{theirs}");
    place.finish()
}
