//! What the audit log says about admin commands, members and refused statements.

use anyhow::{Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::{Client, Cluster};

use super::shell::User;

#[test]
fn the_audit_log_has_targets_and_outcomes_but_no_values() -> Result<()> {
    let builder = Cluster::builder("audit").nodes(2).seeds(1).secured().set("traces.slow=1ns");
    let mut cluster = builder.build()?;
    cluster.node(0).start()?;
    cluster.node(0).wait_ready(READY_LIMIT)?;
    cluster.rejoin(1)?;
    cluster.define_app(
        2,
        &[
            "CREATE TABLE app.t (k int PRIMARY KEY, v text)",
            "INSERT INTO app.t (k, v) VALUES (1, 'marked')",
            "CREATE USER u WITH PASSWORD 'p'",
        ],
    )?;
    let (user, node) = (User::of(&cluster)?, &cluster.nodes()[0]);
    let access = "--host $NODE --secret-file $SECRET";
    user.run(&format!("starling backup $HOME/monday {access}"))?;
    user.run(&format!("starling restore monday --table app.t --into app.copy {access}"))?;
    user.refused(&format!("starling remove 10.0.0.77 --dry-run {access}"), 1, "no cluster member")?;
    user.refused("STARLING_PASSWORD=p starling stay 10.0.0.78 --host $NODE -u u", 1, "403")?;
    let mut client = Client::log_in(node.address(), "u", "p")?;
    for text in [
        "INSERT INTO app.t (k, v) VALUES (987654321, 'marked') -- marked",
        "BEGIN BATCH DELETE FROM app.t WHERE k = 987654321 APPLY BATCH",
        "SELECT * FROM system_auth.roles WHERE role = '$2a$10$hashed'",
        "UPDATE system_auth.roles SET salted_hash = 'hashed' WHERE role = 'marked'",
    ] {
        client.refusal(text)?;
    }

    node.wait_logged("SET salted_hash = ? WHERE")?;
    let (log, joined) = (node.log()?, format!("node {}:7000 has joined", cluster.addresses()[1]));
    for words in [
        &[r#"event="join""#, &*joined][..],
        &["POST /api/backup ", "/monday", r#"outcome="done""#],
        &["POST /api/backup ", "/monday", r#"outcome="begun""#],
        &["POST /api/restore/tables", "app.t into app.copy"],
        &["POST /api/restore/rows", "restored 1 rows into app.copy"],
        &["node=10.0.0.77", "dry_run=true", "failed with 409 Conflict: no cluster member"],
        &[r#"role="u""#, "/api/members/stay", "node=10.0.0.78", "refused: this command needs"],
        &[r#"event="refused""#, "INSERT INTO app.t (k, v) VALUES (?, ?)"],
    ] {
        let is_it = |line: &str| words.iter().all(|word| line.contains(word));
        ensure!(log.lines().any(is_it), "no line has {words:?}: {log}");
    }
    ensure!(!["marked", "987654321", "hashed"].iter().any(|it| log.contains(it)), "{log}");
    let slow = node.client()?.rows("SELECT statement FROM system_views.slow_queries")?.shown()?;
    let slow = slow.join("\n");
    ensure!(slow.contains("salted_hash") && !slow.contains("hashed"), "{slow}");
    cluster.finish()
}
