//! A slow statement and a hot key are each found within two clicks of the overview.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::browser::Browser;
use serde_json::json;

use super::{TABLES, console_url};

/// Clicks the link or the button with this text.
fn click(page: &mut Browser, text: &str) -> Result<()> {
    let all = "[...document.querySelectorAll('a, button')]";
    page.value(&format!("{all}.find((it) => it.textContent === {}).click()", json!(text))).map(drop)
}

fn first_row(page: &mut Browser) -> Result<String> {
    let row = page.value("document.querySelector('tbody tr').innerText")?;
    Ok(row.as_str().unwrap_or_default().to_owned())
}

#[test]
fn a_slow_statement_and_a_hot_key_are_two_clicks_from_the_overview() -> Result<()> {
    let cluster = Cluster::builder("page-statistics").start_app(TABLES)?;
    // The node that serves the page coordinates none of the requests.
    for node in &cluster.nodes()[1..] {
        let mut client = node.client()?;
        for number in 0..400 {
            let key = if number % 4 == 0 { "celebrity".to_owned() } else { format!("fan{number}") };
            client.rows(&format!("SELECT v FROM app.t WHERE k = '{key}'"))?;
        }
    }
    let keys: Vec<_> = (0..5_000).map(|key| format!("'{key}'")).collect();
    let slow = format!("SELECT count(*) FROM app.t WHERE k IN ({})", keys.join(", "));
    cluster.nodes()[2].client()?.rows(&slow)?;

    let mut page = Browser::open(&console_url(cluster.addresses()[0]), 1400, 900)?;
    page.wait_for("Writes per second")?;
    click(&mut page, "Statements")?;
    page.wait_for("SELECT v FROM app.t WHERE k = ?")?;
    click(&mut page, "p99")?;
    let row = first_row(&mut page)?;
    ensure!(row.starts_with("SELECT count(*) FROM app.t WHERE k IN ?\tanonymous\t1\t"), "{row}");

    click(&mut page, "Overview")?;
    page.wait_for("Writes per second")?;
    click(&mut page, "Hot keys")?;
    page.wait_for("app.t\t801\t0\t")?;
    let row = first_row(&mut page)?;
    ensure!(row.starts_with("app.t\t'celebrity'\t200\t0\t25%"), "{row}");
    click(&mut page, "'celebrity'")?;
    page.wait_for("ring partition")?;
    ensure!(page.complaints().is_empty(), "{:?}", page.complaints());
    cluster.finish()
}
