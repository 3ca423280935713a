//! With two of five nodes down, every live node reports the same, and names the two.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use harness::admin::pending_hints;
use harness::cluster::settle;
use harness::commands::succeed_on;
use harness::{Client, Cluster, Consistency, admin, place};
use serde_json::Value;

use super::on_terminal;

const ROWS: u64 = 60;
const UP_TO_DATE: &str = "all nodes are up to date";

#[test]
fn every_live_node_reports_the_whole_cluster_and_names_the_nodes_that_are_down() -> Result<()> {
    let builder = Cluster::builder("cluster-views").nodes(5).set("cluster.partitions=16");
    let builder = builder.without_anti_entropy();
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;
    let nodes = cluster.addresses();
    let (live, down) = nodes.split_at(3);
    settle("all nodes to respond", || says_up_to_date(live[0]))?;

    cluster.node(3).kill()?;
    cluster.take_down(4)?;
    let shown = succeed_on(live[0], &["hints"])?;
    ensure!(shown.stdout.starts_with("the nodes that responded store no hints"), "{shown:?}");
    names_exactly(&shown.stderr, live, down)?;

    for node in live {
        let mut client = Client::connect(*node)?;
        for k in 0..ROWS {
            client
                .run_at(&format!("INSERT INTO app.t (k, v) VALUES ({k}, 1)"), Consistency::One)?;
        }
    }
    settle("equal hints on all live nodes", || hints_are_the_same(live, down))?;
    documented_sums_have_rows(live[0])?;
    settle("the other views", || other_views_cover_all_nodes(live, down))?;

    cluster.bring_up_all()?;
    settle("the hints to be delivered", || says_up_to_date(live[0]))?;
    ensure!(nodes.iter().map(|node| stored_hints(*node)).sum::<Result<u64>>()? == 0);
    settle("the handoffs to be logged", || handoffs_are_logged(&cluster, down))?;
    cluster.finish()
}

fn says_up_to_date(node: IpAddr) -> Result<()> {
    let shown = succeed_on(node, &["hints"])?;
    ensure!(shown.stdout.starts_with(UP_TO_DATE) && shown.stderr.is_empty(), "{shown:?}");
    Ok(())
}

fn names_exactly(warning: &str, live: &[IpAddr], down: &[IpAddr]) -> Result<()> {
    ensure!(down.iter().all(|node| warning.contains(&format!("{node} (down)"))), "{warning}");
    ensure!(live.iter().all(|node| !warning.contains(&format!("{node} ("))), "{warning}");
    Ok(())
}

/// The number of hints that one node stores.
fn stored_hints(node: IpAddr) -> Result<u64> {
    pending_hints(&admin::api(node, "hints")?)
}

fn hints_are_the_same(live: &[IpAddr], down: &[IpAddr]) -> Result<()> {
    let stored = live.iter().map(|node| stored_hints(*node)).collect::<Result<Vec<_>>>()?;
    let total: u64 = stored.iter().sum();
    ensure!(stored.iter().all(|own| *own < total), "one node has all hints: {stored:?}");
    let mut outputs = Vec::new();
    for (node, own) in live.iter().zip(stored) {
        let mut client = Client::connect(*node)?;
        let sum = client.rows("SELECT sum(pending) FROM system_views.cluster_hints")?;
        ensure!(sum.shown()? == [total.to_string()], "{:?} of {total}", sum.shown());
        names_exactly(&client.warnings().concat(), live, down)?;

        let json: Value = serde_json::from_str(&succeed_on(*node, &["hints", "--json"])?.stdout)?;
        ensure!(
            (pending_hints(&json)?, pending_hints(&json["cluster"])?) == (own, total),
            "{json}"
        );
        let view = admin::api(*node, "view/cluster_hints")?;
        ensure!(view["missing"] == json["cluster"]["missing"], "{view}");
        ensure!(view["missing"].as_array().map(Vec::len) == Some(down.len()), "{view}");

        let command = succeed_on(*node, &["hints"])?;
        let shell = succeed_on(*node, &["shell", "--format", "csv", "-e", "SHOW HINTS"])?;
        names_exactly(&command.stderr, live, down)?;
        names_exactly(&shell.stderr, live, down)?;
        let mut lines = shell.stdout.lines();
        let head = "address,port,state,pending,delivered,is_stuck,seconds_left";
        ensure!(lines.next() == Some(head), "{shell:?}");
        let counts = lines.filter_map(|line| line.split(',').nth(3)?.parse::<u64>().ok());
        let counts: Vec<_> = counts.collect();
        ensure!(counts.len() == down.len() && counts.iter().sum::<u64>() == total, "{shell:?}");
        ensure!(
            counts.iter().all(|it| command.stdout.contains(&format!(" {it} |"))),
            "{command:?}"
        );
        outputs.push((command.stdout, shell.stdout));
    }
    ensure!(outputs.iter().all(|output| *output == outputs[0]), "{outputs:#?}");
    Ok(())
}

/// Runs the examples of the reference page that aggregate over the nodes.
fn documented_sums_have_rows(node: IpAddr) -> Result<()> {
    let page = std::fs::read_to_string(place::repository().join("docs/reference/system-views.md"))?;
    let is_example = |line: &&str| line.starts_with("SELECT") && line.contains(".cluster_");
    let examples: Vec<_> = page.lines().filter(is_example).collect();
    ensure!(!examples.is_empty());
    for example in examples {
        ensure!(Client::connect(node)?.rows(example)?.count() > 0, "{example}");
    }
    Ok(())
}

fn other_views_cover_all_nodes(live: &[IpAddr], down: &[IpAddr]) -> Result<()> {
    let mut client = Client::connect(live[0])?;
    let of_table = "WHERE keyspace_name = 'app' AND table_name = 't'";
    let writes = "WHERE operation = 'write' AND outcome = 'ok'";
    for (view, columns, clause) in [
        ("conflicts", "key, siblings", of_table),
        ("disk_usage", "table_name", of_table),
        ("repair", "host_id, partitions", of_table),
        ("requests", "level, total", writes),
    ] {
        let mut expected = Vec::new();
        for node in live {
            let select = format!("SELECT {columns} FROM system_views.{view} {clause}");
            let rows = Client::connect(*node)?.rows(&select)?.shown()?;
            ensure!(!rows.is_empty(), "{select} has no rows on {node}");
            let port = place::INTERNODE_PORT;
            expected.extend(rows.iter().map(|row| format!("{node}:{port} | {row}")));
        }
        let select = format!("SELECT node, {columns} FROM system_views.cluster_{view} {clause}");
        let mut gathered = client.rows(&select)?.shown()?;
        names_exactly(&client.warnings().concat(), live, down)?;
        gathered.sort();
        expected.sort();
        ensure!(gathered == expected, "{select}: {gathered:?} instead of {expected:?}");
    }
    // A person gets all nodes, and a script gets the view that it names.
    let last = format!("{}:{}", live[2], place::INTERNODE_PORT);
    let seen = on_terminal(live[0], &["view", "disk_usage"], &last)?;
    names_exactly(&seen, live, down)?;
    let piped = succeed_on(live[0], &["view", "disk_usage"])?;
    ensure!(piped.stdout.starts_with(" keyspace_name | table_name | mebibytes\n"), "{piped:?}");
    ensure!(piped.stderr.contains("cluster_disk_usage covers all nodes"), "{piped:?}");

    // A pair with a replica that is down is never said to agree.
    let pairs = client.rows("SELECT node, peer, roots FROM system_views.repair_pairs")?.shown()?;
    names_exactly(&client.warnings().concat(), live, down)?;
    let has_down = |pair: &str| down.iter().any(|node| pair.contains(&format!("{node}:")));
    ensure!(pairs.iter().any(|pair| has_down(pair)), "{pairs:?}");
    ensure!(pairs.iter().all(|pair| pair.ends_with("unknown") == has_down(pair)), "{pairs:?}");
    Ok(())
}

fn handoffs_are_logged(cluster: &Cluster, down: &[IpAddr]) -> Result<()> {
    let logs = cluster.nodes().iter().map(harness::Node::log).collect::<Result<String>>()?;
    for node in down {
        let to = format!("to={node}:{}", place::INTERNODE_PORT);
        let count = |text: &str| logs.matches(text).count();
        let started = count(&format!("hinted handoff started {to}"));
        let finished = count(&format!("hinted handoff finished {to} hints="));
        ensure!(started > 0 && started == finished, "{started} started, {finished} finished");
        ensure!(count(&format!("finished {to} hints=0 ")) < finished, "no hints were counted");
    }
    Ok(())
}
