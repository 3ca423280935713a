//! An LWW write performs no reads.

use anyhow::{Result, ensure};
use harness::{Cluster, admin};

use super::assert_shown;

#[test]
fn a_thousand_writes_read_no_row_on_any_node() -> Result<()> {
    let cluster = Cluster::builder("blind").without_anti_entropy().start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY, v text, s set<text>) WITH conflict = 'lww'",
        "CREATE TABLE app.lines (p int, c int, v text, PRIMARY KEY (p, c)) WITH conflict = 'lww'",
    ])?;
    let mut clients = cluster.clients::<3>()?;
    let reads = || cluster.total(admin::STORE_READS);
    let mutations = || cluster.total(admin::MUTATIONS);
    let (reads_before, mutations_before) = (reads()?, mutations()?);
    for n in 0..1_000 {
        let (client, k) = (&mut clients[n % 3], n % 51);
        client.run(&match n % 5 {
            0 => format!("INSERT INTO app.t (k, v, s) VALUES ({k}, '{n}', {{'a', 'b'}})"),
            1 => format!("UPDATE app.t SET v = '{n}', s = s + {{'{n}'}} WHERE k = {k}"),
            2 => format!("DELETE FROM app.t WHERE k = {k}"),
            3 => format!("INSERT INTO app.lines (p, c, v) VALUES ({k}, {n}, 'x')"),
            _ => format!(
                "BEGIN BATCH UPDATE app.t SET v = '{n}' WHERE k = {k}; \
                 DELETE FROM app.lines WHERE p = {k} AND c = {n}; APPLY BATCH"
            ),
        })?;
    }
    let mutations = mutations()? - mutations_before;
    ensure!(mutations >= 2_000, "{mutations} mutations at QUORUM of three");
    assert_eq!(reads()?, reads_before, "rows were read before they were written");

    // Every few seconds, purging reads the rows that range tombstones hide. A read by the DELETE
    // itself would show in every round.
    let mut fewest_reads = u64::MAX;
    for k in 0..20 {
        let before = reads()?;
        clients[0].run(&format!("DELETE FROM app.lines WHERE p = {k} AND c < 500"))?;
        clients[1].run(&format!(
            "BEGIN BATCH UPDATE app.t SET v = '' WHERE k = {k}; \
             DELETE FROM app.lines WHERE p = {k}; APPLY BATCH"
        ))?;
        fewest_reads = fewest_reads.min(reads()? - before);
    }
    assert_eq!(fewest_reads, 0, "rows were read before their range was deleted");

    // Check that the counter works at all.
    let reads_before = reads()?;
    assert_shown(&mut clients, "SELECT v FROM app.t WHERE k = 10000", &[])?;
    ensure!(cluster.total(admin::STORE_READS)? > reads_before, "a read is not counted");
    cluster.finish()
}
