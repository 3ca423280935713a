//! `starling repair`: makes a node run anti-entropy with all other replicas immediately, or
//! shows whether the replicas in the whole cluster agree.

use std::fmt::Write as _;
use std::time::Duration;

use api::{RepairStatus, Round, RoundRequest, RoundStarted, View};
use serde_json::Value;
use shell::Exit;
use shell::common::node_names::NodeNames;
use shell::common::print::Table;
use shell::common::repair_pairs::{Pair, layout, summary};
use shell::common::screen::{Screen, note};

use super::http::{AdminError, Answer};
use super::names::Names;
use super::{AdminArgs, ended, warn};

/// The polling interval of `--wait`.
const PAUSE: Duration = Duration::from_millis(250);

/// How many polls may fail before the command gives up.
const SILENT_MAX: usize = 120;

/// The error for a repair round that the node no longer knows.
const GONE: &str = "the node restarted, and the repair round was lost. A node restarts when it \
     finds corruption on its disk (see its log). It then recovers its rows from the other \
     replicas, and `starling status` shows when it has finished";

/// How many rounds of other commands `--wait` waits for before it gives up.
const OTHER_ROUNDS_MAX: usize = 16;

/// Progress is printed once per this many polls.
const PROGRESS_INTERVAL: usize = 8;

/// `starling repair`.
#[derive(Debug, Clone, clap::Args)]
pub struct RepairArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Repair only this table.
    #[arg(long, value_name = "KEYSPACE.TABLE")]
    table: Option<String>,
    /// Count the differences without repairing them.
    #[arg(long = "dry-run", visible_alias = "preview")]
    preview: bool,
    /// Wait for the repair to finish and show its progress. Fail if some data was not compared.
    /// If a repair is already running, join it, or start another one after it.
    #[arg(long)]
    wait: bool,
    /// Repair nothing, and show whether each pair of replicas in the cluster agrees.
    #[arg(long, conflicts_with_all = ["preview", "wait"])]
    status: bool,
}

/// Runs `starling repair`.
pub fn repair(args: &RepairArgs) -> Exit {
    if args.status {
        let text = |pairs: View<Pair>| {
            warn(&pairs.warnings);
            layout(&pairs.rows, &NodeNames::default())
        };
        return ended(pairs(args).and_then(|answer| answer.text(&args.admin, text)));
    }
    if !args.wait {
        let started =
            |id| format!("repair round {id} started; use --wait to wait for a round to finish\n");
        return ended(
            begin(args).map(|(id, json)| if args.admin.json { json } else { started(id) }),
        );
    }
    let (round, json) = match begin_or_join(args).and_then(|id| wait(args, id)) {
        Ok(finished) => finished,
        Err(error) => return ended(Err(error)),
    };
    let exit =
        ended(Ok(if args.admin.json { json } else { report(&round, &Names::ask(&args.admin)) }));
    // A round covers only the pairs of one node, so a person also gets the state of the others. The
    // round's result stands if that request fails.
    if !args.admin.json
        && Screen::detect().is_terminal()
        && let Ok((pairs, _)) = pairs(args).and_then(Answer::read_as::<View<Pair>>)
    {
        warn(&pairs.warnings);
        note(&format!("{:>16}: {}", "whole cluster", summary(&pairs.rows).trim_end()));
    }
    if round.failures.is_empty() { exit } else { Exit::Failed }
}

/// Requests the comparison of all pairs of replicas.
fn pairs(args: &RepairArgs) -> Result<Answer, AdminError> {
    let query = args.table.iter().map(|table| ("table", table.as_str()));
    Answer::get_with(&args.admin, "/api/repair/pairs", &query.collect::<Vec<_>>())
}

/// Returns the number of a round that does what `args` asks: a running one, or else a new one.
fn begin_or_join(args: &RepairArgs) -> Result<u64, AdminError> {
    for _ in 0..OTHER_ROUNDS_MAX {
        match begin(args) {
            Err(AdminError::Refused { message, .. }) if message.contains("already running") => {}
            begun => return begun.map(|(id, _)| id),
        }
        let answer = Answer::get(&args.admin, "/api/repair?exchanges=false")?;
        let (RepairStatus { round }, _) = answer.read_as()?;
        let Some(running) = round.filter(|round| !round.is_done) else { continue };
        let has_tables = running.request.table.is_none() || running.request.table == args.table;
        if has_tables && running.request.preview == args.preview {
            note(&format!("joining repair round {}, which is already running", running.id));
            return Ok(running.id);
        }
        note(&format!("waiting for repair round {}, which has other options", running.id));
        wait(args, running.id)?;
    }
    begin(args).map(|(id, _)| id)
}

/// Starts a round. Returns its number and the raw response.
fn begin(args: &RepairArgs) -> Result<(u64, String), AdminError> {
    let request = RoundRequest { table: args.table.clone(), preview: args.preview };
    let answer = Answer::post(&args.admin, "/api/repair", &request)?;
    let (begun, text): (RoundStarted, String) = answer.read_as()?;
    Ok((begun.round, text))
}

/// Polls the round until it ends, printing its progress periodically.
fn wait(args: &RepairArgs, id: u64) -> Result<(Round, String), AdminError> {
    let mut silent = 0;
    let path = format!("/api/repair?exchanges=false&round={id}");
    for look in 0_usize.. {
        let answer = match Answer::get(&args.admin, &path) {
            // A node restarts when it finds disk corruption.
            Err(AdminError::Unreachable { .. }) if silent < SILENT_MAX => {
                silent += 1;
                std::thread::sleep(PAUSE);
                continue;
            }
            answer => answer?,
        };
        let (reported, text): (RepairStatus, String) = answer.read_as()?;
        let Some(round) = reported.round else {
            return Err(Answer::gone(&args.admin, GONE));
        };
        if round.is_done {
            let json: Option<Value> = serde_json::from_str(&text).ok();
            let json = json.and_then(|json| Some(format!("{}\n", json.get("round")?)));
            return Ok((round, json.unwrap_or(text)));
        }
        if look % PROGRESS_INTERVAL == PROGRESS_INTERVAL - 1 {
            let (done, all) = (round.partitions_done, round.partitions);
            note(&format!("{done} of {all} partitions, {} rows differ", round.differences));
        }
        std::thread::sleep(PAUSE);
    }
    unreachable!("the range is unbounded")
}

fn report(round: &Round, names: &Names) -> String {
    let mut out = String::new();
    let mut table = Table::new(["peer", "rows that differ", "bytes sent", "bytes received"]);
    for (host, peer) in &round.peers {
        let cells = [peer.differences, peer.bytes_sent, peer.bytes_received];
        let [differences, sent, received] = cells.map(|count| count.to_string());
        table.line([names.of(host), &differences, &sent, &received]);
    }
    (1..4).for_each(|column| table.align_right(column));
    out.push_str(&table.text());
    let (done, all) = (round.partitions_done, round.partitions);
    let lines = [
        ("partitions", format!("{done} of {all}, one for each table and peer")),
        ("rows compared", round.rows_compared.to_string()),
        ("rows that differ", round.differences.to_string()),
        ("repaired here", round.mended_here.to_string()),
        ("repaired there", round.mended_there.to_string()),
        ("bytes sent", round.bytes_sent.to_string()),
        ("bytes received", round.bytes_received.to_string()),
        ("milliseconds", round.took_ms.to_string()),
    ];
    let is_shown = |name: &str| !(round.request.preview && name.starts_with("repaired"));
    for (name, value) in lines.iter().filter(|(name, _)| is_shown(name)) {
        // Writing to a `String` cannot fail.
        let _ = writeln!(out, "{name:>16}: {value}");
    }
    for failure in &round.failures {
        let _ = writeln!(out, "not compared: {}", names.in_text(failure));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finished_round(preview: bool) -> Round {
        let answer = format!(
            r#"{{"id": 1, "table": null, "preview": {preview}, "is_done": true, "partitions": 256,
            "partitions_done": 250, "rows_compared": 1000, "differences": 7, "mended_here": 3,
            "mended_there": 4, "bytes_sent": 10, "bytes_received": 20, "took_ms": 5, "unknown": 1,
            "peers": {{"h2": {{"differences": 7, "bytes_sent": 10, "bytes_received": 20}}}},
            "failures": ["6 partitions of k.t with h3: the node is down"]}}"#
        );
        serde_json::from_str(&answer).unwrap()
    }

    #[test]
    fn a_round_reports_repaired_rows_and_skipped_comparisons() {
        let expected = concat!(
            " peer | rows that differ | bytes sent | bytes received\n",
            "------+------------------+------------+----------------\n",
            " a:1  |                7 |         10 |             20\n",
            "      partitions: 250 of 256, one for each table and peer\n",
            "   rows compared: 1000\n",
            "rows that differ: 7\n",
            "   repaired here: 3\n",
            "  repaired there: 4\n",
            "      bytes sent: 10\n",
            "  bytes received: 20\n",
            "    milliseconds: 5\n",
            "not compared: 6 partitions of k.t with b:1: the node is down\n",
        );
        let names = Names::from([("h2", "a:1"), ("h3", "b:1")]);
        assert_eq!(report(&finished_round(false), &names), expected);
        assert!(!report(&finished_round(true), &names).contains("repaired"));
    }
}
