//! Fifty clients on ten accounts, with single conditional statements and SERIAL reads among them.

use anyhow::{Result, ensure};
use harness::bank::Bank;
use harness::{Cluster, TestRng};

#[test]
fn every_client_makes_progress_and_the_total_survives_a_crash_of_all_nodes() -> Result<()> {
    let mut cluster = Cluster::builder("transactions-load").without_lag().start_app(&[])?;
    let bank = Bank::open(&cluster, 50, &mut TestRng::new("the transfers"))?;
    bank.run_while(cluster.addresses(), || {
        bank.wait_for_every_client()?;
        let restarted = cluster.total("starling_transactions_restarted_total")?;
        ensure!(restarted > 0, "no transaction has met a lock");
        cluster.kill_all()?;
        cluster.rejoin_all()?;
        bank.wait_progress()?;
        bank.wait_for_every_client()
    })?;
    bank.check(&cluster)?;
    cluster.finish()
}
