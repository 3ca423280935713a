//! A query treats the value of a counter like that of a `bigint`.

use anyhow::{Result, bail, ensure};
use harness::{Client, Cluster, Reply};
use sql::{FUNCTIONS, Function, Parameter};
use types::native::NATIVES;

use super::start;

const VALUES: [i64; 5] = [i64::MIN + 1, -7, 0, 1_700_000_000_000, i64::MAX];

const COUNTER_CODE: u16 = 0x05;
const BIGINT_CODE: u16 = 0x02;

/// What a client gets for a query, apart from names and messages.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Rows { types: Vec<Vec<u16>>, cells: Vec<Vec<Option<Vec<u8>>>> },
    Refused { code: i32 },
}

#[test]
fn every_query_has_the_same_result_for_a_counter_as_for_a_bigint() -> Result<()> {
    let tables = [
        "CREATE TABLE app.counters (k int, c int, n counter, PRIMARY KEY (k, c))",
        "CREATE TABLE app.bigints (k int, c int, n bigint, PRIMARY KEY (k, c))",
    ];
    let (cluster, [mut client, ..]) = start::<3>(Cluster::builder("counter-bigint"), &tables)?;
    for (c, value) in VALUES.into_iter().enumerate() {
        let row = format!("WHERE k = 0 AND c = {c}");
        client.run(&format!("UPDATE app.counters SET n = n + {value} {row}"))?;
        client.run(&format!("UPDATE app.bigints SET n = {value} {row}"))?;
    }
    let mut compare = |selection: &str, condition: &str| -> Result<bool> {
        let query = |table| {
            format!("SELECT {selection} FROM app.{table} WHERE k = 0 {condition} ALLOW FILTERING")
        };
        let of_counter = outcome(&mut client, &query("counters"))?;
        let of_bigint = outcome(&mut client, &query("bigints"))?;
        assert_eq!(of_counter, of_bigint, "{}", query("counters"));
        Ok(matches!(of_counter, Outcome::Rows { .. }))
    };

    let mut accepted = 0;
    for selection in selections() {
        // An extreme value may overflow, which fails the whole query.
        for condition in ["", "AND c IN (1, 2, 3)"] {
            accepted += usize::from(compare(&selection, condition)?);
        }
    }
    ensure!(accepted > 80, "only {accepted} queries have returned rows");

    for operator in ["=", "!=", "<", "<=", ">", ">="] {
        for operand in ["-7", "(bigint)0", "(counter)0", "3 - 10", "from_json('-7')"] {
            ensure!(compare("c", &format!("AND n {operator} {operand}"))?, "{operator} {operand}");
        }
        for operand in ["'0'", "0.5", "0x00", "null", "9223372036854775808", "(int)0"] {
            compare("c", &format!("AND n {operator} {operand}"))?;
        }
    }
    for condition in ["AND n IN (0, -7)", "AND n BETWEEN -7 AND 0"] {
        ensure!(compare("c", condition)?, "{condition}");
    }
    cluster.finish()
}

/// Applies every cast, hint, operator and function to `n`.
fn selections() -> Vec<String> {
    let others = ["n", "JSON n", "-n", "[n]", "{n}", "{n: n}", "(n, c)", "n + 1h", "sum(n) + 1"];
    let mut selections = others.map(str::to_owned).to_vec();
    for native in &NATIVES {
        selections.push(format!("CAST(n AS {})", native.name));
        selections.push(format!("({})n", native.name));
        selections.push(format!("{}_as_blob(n)", native.name));
    }
    for operator in ["+", "-", "*", "/", "%"] {
        selections.extend(["n", "c", "2", "0.5"].map(|operand| format!("n {operator} {operand}")));
    }
    // These functions return the metadata of a cell, and not its value.
    let takes_column = |function: &Function| {
        function.forms.iter().any(|form| form.takes.contains(&Parameter::Column))
    };
    for function in FUNCTIONS.iter().filter(|function| !takes_column(function)) {
        let calls = ["n", "n, n", "[n]"].map(|arguments| format!("{}({arguments})", function.name));
        selections.extend(calls);
    }
    selections
}

fn outcome(client: &mut Client, query: &str) -> Result<Outcome> {
    match client.query(query)? {
        Reply::Rows(mut rows) => {
            let codes = rows.types.iter_mut().flatten();
            codes.filter(|code| **code == COUNTER_CODE).for_each(|code| *code = BIGINT_CODE);
            Ok(Outcome::Rows { types: rows.types, cells: rows.cells })
        }
        Reply::Refused(refusal) => Ok(Outcome::Refused { code: refusal.code }),
        reply => bail!("{query}: {reply:?}"),
    }
}
