//! The heaviest legal statements of each kind, and the tables for them.

use harness::Consistency::{self, LocalOne, Quorum};
use harness::TestRng;

pub(super) const SCHEMA: &[&str] = &[
    "CREATE TABLE app.light (k int PRIMARY KEY, v int) WITH conflict = 'lww'",
    "CREATE TABLE app.small (p int, n int, c int, PRIMARY KEY (p, n)) WITH conflict = 'lww'",
    "CREATE INDEX ON app.small (c) USING 'sai'",
    "CREATE TABLE app.wide (p int, n int, v text, PRIMARY KEY (p, n)) WITH conflict = 'lww'",
    "CREATE TABLE app.vectors (k int PRIMARY KEY, v vector<float, 256>) WITH conflict = 'lww'",
    "CREATE INDEX ON app.vectors (v) USING 'sai'",
    "CREATE TABLE app.merged (k int PRIMARY KEY, marks set<text>, v text) WITH conflict = 'merge'",
    "CREATE TABLE app.siblings (k int PRIMARY KEY, c int, v text) WITH conflict = 'siblings'",
    "CREATE TABLE app.elements (k int PRIMARY KEY, marks set<text>) WITH conflict = 'merge'",
    "CREATE TABLE app.guarded (k int PRIMARY KEY, marks set<text>, v text) WITH conflict = 'lww'",
    "CREATE TABLE app.counted (k int PRIMARY KEY, n counter, v text)",
    "CREATE TABLE app.inserted (k int PRIMARY KEY, marks set<text>, v text) WITH conflict = 'lww'",
    "CREATE TABLE app.batched (k int PRIMARY KEY, marks set<text>, v text) WITH conflict = 'lww'",
    "CREATE TABLE app.expanded (k int PRIMARY KEY, marks set<text>, v text) WITH conflict = 'lww'",
    "CREATE TABLE app.deleted (p int, n int, c int, PRIMARY KEY (p, n)) WITH conflict = 'merge'",
];

/// Overloaded nodes refuse repairs too.
pub(super) const WARNINGS: &[&str] = &["anti-entropy is behind"];

const LARGE_ROWS: usize = 64;
const MB: usize = 1_000_000;

/// One kind of heavy client.
pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) in_flight: i16,
    pub(super) level: Consistency,
    /// Returns the statement with a number.
    pub(super) statement: fn(usize, &mut TestRng) -> String,
    pub(super) effect: Effect,
}

/// What a statement leaves.
#[derive(PartialEq, Eq)]
pub(super) enum Effect {
    None,
    /// Something that later statements replace.
    Overwritten,
    /// Its number, in the set that this query shows.
    Marks(&'static str),
    /// An increment of the counter that this query shows.
    Counts(&'static str),
}

static KINDS: &[Kind] = &[
    read("count", 20, LocalOne, |_, _| "SELECT count(*) FROM app.small".into()),
    read("filter", 20, Quorum, |_, _| "SELECT * FROM app.small WHERE n < 0 ALLOW FILTERING".into()),
    read("group", 20, LocalOne, |_, _| "SELECT p, sum(c) FROM app.small GROUP BY p".into()),
    read("index", 20, Quorum, |_, _| "SELECT * FROM app.small WHERE c = 1".into()),
    read("nearest", 20, LocalOne, |number, _| {
        format!("SELECT k FROM app.vectors ORDER BY v ANN OF {} LIMIT 1000", vector(number))
    }),
    read("keys", 20, Quorum, |_, _| {
        format!("SELECT * FROM app.light WHERE k IN ({})", list(5_000, |k| k.to_string()))
    }),
    read("page", 1_000, Quorum, |_, _| "SELECT * FROM app.wide WHERE p = 0".into()),
    read("row", 1_000, Quorum, |_, rng| {
        format!("SELECT * FROM app.merged WHERE k = {}", rng.below(LARGE_ROWS))
    }),
    write("merge", 900, Effect::Marks("SELECT marks FROM app.merged"), |number, rng| {
        let key = rng.below(LARGE_ROWS);
        format!("UPDATE app.merged SET marks = marks + {{'{number}'}} WHERE k = {key}")
    }),
    write("siblings", 900, Effect::Overwritten, |number, rng| {
        let key = rng.below(LARGE_ROWS);
        format!("UPDATE app.siblings USING CONTEXT null SET c = {number} WHERE k = {key}")
    }),
    write("elements", 200, Effect::Marks("SELECT marks FROM app.elements"), |number, _| {
        format!("UPDATE app.elements SET marks = marks + {{'{number}'}} WHERE k = 0")
    }),
    write("conditional", 200, Effect::Marks("SELECT marks FROM app.guarded"), |number, rng| {
        let key = rng.below(LARGE_ROWS);
        format!("UPDATE app.guarded SET marks = marks + {{'{number}'}} WHERE k = {key} IF EXISTS")
    }),
    write("returning", 200, Effect::Counts("SELECT n FROM app.counted WHERE k = 0"), |_, _| {
        "UPDATE app.counted SET n = n + 1 WHERE k = 0 RETURNING n, v".into()
    }),
    write("value", 20, Effect::Marks("SELECT marks FROM app.inserted"), |number, rng| {
        marking("inserted", &rng.below(8).to_string(), number, &text((1 + rng.below(15)) * MB))
    }),
    write("batch", 20, Effect::Marks("SELECT marks FROM app.batched"), |number, _| {
        let value = text(30_000);
        let updates = (0..100).map(|key| marking("batched", &key.to_string(), number, &value));
        format!("BEGIN BATCH {} APPLY BATCH", updates.collect::<String>())
    }),
    write("expansion", 20, Effect::Marks("SELECT marks FROM app.expanded"), |number, _| {
        marking("expanded", &list(500, |key| key.to_string()), number, &text(30_000))
    }),
    write("delete", 20, Effect::Overwritten, |number, rng| match rng.below(4) {
        0 => format!("DELETE FROM app.deleted WHERE p = {}", number % 8),
        _ => format!(
            "UPDATE app.deleted SET c = 1 WHERE p = {} AND n IN ({})",
            number % 8,
            list(2_000, |n| n.to_string())
        ),
    }),
];

/// Returns the kinds that `OVERLOAD_KINDS` names, or all.
#[expect(clippy::disallowed_methods, reason = "the variable selects what the test runs")]
pub(super) fn selected() -> impl Iterator<Item = &'static Kind> {
    let names = std::env::var("OVERLOAD_KINDS").unwrap_or_default();
    KINDS.iter().filter(move |kind| names.is_empty() || names.split(',').any(|it| it == kind.name))
}

/// Returns the statements that fill the tables.
pub(super) fn rows() -> impl Iterator<Item = String> {
    let numbers = list(500, |n| n.to_string());
    let small = (0..60).map(move |p| {
        format!("UPDATE app.small SET c = {} WHERE p = {p} AND n IN ({numbers})", p % 4)
    });
    let wide = (0..300)
        .map(|n| format!("INSERT INTO app.wide (p, n, v) VALUES (0, {n}, '{}')", text(10_000)));
    let vectors =
        (0..3_000).map(|k| format!("INSERT INTO app.vectors (k, v) VALUES ({k}, {})", vector(k)));
    let large = |table: &'static str, rows| {
        (0..rows).map(move |k| format!("UPDATE app.{table} SET v = '{}' WHERE k = {k}", text(MB)))
    };
    let large = ["merged", "siblings", "guarded"]
        .into_iter()
        .flat_map(move |table| large(table, LARGE_ROWS))
        .chain(large("counted", 1));
    let elements = list(30_000, |n| format!("'element {n}'"));
    let elements = format!("INSERT INTO app.elements (k, marks) VALUES (0, {{{elements}}})");
    small.chain(wide).chain(vectors).chain(large).chain([elements])
}

const fn read(
    name: &'static str,
    in_flight: i16,
    level: Consistency,
    statement: fn(usize, &mut TestRng) -> String,
) -> Kind {
    Kind { name, in_flight, level, statement, effect: Effect::None }
}

const fn write(
    name: &'static str,
    in_flight: i16,
    effect: Effect,
    statement: fn(usize, &mut TestRng) -> String,
) -> Kind {
    Kind { name, in_flight, level: Quorum, statement, effect }
}

fn marking(table: &str, keys: &str, number: usize, value: &str) -> String {
    format!(
        "UPDATE app.{table} SET marks = marks + {{'{number}'}}, v = '{value}' WHERE k IN ({keys});"
    )
}

fn list(count: usize, item: impl FnMut(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

fn text(bytes: usize) -> String {
    "0123456789".repeat(bytes / 10)
}

fn vector(seed: usize) -> String {
    let mut rng = TestRng::of(seed as u64);
    format!("[{}]", list(256, |_| rng.below(100).to_string()))
}
