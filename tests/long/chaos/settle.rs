//! Checks after healing: the replicas converge unaided and contain every acknowledged write.

use anyhow::{Result, ensure};
use harness::Cluster;

use super::load::{Load, siblings};

/// Reads all rows at QUORUM through every node, and checks them against the history.
pub(crate) fn check(cluster: &Cluster, load: &Load) -> Result<()> {
    let mut wrong = Vec::new();
    for node in cluster.running() {
        let mut client = node.client()?;
        for table in &load.siblings {
            for (key, row) in table.rows.iter().enumerate() {
                let select = format!("SELECT context(), v FROM app.{} WHERE k = {key}", table.name);
                let (found, _) = siblings(&client.rows(&select)?)?;
                let of_row = row.lock().check_settled(&found);
                wrong.extend(of_row.iter().map(|it| format!("app.{} {key}: {it}", table.name)));
            }
        }
        for (key, row) in load.latest.iter().enumerate() {
            let found = client.rows(&format!("SELECT v FROM app.latest WHERE k = {key}"))?;
            let of_row = row.lock().check_settled(found.texts("v")?.first().map(String::as_str));
            wrong.extend(of_row.iter().map(|it| format!("app.latest {key}: {it}")));
        }
    }
    ensure!(wrong.is_empty(), "after healing: {wrong:#?}");
    Ok(())
}
