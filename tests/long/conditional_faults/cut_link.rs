//! One link between two of three nodes is cut, and clients write through all three.
//!
//! Each client has its own keys. The keys of different clients share ring partitions, and therefore
//! terms, which coordinators that chose different proposers would take from each other.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::cql::code;
use harness::proxy::Condition;
use harness::{Client, Cluster, Reply, threads, wait};

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY, n int)";
const CLIENTS_PER_NODE: usize = 3;
const KEYS_PER_CLIENT: usize = 8;

/// Each client sends at least this many statements.
const STATEMENTS_MIN: usize = 1_200;

/// The cut outlasts the closing of silent connections, and the recovery of abandoned proposals.
const CUT_MIN: Duration = Duration::from_secs(15);
const CUT_MAX: Duration = Duration::from_mins(10);

/// The outcomes of one client's statements.
#[derive(Default)]
struct Outcomes {
    sent: usize,
    unknown: usize,
    refused: usize,
}

#[test]
fn a_cut_link_leaves_under_half_a_percent_of_the_outcomes_unknown() -> Result<()> {
    let builder =
        Cluster::builder("conditional-cut-link").shipped_timeouts().set("cluster.partitions=16");
    let cluster = builder.behind_proxies().start_app(&[TABLE])?;
    let mut clients = Vec::new();
    for node in cluster.nodes().iter().cycle().take(3 * CLIENTS_PER_NODE) {
        let (mut client, first_key) = (node.client()?, clients.len() * KEYS_PER_CLIENT);
        for k in first_key..first_key + KEYS_PER_CLIENT {
            client.rows(&format!("INSERT INTO app.t (k, n) VALUES ({k}, 0) IF NOT EXISTS"))?;
        }
        clients.push((client, first_key));
    }

    cluster.links().set_between(0, 1, &Condition::cut());
    let outcomes = threads::each(clients, |(client, key)| increment(client, key))?;
    cluster.links().heal();

    let total = |count: fn(&Outcomes) -> usize| outcomes.iter().map(count).sum::<usize>();
    let (sent, unknown) = (total(|it| it.sent), total(|it| it.unknown));
    let refused = total(|it| it.refused);
    let share = 100.0 * f64::from(u32::try_from(unknown)?) / f64::from(u32::try_from(sent)?);
    let preempted = cluster.total("starling_conditional_preempted_total")?;
    eprintln!(
        "of {sent} statements, {unknown} have an unknown outcome ({share:.3} %) and {refused} were \
         refused; {preempted} terms were preempted"
    );
    ensure!(share < 0.5, "{share:.3} % of the outcomes are unknown");
    ensure!(refused * 200 < sent, "{refused} of {sent} statements were refused");
    cluster.finish()
}

/// Increments the client's keys in turn, and checks each result against the earlier ones.
fn increment(mut client: Client, first_key: usize) -> Result<Outcomes> {
    // For each key, its last known value, and whether an increment of that value is in doubt.
    let mut keys = [(0, false); KEYS_PER_CLIENT];
    let (mut outcomes, start) = (Outcomes::default(), wait::now());
    while outcomes.sent < STATEMENTS_MIN || start.elapsed() < CUT_MIN {
        ensure!(start.elapsed() < CUT_MAX, "a client has sent only {} statements", outcomes.sent);
        let index = outcomes.sent % KEYS_PER_CLIENT;
        let (k, (n, is_in_doubt)) = (first_key + index, keys[index]);
        let update = format!("UPDATE app.t SET n = {} WHERE k = {k} IF n = {n}", n + 1);
        outcomes.sent += 1;
        match client.query(&update)? {
            Reply::Rows(rows) => {
                let is_applied = rows.bytes(0, "[applied]")? == [1];
                ensure!(
                    is_applied || is_in_doubt && rows.int(0, "n")? == n + 1,
                    "{update}: {rows:?}"
                );
                keys[index] = (n + 1, false);
            }
            Reply::Refused(error) if error.code == code::WRITE_TIMEOUT => {
                keys[index] = (n, true);
                outcomes.unknown += 1;
            }
            Reply::Refused(error) if matches!(error.code, code::OVERLOADED | code::UNAVAILABLE) => {
                outcomes.refused += 1;
            }
            reply => bail!("{update}: {reply:?}"),
        }
    }
    Ok(outcomes)
}
