//! The previous release would ignore locks and `conditional_only`, so both wait for the upgrade.

use anyhow::{Result, ensure};
use harness::cql::code::INVALID;
use harness::place;

use super::finish::wait_finished;
use super::{PREVIOUS, cluster_of, released, restart_with};

pub(super) const TABLE: &str = "CREATE TABLE app.accounts (k int PRIMARY KEY, balance int)";
pub(super) const TRANSFER: &str = "BEGIN BATCH \
    UPDATE app.accounts SET balance = balance - 30 WHERE k = 1 IF balance >= 30; \
    UPDATE app.accounts SET balance = balance + 30 WHERE k = 2 IF EXISTS; APPLY BATCH";
const GUARDS: [&str; 2] = [
    "ALTER TABLE app.accounts WITH conditional_only = true",
    "CREATE TABLE app.guarded (k int PRIMARY KEY) WITH conditional_only = true",
];

#[test]
fn transactions_and_conditional_only_are_refused_until_the_upgrade_has_finished() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let current = place::binary()?;
    let mut cluster = cluster_of(&previous).start_app(&[TABLE])?;
    for k in [1, 2] {
        let insert =
            format!("INSERT INTO app.accounts (k, balance) VALUES ({k}, 90) IF NOT EXISTS");
        cluster.node(0).client()?.run(&insert)?;
    }
    (0..2).try_for_each(|node| restart_with(&mut cluster, node, &current))?;
    let [mut upgraded, _, mut old] = cluster.clients()?;
    for statement in GUARDS.into_iter().chain([TRANSFER]) {
        let refusal = upgraded.refusal(statement)?;
        ensure!(refusal.code == INVALID && refusal.message.contains("upgrade"), "{refusal:?}");
        old.refusal(statement)?;
    }
    let select = "SELECT k, balance FROM app.accounts";
    cluster.expect_rows(select, ["1 | 90", "2 | 90"])?;

    restart_with(&mut cluster, 2, &current)?;
    wait_finished(&cluster)?;
    cluster.define(&GUARDS)?;
    for mut client in cluster.clients::<3>()? {
        assert_eq!(client.rows(TRANSFER)?.shown()?, ["true | []"]);
        let refusal = client.refusal("DELETE FROM app.accounts WHERE k = 1")?;
        ensure!(refusal.message.contains("conditional_only"), "{refusal:?}");
    }
    cluster.expect_rows(select, ["1 | 0", "2 | 180"])?;
    cluster.finish()
}
