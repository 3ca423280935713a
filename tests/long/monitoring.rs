//! The alert rules and the dashboard in `docker/observe`, and the metrics that they read.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle_at;
use harness::{Cluster, Consistency, admin, place, wait};

/// Histograms with a label for the consistency level. Their series appear on first use.
const LATENCIES: &str = "starling_requests_seconds";

fn read(path: &str) -> Result<String> {
    Ok(fs::read_to_string(place::repository().join(path))?)
}

#[test]
fn alerts_fire_when_they_should_and_each_has_a_test() -> Result<()> {
    let (rules, tests) = ("docker/observe/alerts.yaml", "docker/observe/alerts_test.yaml");
    let mut promtool = Command::new(place::repository().join("docker/test/promtool"));
    promtool.arg(place::shared()?).args(["test", "rules", tests]).current_dir(place::repository());
    wait::output(&mut promtool, Duration::from_mins(3))?;
    let tests = read(tests)?;
    for alert in read(rules)?.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        ensure!(tests.contains(&format!("alertname=\"{alert}\"")), "{alert} has no test");
    }
    Ok(())
}

#[test]
fn every_monitored_series_exists_before_its_first_event() -> Result<()> {
    let mut cluster = Cluster::builder("monitored").nodes(2).start()?;
    let node = cluster.addresses()[0];
    let dashboard = read("docker/observe/dashboards/starling.json")?;
    let ranges = dashboard.matches("rate(").count();
    assert_eq!(dashboard.matches("[$__rate_interval]").count(), ranges);
    let (rules, page) = (read("docker/observe/alerts.yaml")?, read("docs/how-to/monitor.md")?);
    let texts = [dashboard, rules, page];
    let words = texts.iter().flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let names = words.filter(|word| word.starts_with("starling_") && !word.starts_with(LATENCIES));
    // Only a node with a secret has certificates. The tests of certificates check those series.
    let names = names.filter(|name| !name.starts_with("starling_certificate_"));
    let (names, metrics) = (names.collect::<BTreeSet<_>>(), admin::metrics(node)?);
    for name in names {
        let is_sample = |line: &str| line.split([' ', '{']).next() == Some(name);
        ensure!(metrics.lines().any(is_sample), "a new node lacks {name}");
    }
    let [free, size] = ["free", "size"].map(|it| format!("starling_disk_{it}_bytes"));
    ensure!(admin::gauge(node, &free)? < admin::gauge(node, &size)?, "{metrics}");

    let failed = "starling_requests_total{operation=\"read row\",outcome=\"unavailable\"}";
    ensure!(metrics.contains(&format!("{failed} 0\n")), "{metrics}");
    cluster.define_app(2, &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    assert_eq!(admin::gauge(node, "starling_members_down")?, 0);
    cluster.node(1).stop()?;
    settle_at("a member to be down", 1, || admin::gauge(node, "starling_members_down"))?;
    let select = "SELECT k FROM app.t WHERE k = 1";
    ensure!(cluster.node(0).client()?.rows_at(select, Consistency::All).is_err());
    ensure!(admin::metrics(node)?.contains(&format!("{failed} 1\n")), "it is not counted");
    cluster.finish()
}
