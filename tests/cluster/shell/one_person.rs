//! A seeded property test of one person's random writes, as a script and through a stock driver.
//!
//! After each request, the table equals a model without siblings. Or the request was refused, and
//! changed nothing. The checks use SELECT JSON, from which the shell takes no contexts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context as _, Result, bail, ensure};
use harness::commands::run_on;
use harness::{Cluster, TestRng, place};
use scylla::errors::{DbError, ExecutionError, RequestAttemptError};
use serde_json::{Value as Json, json};
use types::ROW_EXISTS;

const TABLE: &str = "CREATE TABLE app.t (k int, c int, \
    rv int, rw int, rset set<int>, rmap map<int, int>, rlist list<int>, \
    sv int STATIC, sw int STATIC, sset set<int> STATIC, smap map<int, int> STATIC, \
    slist list<int> STATIC, PRIMARY KEY (k, c))";
const SESSIONS: usize = 12;
const REQUESTS: usize = 40;

#[test]
fn a_script_equals_the_model_or_is_refused() -> Result<()> {
    let cluster = Cluster::builder("one-person-script").start_app(&[TABLE])?;
    let home = place::scratch("one-person-script")?;
    let file = home.path().join("script.cql").display().to_string();
    let mut random = TestRng::new("the requests");
    let mut tally = Tally::default();
    for number in 0..SESSIONS {
        let mut session = Session::new(number);
        let mut other = cluster.nodes()[0].client()?;
        session.fill(&mut random).iter().try_for_each(|insert| other.run(insert))?;
        let requests = session.requests(&mut random);
        let checks = format!("{}; SELECT 0 AS done;", session.checks().join("; "));
        let mut rest = requests.as_slice();
        let mut refused: Option<(&Request, String)> = None;
        // A refusal ends a script. The next one checks its effect, and continues.
        loop {
            let lines = rest.iter().map(|request| format!("{}; {checks}\n", request.text));
            fs::write(&file, format!("{checks}\n{}", lines.collect::<String>()))?;
            let said = run_on(cluster.addresses()[0], &["shell", "--format", "json", "-f", &file])?;
            let tables = printed_tables(&said.stdout)?;
            let (first, tables) = tables.split_first().context(said.stderr.clone())?;
            if let Some((request, refusal)) = refused.take() {
                ensure!(request.has_computed_key, "{}: {refusal}", request.text);
                session.check(request, Some(&refusal), first, &mut tally)?;
            }
            for (request, table) in rest.iter().zip(tables) {
                session.check(request, None, table, &mut tally)?;
            }
            if said.status.success() {
                ensure!(tables.len() == rest.len() && said.stderr.is_empty(), "{}", said.stderr);
                break;
            }
            refused = Some((&rest[tables.len()], said.stderr));
            rest = &rest[tables.len() + 1..];
        }
    }
    ensure!(tally.replacing > 0 && tally.unchanging > 0 && tally.refused > 0, "{tally:?}");
    cluster.finish()
}

#[tokio::test]
async fn a_stock_driver_equals_the_model_or_is_refused() -> Result<()> {
    let cluster = Cluster::builder("one-person-driver").start_app(&[TABLE])?;
    let driver = cluster.scylla_session().await?;
    let mut random = TestRng::new("the requests");
    let mut tally = Tally::default();
    for number in 0..SESSIONS {
        let mut session = Session::new(number);
        for insert in session.fill(&mut random) {
            driver.query_unpaged(insert, ()).await?;
        }
        for request in session.requests(&mut random) {
            let refusal = match driver.query_unpaged(request.text.as_str(), ()).await {
                Ok(_) => None,
                Err(ExecutionError::LastAttemptError(RequestAttemptError::DbError(
                    DbError::Invalid,
                    message,
                ))) => Some(message),
                Err(error) => bail!("{}: {error}", request.text),
            };
            let mut table = Vec::new();
            for select in session.checks() {
                let result = driver.query_unpaged(select, ()).await?.into_rows_result()?;
                for row in result.rows::<(&str,)>()? {
                    table.push(serde_json::from_str(row?.0)?);
                }
            }
            session.check(&request, refusal.as_deref(), &table, &mut tally)?;
        }
    }
    ensure!(tally.creating > 0 && tally.unchanging > 0 && tally.refused > 0, "{tally:?}");
    assert_eq!(tally.replacing, 0, "without a context, no write replaces a live row");
    cluster.finish()
}

/// Returns the rows of each check that a script has completed.
fn printed_tables(stdout: &str) -> Result<Vec<Vec<Json>>> {
    let mut tables = Vec::new();
    let mut table = Vec::new();
    for line in stdout.lines() {
        let row: Json = serde_json::from_str(line)?;
        if let Some(text) = row["[json]"].as_str() {
            table.push(serde_json::from_str(text)?);
        } else if row.get("done").is_some() {
            tables.push(std::mem::take(&mut table));
        }
    }
    Ok(tables)
}

/// Counts refusals, and the outcomes of single statements that write columns.
#[derive(Debug, Default)]
struct Tally {
    replacing: usize,
    creating: usize,
    unchanging: usize,
    refused: usize,
}

/// The values of `k` and `c`. The static columns are the row without `c`.
type Key = (usize, Option<usize>);
type Model = BTreeMap<Key, Row>;

/// The regular or the static columns, whose names begin with `r` or `s`.
#[derive(Debug, Clone, Default, PartialEq)]
struct Row {
    has_marker: bool,
    v: Option<usize>,
    w: Option<usize>,
    set: BTreeSet<usize>,
    map: BTreeMap<usize, usize>,
    list: Vec<usize>,
}

impl Row {
    fn json(&self, (k, c): Key) -> Json {
        let or_null = |is_empty: bool, value: Json| if is_empty { Json::Null } else { value };
        json!({
            "k": k, "c": c, "v": self.v, "w": self.w,
            "set": or_null(self.set.is_empty(), json!(self.set)),
            "map": or_null(self.map.is_empty(), json!(self.map)),
            "list": or_null(self.list.is_empty(), json!(self.list)),
        })
    }
}

/// An assignment or a deletion, and its effect. `_` stands for `r` or `s`, and `#` for `n`.
type Edit = (&'static str, fn(&mut Row, usize));

const ASSIGNMENTS: [Edit; 10] = [
    ("_v = #", |row, n| row.v = Some(n)),
    ("_w = #", |row, n| row.w = Some(n)),
    ("_v = null", |row, _| row.v = None),
    ("_set = {#}", |row, n| row.set = [n].into()),
    ("_set = _set + {#}", |row, n| _ = row.set.insert(n)),
    ("_set = _set - {#}", |row, n| _ = row.set.remove(&n)),
    ("_map[#] = 7", |row, n| _ = row.map.insert(n, 7)),
    ("_map = _map + {0: #}", |row, n| _ = row.map.insert(0, n)),
    ("_list = _list + [#]", |row, n| row.list.push(n)),
    ("_list = _list - [#]", |row, n| row.list.retain(|item| *item != n)),
];

const DELETIONS: [Edit; 5] = [
    ("_v", |row, _| row.v = None),
    ("_v, _w", |row, _| (row.v, row.w) = (None, None)),
    ("_set", |row, _| row.set.clear()),
    ("_map[#]", |row, n| _ = row.map.remove(&n)),
    ("_list", |row, _| row.list.clear()),
];

/// What a statement does to one row.
enum Effect {
    Edit(fn(&mut Row, usize), usize),
    Remove,
}

/// A statement or a batch.
#[derive(Default)]
struct Request {
    text: String,
    effects: Vec<(Key, Effect)>,
    is_batch: bool,
    /// Whether the shell cannot tell a key, and so cannot read that row first.
    has_computed_key: bool,
}

impl Request {
    /// Adds a random write to these partitions, and returns its text.
    fn write(&mut self, random: &mut TestRng, partitions: &[usize]) -> String {
        let partitions =
            if random.below(4) == 0 { partitions } else { &[*random.of_these(partitions)] };
        let c = random.below(3);
        let rows: &[usize] = if random.below(4) == 0 { &[c, (c + 1) % 3] } else { &[c] };
        let of_partitions = relation("k", partitions);
        let mut of_rows = format!("{of_partitions} AND {}", relation("c", rows));
        let mut add = |rows: &[Option<usize>], effect: &dyn Fn() -> Effect| {
            let keys = partitions.iter().flat_map(|k| rows.iter().map(|c| (*k, *c)));
            self.effects.extend(keys.map(|key| (key, effect())));
        };
        let rows: Vec<_> = rows.iter().copied().map(Some).collect();
        let kind = random.below(12);
        if kind < 3 {
            let (rows, relations) = match kind {
                0 => (rows, of_rows),
                1 => ((c..3).map(Some).collect(), format!("{of_partitions} AND c >= {c}")),
                _ => (vec![None, Some(0), Some(1), Some(2)], of_partitions),
            };
            add(&rows, &|| Effect::Remove);
            return format!("DELETE FROM app.t WHERE {relations}");
        }
        let is_deletion = kind < 6;
        let prefixes = *random.of_these(&[&["r"][..], &["r"], &["s"], &["r", "s"]]);
        let mut clauses = Vec::new();
        for prefix in prefixes {
            let edits: &[Edit] = if is_deletion { &DELETIONS } else { &ASSIGNMENTS };
            let (clause, edit) = *random.of_these(edits);
            let n = random.below(3);
            clauses.push(clause.replace('_', prefix).replace('#', &n.to_string()));
            add(if *prefix == "s" { &[None] } else { &rows }, &|| Effect::Edit(edit, n));
        }
        if random.below(6) == 0 {
            of_rows = of_rows.replace("c = ", "c = 0 + ");
        }
        let relations = if prefixes == ["s"] { of_partitions } else { of_rows };
        self.has_computed_key |= relations.contains('+');
        let clauses = clauses.join(", ");
        if is_deletion {
            format!("DELETE {clauses} FROM app.t WHERE {relations}")
        } else {
            format!("UPDATE app.t SET {clauses} WHERE {relations}")
        }
    }

    fn apply(&self, before: &Model) -> Model {
        let mut after = before.clone();
        for (key, effect) in &self.effects {
            match effect {
                Effect::Edit(edit, n) => edit(after.entry(*key).or_default(), *n),
                Effect::Remove => _ = after.remove(key),
            }
        }
        after.retain(|_, row| *row != Row::default());
        after
    }

    /// Returns the rows whose columns are written.
    fn edited(&self) -> impl Iterator<Item = &Key> {
        let edits = self.effects.iter().filter(|(_, effect)| matches!(effect, Effect::Edit(..)));
        edits.map(|(key, _)| key)
    }
}

fn relation(column: &str, values: &[usize]) -> String {
    match values {
        [only] => format!("{column} = {only}"),
        _ => format!("{column} IN ({}, {})", values[0], values[1]),
    }
}

/// The requests to two CQL partitions.
struct Session {
    partitions: [usize; 2],
    model: Model,
    /// The statements so far, for the message of a failure.
    history: Vec<String>,
}

impl Session {
    fn new(number: usize) -> Self {
        Self { partitions: [2 * number, 2 * number + 1], model: Model::new(), history: Vec::new() }
    }

    /// Returns the INSERTs of the rows that exist at the start.
    fn fill(&mut self, random: &mut TestRng) -> Vec<String> {
        for k in self.partitions {
            for c in [None, Some(0), Some(1), Some(2)].into_iter().filter(|_| random.below(3) > 0) {
                let row = Row { has_marker: c.is_some(), v: Some(0), ..Row::default() };
                self.model.insert((k, c), row);
                self.history.push(match c {
                    Some(c) => format!("INSERT INTO app.t (k, c, rv) VALUES ({k}, {c}, 0)"),
                    None => format!("INSERT INTO app.t (k, sv) VALUES ({k}, 0)"),
                });
            }
        }
        self.history.clone()
    }

    fn requests(&self, random: &mut TestRng) -> Vec<Request> {
        (0..REQUESTS).map(|_| self.request(random)).collect()
    }

    fn request(&self, random: &mut TestRng) -> Request {
        let mut request = Request::default();
        let k = *random.of_these(&self.partitions);
        let kind = random.below(10);
        request.is_batch = kind < 2;
        request.text = match kind {
            0 | 1 => {
                let (kind, partitions): (_, &[usize]) =
                    if kind == 0 { ("", &self.partitions) } else { ("UNLOGGED ", &[k]) };
                let count = 2 + random.below(2);
                let writes: Vec<_> =
                    (0..count).map(|_| request.write(random, partitions)).collect();
                format!("BEGIN {kind}BATCH {}; APPLY BATCH", writes.join("; "))
            }
            2 | 3 => {
                let columns = *random.of_these(&["*", "rv", "rw, sw", "DISTINCT k, sv"]);
                let limit = *random.of_these(&["", " LIMIT 1"]);
                format!("SELECT {columns} FROM app.t WHERE k = {k}{limit}")
            }
            _ => request.write(random, &self.partitions),
        };
        request
    }

    /// Returns the reads of all versions of the rows and of the static columns.
    fn checks(&self) -> [String; 2] {
        let from = format!("FROM app.t WHERE {}", relation("k", &self.partitions));
        let columns = |prefix: &str| {
            let names = ["v", "w", "set", "map", "list"];
            names.map(|name| format!("{prefix}{name} AS \"{name}\"")).join(", ")
        };
        [
            format!("SELECT JSON k, c, {} {from}", columns("r")),
            format!("SELECT JSON DISTINCT k, {} {from}", columns("s")),
        ]
    }

    /// Compares the result of those reads with the model, which then follows the outcome.
    fn check(
        &mut self,
        request: &Request,
        refusal: Option<&str>,
        table: &[Json],
        tally: &mut Tally,
    ) -> Result<()> {
        self.history.push(format!("{} -- {}", request.text, refusal.unwrap_or("done")));
        let story = || self.history.join("\n");
        let before = &self.model;
        let mut after = request.apply(before);
        let is_changed = |key: &Key| before.get(key) != after.get(key);
        let live = || request.edited().filter(|key| before.contains_key(key));
        if let Some(refusal) = refusal {
            let has_cause = live().any(|key| request.is_batch || is_changed(key));
            ensure!(refusal.contains(ROW_EXISTS) && has_cause, "{}", story());
            // Outside a batch, a partition that has no cause for a refusal may be written.
            let refusing: BTreeSet<_> =
                live().filter(|key| is_changed(key)).map(|key| key.0).collect();
            let is_written = |k: usize| {
                !request.is_batch
                    && refusal.contains("other partitions")
                    && !refusing.contains(&k)
                    && stored(table, k) == expected(&after, k)
            };
            let written: Vec<_> = self.partitions.into_iter().filter(|k| is_written(*k)).collect();
            after.retain(|key, _| written.contains(&key.0));
            after.extend(before.clone().into_iter().filter(|(key, _)| !written.contains(&key.0)));
            tally.refused += 1;
        } else if !request.is_batch {
            tally.replacing += live().filter(|key| is_changed(key)).count();
            tally.unchanging += live().filter(|key| !is_changed(key)).count();
            let is_new = |key: &&Key| !before.contains_key(key) && is_changed(key);
            tally.creating += request.edited().filter(is_new).count();
        }
        for k in self.partitions {
            assert_eq!(stored(table, k), expected(&after, k), "{}", story());
        }
        self.model = after;
        Ok(())
    }
}

fn expected(model: &Model, k: usize) -> Vec<Json> {
    model.iter().filter(|(key, _)| key.0 == k).map(|(key, row)| row.json(*key)).collect()
}

/// Returns the live versions of a partition in the order of the model.
fn stored(table: &[Json], k: usize) -> Vec<Json> {
    let mut rows: Vec<_> = table.iter().filter(|row| row["k"] == k).cloned().collect();
    for row in &mut rows {
        // SELECT DISTINCT has no `c`. This adds it as null.
        row["c"] = row["c"].take();
    }
    // Each read lists the partition even if only the other one finds values.
    rows.retain(|row| *row != Row::default().json((k, None)));
    rows.sort_by_key(|row| row["c"].as_u64());
    rows
}
