//! A transaction through the shell and the unmodified Python driver.

use anyhow::Result;
use harness::Cluster;
use harness::commands::succeed;
use harness::python::{self, Python};
use serde_json::{Value, json};

use super::{LIMIT, batch, expect_state, start, transfer};
use crate::conditional::MODES;

#[test]
fn the_shell_prints_the_outcome_and_the_false_conditions() -> Result<()> {
    let cluster = start(Cluster::builder("transactions-shell").nodes(1), &MODES, 30)?;
    let host = cluster.addresses()[0].to_string();
    let expected = [
        json!({"balance": 30}),
        json!({"[applied]": true, "[failed]": []}),
        json!({"[applied]": false, "[failed]": [0, 2]}),
    ];
    for mode in MODES {
        // The SELECT gives the shell a context, which it must not add to the batch.
        let select = format!("SELECT balance FROM {mode}.accounts WHERE name = 'ann'");
        let script = format!("{select}; {0}; {0};", batch(&transfer(mode, "1")));
        let printed = succeed(&["shell", &host, "--format", "json", "-e", &script])?;
        let rows = printed.lines().map(serde_json::from_str::<Value>);
        assert_eq!(rows.collect::<Result<Vec<_>, _>>()?, expected, "{mode}");
    }
    cluster.finish()
}

#[test]
fn the_python_driver_knows_whether_a_transaction_was_applied() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let cluster = start(Cluster::builder("transactions-python"), &MODES, 300)?;
    for mode in MODES {
        let mut arguments = vec![cluster.addresses()[0].to_string()];
        arguments.extend(transfer(mode, "?"));
        let twice = json!([[true, []], [false, [2]]]);
        let kinds = json!({"simple": twice, "prepared": twice, "batch": twice});
        let outcomes = driver.run("transaction_batch.py", &arguments, LIMIT)?;
        assert_eq!(outcomes, json!({"4": kinds, "5": kinds}), "{mode}");
        expect_state(&mut cluster.nodes()[1].client()?, mode, [120, 180], 6)?;
    }
    cluster.finish()
}
