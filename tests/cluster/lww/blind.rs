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
        let (client, k) = (&mut clients[n % 3], n % 50);
        client.run(&match n % 6 {
            0 => format!("INSERT INTO app.t (k, v, s) VALUES ({k}, '{n}', {{'a', 'b'}})"),
            1 => format!("UPDATE app.t SET v = '{n}', s = s + {{'{n}'}} WHERE k = {k}"),
            2 => format!("DELETE FROM app.t WHERE k = {k}"),
            3 => format!("INSERT INTO app.lines (p, c, v) VALUES ({k}, {n}, 'x')"),
            4 => format!("DELETE FROM app.lines WHERE p = {k} AND c < {n}"),
            _ => format!(
                "BEGIN BATCH UPDATE app.t SET v = '{n}' WHERE k = {k}; \
                 DELETE FROM app.lines WHERE p = {k}; APPLY BATCH"
            ),
        })?;
    }
    let (reads, mutations) = (reads()? - reads_before, mutations()? - mutations_before);
    ensure!(mutations >= 2_000, "{mutations} mutations at QUORUM of three");
    assert_eq!(reads, 0, "rows were read before they were written");
    // Check that the counter works at all.
    assert_shown(&mut clients, "SELECT v FROM app.t WHERE k = 10000", &[])?;
    ensure!(cluster.total(admin::STORE_READS)? > reads_before, "a read is not counted");
    cluster.finish()
}
