//! The Python package in `driver/python/`, installed from its wheel. `tests/long/cart/` has it
//! beside the Rust driver while nodes are killed.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::python::{self, Python};
use harness::{Cluster, place};

const LIMIT: Duration = Duration::from_mins(5);

#[test]
fn rows_are_merged_and_changed_in_every_conflict_mode() -> Result<()> {
    run_class("package.py", "Rows")
}

#[test]
fn only_edits_are_written() -> Result<()> {
    run_class("package_edits.py", "Edits")
}

#[test]
fn edits_of_every_type_equal_those_of_plain_cql() -> Result<()> {
    run_class("package_types.py", "Types")
}

#[test]
fn a_connection_survives_a_fork_and_new_addresses() -> Result<()> {
    run_class("package_connections.py", "Connections")
}

#[test]
fn scylla_driver_can_replace_cassandra_driver() -> Result<()> {
    run_class_on(1, python::SCYLLA_DRIVER, "package_connections.py", "Connections")
}

#[test]
fn typed_tables_write_only_edits_and_read_ranges() -> Result<()> {
    run_class_on(1, python::DRIVER_WITH_PYDANTIC, "package_typed.py", "Typed")
}

#[test]
fn typed_values_come_back_as_they_were_written() -> Result<()> {
    run_class_on(1, python::DRIVER_WITH_PYDANTIC, "package_values.py", "Values")
}

#[test]
fn coroutines_work_beside_waiting_locks_and_followers() -> Result<()> {
    run_class_on(1, python::DRIVER_WITH_PYDANTIC, "package_typed.py", "Coroutines")
}

#[test]
fn an_expiring_row_stays_whole() -> Result<()> {
    run_class("package_expiry.py", "Expiry")
}

#[test]
fn each_kind_of_class_has_the_stored_values() -> Result<()> {
    run_class_on(1, python::DRIVER_WITH_PYDANTIC, "package_classes.py", "Classes")
}

#[test]
fn classes_work_with_the_oldest_pydantic() -> Result<()> {
    run_class_on(1, python::DRIVER_WITH_OLDEST_PYDANTIC, "package_classes.py", "Classes")
}

#[test]
fn sqlmodel_and_pandas_get_the_stored_values() -> Result<()> {
    run_class_on(1, python::DRIVER_WITH_LIBRARIES, "package_classes.py", "Libraries")
}

#[test]
fn a_cancelled_call_sends_nothing_more() -> Result<()> {
    run_class("package_calls.py", "Cancellations")
}

#[test]
fn a_cancelled_call_sends_nothing_more_through_scylla_driver() -> Result<()> {
    run_class_on(1, python::SCYLLA_DRIVER, "package_calls.py", "Cancellations")
}

#[test]
fn blocking_calls_end_in_time_and_survive_a_retyped_column() -> Result<()> {
    run_class("package_calls.py", "Blocking")
}

#[test]
fn blocking_calls_end_in_time_through_scylla_driver() -> Result<()> {
    run_class_on(1, python::SCYLLA_DRIVER, "package_calls.py", "Blocking")
}

#[test]
fn many_objects_are_written_in_batches() -> Result<()> {
    run_class("package_bulk.py", "PutMany")
}

#[test]
fn many_keys_and_partitions_are_read_in_order() -> Result<()> {
    run_class("package_bulk.py", "Reads")
}

#[test]
fn a_copy_follows_its_table() -> Result<()> {
    run_class("package.py", "Changes")
}

#[test]
fn locks_are_renewed_and_shared_with_rust() -> Result<()> {
    run_class("package.py", "Locks")
}

#[test]
fn a_write_whose_response_is_lost_is_applied_once() -> Result<()> {
    run_class("package.py", "Retries")
}

#[test]
fn transactions_are_serializable_in_every_conflict_mode() -> Result<()> {
    run_class("package_transactions.py", "Transactions")
}

#[test]
fn a_transaction_with_an_id_applies_once() -> Result<()> {
    run_class("package_transactions.py", "Repetitions")
}

#[test]
fn coroutines_run_and_cancel_transactions() -> Result<()> {
    run_class_on(1, python::DRIVER, "package_transactions.py", "Coroutines")
}

#[test]
fn the_manuals_settings_make_cassandra_driver_repeat_no_write() -> Result<()> {
    run_class_on(2, python::DRIVER, "advised_settings.py", "Heartbeats")
}

#[test]
fn a_paused_node_is_avoided() -> Result<()> {
    let python = Python::with_starling()?;
    let cluster = Cluster::builder("python-paused")
        .shipped_timeouts()
        .nodes(3)
        .start_app(&["CREATE TABLE app.sets (k int PRIMARY KEY, items set<int>)"])?;
    let paused = cluster.nodes()[1].process_id()?;
    let arguments = [cluster.addresses()[0].to_string(), paused.to_string()];
    assert_eq!(python.run("package_paused.py", &arguments, LIMIT)?, 20);
    cluster.finish()
}

#[test]
fn a_role_logs_in_over_tls() -> Result<()> {
    let (python, home) = (Python::with_starling()?, place::scratch("python-login")?);
    let cluster = Cluster::builder("python-login").nodes(1).secured().start_app(&[])?;
    let password_file = home.path().join("password");
    fs::write(&password_file, cluster.admin_password())?;
    let arguments = [
        cluster.addresses()[0].to_string(),
        cluster.ca_file().display().to_string(),
        password_file.display().to_string(),
    ];
    assert_eq!(python.run("package_login.py", &arguments, LIMIT)?, 1);
    cluster.finish()
}

fn run_class(script: &str, class: &str) -> Result<()> {
    run_class_on(1, python::DRIVER, script, class)
}

/// Runs one class of tests in a script of `tests/python/`.
fn run_class_on(nodes: usize, packages: &str, script: &str, class: &str) -> Result<()> {
    let python = Python::with_starling_and(packages)?;
    let cluster = Cluster::builder("python-package").nodes(nodes).start()?;
    cluster.define_app(1, &[])?;
    let program = place::binary()?.display().to_string();
    let arguments = [cluster.addresses()[0].to_string(), program, class.to_owned()];
    ensure!(python.run(script, &arguments, LIMIT)? != 0, "{class} has no tests");
    cluster.finish()
}
