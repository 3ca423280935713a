//! `starling erase`: has all nodes remove old values from their disks, and follows their progress.
//!
//! The nodes run an erasure by themselves, so this command only begins it and waits.
//!
//! Invariant: `--force` succeeds only by an erasure that began after the command did. An earlier
//! one may have passed a row before its value was deleted.

use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

use api::{
    DeleteDroppedRequest, DeletedDropped, EraseRequest, EraseStarted, EraseStatus, Erasure,
    MissingNode,
};
use shell::Exit;
use shell::common::clock;
use shell::common::host::ADMIN_PORT;
use shell::common::print::Table;
use shell::common::screen::note;

use super::advice::with_host;
use super::http::{AdminError, Answer, retry};
use super::{AdminArgs, ended};

/// The shortest and the longest pause between two polls. It grows with the time so far.
const PAUSE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));

/// Progress within a step is printed at most this often.
const PROGRESS_PAUSE: Duration = Duration::from_secs(5);

/// The command gives up after a member, or the contacted node, has been down for this time.
const DOWN_MAX: Duration = Duration::from_mins(2);

/// How many erasures of other commands `--force` waits for before it gives up.
const OTHERS_MAX: usize = 16;

/// `starling erase`.
#[derive(Debug, Clone, clap::Args)]
#[command(group = clap::ArgGroup::new("action").required(true))]
#[allow(clippy::struct_excessive_bools, reason = "each is an option of the command")]
pub struct EraseArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Begin an erasure and wait for it. It ends the undo of TRUNCATE and DROP, empties the change
    /// logs, and rewrites the data files. An unfinished erasure is finished first.
    #[arg(long, group = "action")]
    force: bool,
    /// Begin nothing, and wait for the latest erasure.
    #[arg(long, group = "action")]
    wait: bool,
    /// Begin nothing, and show how far each node is with the latest erasure.
    #[arg(long, group = "action")]
    status: bool,
    /// Erase only this table.
    #[arg(long, value_name = "KEYSPACE.TABLE", value_parser = table_name)]
    #[arg(conflicts_with_all = ["wait", "status"])]
    table: Option<(String, String)>,
    /// Only give up the rows that TRUNCATE and DROP have left for an undo, to free their space.
    #[arg(long, conflicts_with_all = ["wait", "status"])]
    dropped: bool,
}

/// Runs `starling erase`.
pub fn erase(args: &EraseArgs) -> Exit {
    let admin = &args.admin;
    if args.status {
        let answer = Answer::get(admin, "/api/erase");
        return ended(answer.and_then(|answer| answer.text(admin, |status| show(&status))));
    }
    let outcome = if args.dropped {
        delete_dropped(args)
    } else {
        let done = if args.force { begin_and_wait(args) } else { wait_for_latest(admin) };
        done.map(|(status, json)| {
            let is_complete = status.nodes.iter().all(|node| node.leftovers.is_empty());
            (if admin.json { json } else { report(&status) }, is_complete)
        })
    };
    let is_complete = outcome.as_ref().is_ok_and(|(_, is_complete)| *is_complete);
    match ended(outcome.map(|(text, _)| text)) {
        Exit::Done if !is_complete => Exit::Failed,
        exit => exit,
    }
}

/// Splits `keyspace.table`. Each name may be in double quotes, as in CQL.
fn table_name(text: &str) -> Result<(String, String), &'static str> {
    let (keyspace, table) = text.split_once('.').ok_or("expected KEYSPACE.TABLE")?;
    Ok((keyspace.trim_matches('"').to_owned(), table.trim_matches('"').to_owned()))
}

/// Returns the output of `--dropped`, and whether all members have taken part.
fn delete_dropped(args: &EraseArgs) -> Result<(String, bool), AdminError> {
    let request = DeleteDroppedRequest { table: args.table.clone() };
    let answer = Answer::post(&args.admin, "/api/dropped/delete", &request)?;
    let (DeletedDropped { tables, missing }, json) = answer.read_as()?;
    let mut text = if tables.is_empty() {
        "no dropped rows were found\n".to_owned()
    } else {
        format!("gave up the dropped rows of {}\n", tables.join(", "))
    };
    if !missing.is_empty() {
        // Writing to a `String` cannot fail.
        _ = writeln!(text, "dropped rows may remain on {}", names_of(&missing));
    }
    Ok((if args.admin.json { json } else { text }, missing.is_empty()))
}

/// Runs an erasure that begins now or later. Returns its last status, and the raw response.
fn begin_and_wait(args: &EraseArgs) -> Result<(EraseStatus, String), AdminError> {
    let request = EraseRequest { table: args.table.clone() };
    for _ in 0..OTHERS_MAX {
        let answer = Answer::post(&args.admin, "/api/erase", &request)?;
        let (EraseStarted { erasure, is_new }, _) = answer.read_as()?;
        let name = name_of(&erasure);
        let text = if is_new {
            format!("{name}. It continues without this command: `starling erase --wait` follows it")
        } else {
            format!("{name}, and is unfinished. A new one follows, for what was deleted since")
        };
        note(&with_host(&text, &args.admin.host.at(ADMIN_PORT)));
        let (status, json) = wait(&args.admin, DOWN_MAX)?;
        let covers_request = |latest: &Erasure| {
            let is_later = (is_new && latest.id == erasure.id) || latest.number > erasure.number;
            is_later && (latest.table.is_none() || latest.table == args.table)
        };
        if status.erasure.as_ref().is_some_and(covers_request) {
            return Ok((status, json));
        }
    }
    Err(Answer::gone(&args.admin, "other erasures have always been first"))
}

fn wait_for_latest(admin: &AdminArgs) -> Result<(EraseStatus, String), AdminError> {
    // A wrong address must fail at once.
    let (status, json) = wait(admin, Duration::ZERO)?;
    if status.erasure.is_none() {
        return Err(Answer::gone(admin, "no erasure has begun"));
    }
    Ok((status, json))
}

/// Polls until all members respond and no erasure is unfinished, and prints the progress. The node
/// has the time `patience` for its first response.
fn wait(admin: &AdminArgs, mut patience: Duration) -> Result<(EraseStatus, String), AdminError> {
    let begun = clock::now();
    let mut complete_at = begun;
    let mut printed = (String::new(), String::new(), begun);
    loop {
        let answer = retry(patience, || Answer::get(admin, "/api/erase"))?;
        patience = DOWN_MAX;
        let (status, json): (EraseStatus, String) = answer.read_as()?;
        if status.missing.is_empty() {
            if status.is_done || status.erasure.is_none() {
                return Ok((status, json));
            }
            complete_at = clock::now();
        } else if complete_at.elapsed() > DOWN_MAX {
            let why = format!(
                "there is no answer from {}. The erasure continues when all members are up, and \
                 `starling erase --wait` follows it",
                names_of(&status.missing)
            );
            return Err(Answer::gone(admin, &why));
        }
        if let Some((step, line)) = progress(&status) {
            let (last_step, last_line, at) = &printed;
            if step != *last_step || (line != *last_line && at.elapsed() >= PROGRESS_PAUSE) {
                note(&line);
                printed = (step, line, clock::now());
            }
        }
        std::thread::sleep((begun.elapsed() / 50).clamp(PAUSE.0, PAUSE.1));
    }
}

/// Returns the step of the slowest node, and a line about its progress.
fn progress(status: &EraseStatus) -> Option<(String, String)> {
    let slowest = status.nodes.iter().min_by_key(|node| (&node.step, node.percent))?;
    let mut line = format!("step {}: {}%", slowest.step, slowest.percent);
    let blocked = status.nodes.iter().find_map(|node| Some((node, node.obstacle.as_ref()?)));
    if !status.missing.is_empty() {
        _ = write!(line, ", waiting for {}", names_of(&status.missing));
    } else if let Some((node, obstacle)) = blocked {
        _ = write!(line, ", waiting for {}: {obstacle}", node.address);
    }
    Some((slowest.step.clone(), line))
}

/// Describes the result of an erasure that is done.
fn report(status: &EraseStatus) -> String {
    let leftovers = leftovers_of(status);
    let Some(erasure) = status.erasure.as_ref().filter(|_| leftovers.is_empty()) else {
        return leftovers;
    };
    let others = if erasure.table.is_some() {
        "other tables, including dropped copies of this one, were not erased: to erase them too, \
         leave out --table\n"
    } else {
        ""
    };
    format!(
        "erased: no node has a value{} that was deleted, overwritten, expired or dropped before \
         {}\nbackups and snapshots keep their contents\n{others}",
        scope_of(erasure),
        time_of(erasure),
    )
}

/// Returns the output of `--status`.
fn show(status: &EraseStatus) -> String {
    let mut table = Table::new(["node", "step", "progress", "waits because"]);
    for node in &status.nodes {
        let obstacle = node.obstacle.as_deref().unwrap_or_default();
        table.line([node.address.as_str(), &node.step, &format!("{}%", node.percent), obstacle]);
    }
    for node in &status.missing {
        table.line([node.address.as_str(), "unknown", "", &node.reason]);
    }
    table.align_right(2);
    match &status.erasure {
        Some(erasure) => {
            let state = if status.is_done { "done" } else { "unfinished" };
            let name = name_of(erasure);
            format!("{name}, and is {state}\n{}{}", table.text(), leftovers_of(status))
        }
        None if status.missing.is_empty() => "no erasure has begun\n".to_owned(),
        None => format!("no erasure is known without {}\n", names_of(&status.missing)),
    }
}

fn leftovers_of(status: &EraseStatus) -> String {
    let mut text = String::new();
    for node in &status.nodes {
        for leftover in &node.leftovers {
            _ = writeln!(text, "not erased on {}: {leftover}", node.address);
        }
    }
    text
}

fn name_of(erasure: &Erasure) -> String {
    format!("erasure {}{} began at {}", erasure.number, scope_of(erasure), time_of(erasure))
}

fn scope_of(erasure: &Erasure) -> String {
    let table = erasure.table.as_ref();
    table.map(|(keyspace, name)| format!(" of {keyspace}.{name}")).unwrap_or_default()
}

fn time_of(erasure: &Erasure) -> String {
    let since_epoch = Duration::from_micros(erasure.begun_us.try_into().unwrap_or(0));
    humantime::format_rfc3339_seconds(UNIX_EPOCH + since_epoch).to_string()
}

fn names_of(missing: &[MissingNode]) -> String {
    let name = |node: &MissingNode| format!("{} ({})", node.address, node.reason);
    missing.iter().map(name).collect::<Vec<_>>().join(", ")
}
