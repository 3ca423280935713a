//! Who may erase, and what the audit log says about it.

use anyhow::{Result, ensure};
use harness::Cluster;

use super::shell::User;

#[test]
fn only_a_superuser_erases_and_the_audit_log_has_it() -> Result<()> {
    let cluster = Cluster::builder("erase-secured").nodes(1).secured().start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY)",
        "CREATE USER owner WITH PASSWORD 'p'",
        "GRANT ALL ON KEYSPACE app TO owner",
        "CREATE USER watcher WITH PASSWORD 'p'",
        "GRANT SELECT ON KEYSPACE system_views TO watcher",
    ])?;
    let user = User::of(&cluster)?;
    let by = |role: &str, options: &str| {
        format!("STARLING_PASSWORD=p starling erase {options} --host $NODE -u {role}")
    };
    for options in ["--force --table app.t", "--dropped --force"] {
        user.refused(&by("owner", options), 1, "needs a superuser")?;
    }
    user.refused(&by("owner", "--status"), 1, "system_views")?;
    assert_eq!(user.run(&by("watcher", "--status"))?, "no erasure has begun\n");
    let secret = "STARLING_SECURITY__SECRET_FILE=$SECRET";
    user.run(&format!("{secret} starling erase --force --table app.t --host $NODE"))?;

    let node = &cluster.nodes()[0];
    node.wait_logged("done: erasure 1 has begun")?;
    let log = node.log()?;
    let words = [r#"role="owner""#, "POST /api/erase table=", "refused: this command needs"];
    ensure!(log.lines().any(|line| words.iter().all(|word| line.contains(word))), "{log}");
    cluster.finish()
}
