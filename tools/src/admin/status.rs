//! `starling status`: shows the members of the cluster and their health.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use api::{MemberStatus, Status};
use chrono::DateTime;
use shell::Exit;
use shell::common::host::ADMIN_PORT;
use shell::common::print::{Table, harmless_lines, percentage, wrapped};
use shell::common::screen::Screen;

use super::advice::with_host;
use super::http::Answer;
use super::{NodeArgs, ended};

/// `starling status`.
#[derive(Debug, Clone, clap::Args)]
pub struct StatusArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Only report whether the node is serving clients. For supervisors and health checks.
    #[arg(long)]
    ready: bool,
    /// Show all columns on a terminal too, including CQL addresses and store ids.
    #[arg(long)]
    wide: bool,
}

/// Runs `starling status`. Fails if the node is not serving clients, a node is down or refused, or
/// acknowledged writes may be lost.
pub fn status(args: &StatusArgs) -> Exit {
    let admin = args.node.admin();
    if args.ready {
        return ended(Answer::get(&admin, "/ready").map(Answer::into_text));
    }
    let answer = Answer::get(&admin, "/api/status").and_then(Answer::read_as::<Status>);
    match answer {
        Ok((mut status, json)) => {
            let lines = status.problems.iter_mut().chain(&mut status.moves);
            for line in lines.chain(&mut status.advice).chain([&mut status.reason]) {
                *line = with_host(line, &admin.host.at(ADMIN_PORT));
            }
            let is_well = is_well(&status);
            let text = match Screen::detect().report_width() {
                _ if admin.json => json,
                Some(width) if !args.wide => narrow_text(&status, width),
                _ => wide_text(&status),
            };
            match ended(Ok(text)) {
                Exit::Done if !is_well => Exit::Failed,
                exit => exit,
            }
        }
        Err(error) => ended(Err(error)),
    }
}

/// Whether the node is serving clients, all members are up, no node is refused and none reports a
/// loss.
fn is_well(status: &Status) -> bool {
    let are_up = status.members.iter().all(MemberStatus::is_up);
    status.ready && are_up && status.refused.is_empty() && status.losses.is_empty()
}

fn wide_text(status: &Status) -> String {
    format!("{}\n{}", head(status, usize::MAX, Vec::new()), members(status))
}

/// Returns the text for a terminal: wrapped, and with fewer columns.
fn narrow_text(status: &Status, width: usize) -> String {
    let mut members = members_by_rack(status, has_data(status));
    if has_data(status) && members.lines().any(|line| line.chars().count() > width) {
        members = format!("{}\n{}", members_by_rack(status, false), data_shares(status));
    }
    format!("{}\n{members}", head(status, width, releases(status)))
}

/// Returns the lines above the members, wrapped at `width`. They end with `releases`.
fn head(status: &Status, width: usize, releases: Vec<String>) -> String {
    /// The width of the labels, with the space after them.
    const LABEL: usize = 9;
    let id = status.cluster_id.as_deref().unwrap_or("none");
    let formed = if status.formed { "formed" } else { "not formed yet" };
    let seeds = status.acceptors.iter().map(|store| {
        let member = status.members.iter().find(|member| member.store_id == *store);
        member.map_or(store.as_str(), |member| &member.address)
    });
    let seeds: Vec<&str> = seeds.collect();
    let me = status.members.iter().find(|member| member.host_id == status.host_id);
    let me = me.map_or(status.host_id.as_str(), |member| &member.address);
    let mut text = String::new();
    let head = [
        ("cluster", format!("{}, {formed}, epoch {}, id {id}", status.cluster, status.epoch)),
        ("seeds", seeds.join(", ")),
        ("asked", format!("{me}, version {}", status.version)),
    ];
    let findings = findings(status).into_iter().map(|line| ("", line));
    let releases = releases.into_iter().map(|line| ("release", line));
    for (name, value) in head.into_iter().chain(findings).chain(releases) {
        let value = wrapped(&value, width, LABEL, LABEL + 2);
        writeln!(text, "{name:LABEL$}{}", &value[LABEL..])
            .expect("writing to a String cannot fail");
    }
    text
}

/// Returns the readiness line, followed by the problems, moves and advice.
fn findings(status: &Status) -> Vec<String> {
    let reason = Some(&status.reason).filter(|reason| !reason.is_empty());
    // For a ready node, the reason only summarizes some of the problems.
    let reason = reason.filter(|_| !status.ready || status.problems.is_empty());
    let ready = if status.ready { "ready" } else { "not ready" };
    let first = reason.map_or_else(|| ready.to_owned(), |reason| format!("{ready}: {reason}"));
    let outages = status.members.iter().filter_map(|member| {
        let since = DateTime::from_timestamp_millis(member.down_since_ms?)?;
        Some(format!("{} is down since {}", member.address, since.format("%F %T UTC")))
    });
    let lines = std::iter::once(first).chain(status.problems.iter().cloned()).chain(outages);
    lines.chain(status.moves.iter().chain(&status.advice).cloned()).collect()
}

/// Returns a line for each release with the nodes that run it.
fn releases(status: &Status) -> Vec<String> {
    let mut nodes: BTreeMap<Option<&str>, Vec<&str>> = BTreeMap::new();
    for member in &status.members {
        nodes.entry(member.version.as_deref()).or_default().push(&member.address);
    }
    if nodes.len() == 1 {
        return nodes.keys().flatten().map(|it| format!("{it} on all nodes")).collect();
    }
    let lines = nodes.into_iter().rev().map(|(version, addresses)| {
        format!("{} on {}", version.unwrap_or("unknown"), addresses.join(", "))
    });
    lines.collect()
}

fn has_names(status: &Status) -> bool {
    status.members.iter().any(|member| member.name.is_some())
}

fn has_data(status: &Status) -> bool {
    status.members.iter().any(|member| member.data_share.is_some())
}

fn data_share(member: &MemberStatus) -> Option<String> {
    member.data_share.map(|share| format!("{:.1}%", 100.0 * share))
}

fn members(status: &Status) -> String {
    let has_names = has_names(status);
    let mut columns = vec![
        "state",
        "address",
        "cql",
        "datacenter",
        "rack",
        "partitions",
        "role",
        "seed",
        "clock ms",
        "host id",
        "store id",
        "release",
    ];
    columns.extend(has_names.then_some("name"));
    columns.extend(has_data(status).then_some("data"));
    let mut table = Table::new(columns);
    for member in &status.members {
        let is_seed = status.acceptors.contains(&member.store_id);
        let cells = [
            member.state.as_str(),
            &member.address,
            &member.cql,
            &member.datacenter,
            &member.rack,
            &member.partitions.to_string(),
            &member.role,
            if is_seed { "yes" } else { "" },
            &skew(status, member),
            &member.host_id,
            &member.store_id,
            member.version.as_deref().unwrap_or("unknown"),
        ];
        let name = has_names.then(|| member.name.as_deref().unwrap_or_default());
        table.line(cells.into_iter().chain(name).chain(data_share(member).as_deref()));
    }
    for numbers in [5, 8] {
        table.align_right(numbers);
    }
    table.text()
}

/// Lists the members under a heading for each rack, with their shares of the ring and the data.
fn members_by_rack(status: &Status, shows_data: bool) -> String {
    let mut members: Vec<&MemberStatus> = status.members.iter().collect();
    members.sort_by_key(|member| (&member.datacenter, &member.rack));
    let columns = ["state", "address", "owns", "role", "clock ms", "host id"];
    let has_names = has_names(status);
    let columns = columns.into_iter().chain(has_names.then_some("name"));
    let mut table = Table::new(columns.chain(shows_data.then_some("data")));
    for member in &members {
        let near = members.iter().filter(|other| other.datacenter == member.datacenter);
        let whole = near.map(|other| other.partitions).sum();
        let cells = [
            member.state.as_str(),
            &member.address,
            &percentage(member.partitions, whole),
            &member.role,
            &skew(status, member),
            &member.host_id,
        ];
        let name = has_names.then(|| member.name.as_deref().unwrap_or_default());
        let data = data_share(member).filter(|_| shows_data);
        table.line(cells.into_iter().chain(name).chain(data.as_deref()));
    }
    for numbers in [2, 4] {
        table.align_right(numbers);
    }
    let table = table.text();
    let mut rows = table.split_inclusive('\n');
    let mut text: String = rows.by_ref().take(2).collect();
    for rack in members.chunk_by(|a, b| (&a.datacenter, &a.rack) == (&b.datacenter, &b.rack)) {
        let heading = format!(" {}, {}:\n", rack[0].datacenter, rack[0].rack);
        text.push_str(&harmless_lines(&heading));
        text.extend(rows.by_ref().take(rack.len()));
    }
    text
}

/// Lists the shares of the data by themselves, for a terminal without room for their column.
fn data_shares(status: &Status) -> String {
    let mut table = Table::new(["address", "data"]);
    for member in &status.members {
        table.line([member.address.as_str(), &data_share(member).unwrap_or_default()]);
    }
    table.align_right(1);
    table.text()
}

/// Formats how far a member's clock is ahead, in milliseconds.
fn skew(status: &Status, member: &MemberStatus) -> String {
    // Round to one decimal. Adding 0.0 turns a negative zero into a positive one.
    let skew = status.clock_skew_ms.get(&member.host_id);
    let skew = skew.map(|skew| (skew * 10.0).round() / 10.0 + 0.0);
    skew.map(|skew| format!("{skew:+.1}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANSWER: &str = r#"{
        "cluster": "starling", "cluster_id": "c1", "epoch": 12, "formed": true, "ready": true,
        "reason": "", "version": "0.1.0", "host_id": "h1", "store_id": "s1",
        "problems": ["1 of 2 nodes is down (127.0.0.2:7000): ONE works"],
        "moves": ["127.0.0.1:7000 has 1 of 2 copies"],
        "fenced": false, "digest": "unknown to the command",
        "members": [
            {"host_id": "h1", "store_id": "s1", "address": "127.0.0.1:7000",
             "cql": "127.0.0.1:9042", "datacenter": "datacenter1", "rack": "rack1",
             "state": "up", "partitions": 128, "role": "replica", "version": "0.1.0"},
            {"host_id": "h2", "store_id": "s2", "address": "127.0.0.2:7000",
             "cql": "127.0.0.2:9042", "datacenter": "datacenter1", "rack": "rack1",
             "state": "down", "partitions": 0, "role": "coordinator", "down_since_ms": 86461000}],
        "acceptors": ["s1"], "clock_skew_ms": {"h1": -0.01, "h2": -3.24}
    }"#;

    #[test]
    fn members_are_listed_with_what_an_operator_needs() {
        let status: Status = serde_json::from_str(ANSWER).unwrap();
        let expected = "\
cluster  starling, formed, epoch 12, id c1
seeds    127.0.0.1:7000
asked    127.0.0.1:7000, version 0.1.0
         ready
         1 of 2 nodes is down (127.0.0.2:7000): ONE works
         127.0.0.2:7000 is down since 1970-01-02 00:01:01 UTC
         127.0.0.1:7000 has 1 of 2 copies

 state | address        | cql            | datacenter  | rack  | partitions | role        | seed | clock ms | host id | store id | release
-------+----------------+----------------+-------------+-------+------------+-------------+------+----------+---------+----------+---------
 up    | 127.0.0.1:7000 | 127.0.0.1:9042 | datacenter1 | rack1 |        128 | replica     | yes  |     +0.0 | h1      | s1       | 0.1.0
 down  | 127.0.0.2:7000 | 127.0.0.2:9042 | datacenter1 | rack1 |          0 | coordinator |      |     -3.2 | h2      | s2       | unknown
";
        assert_eq!(wide_text(&status), expected);
        assert!(!is_well(&status));
    }

    #[test]
    fn a_terminal_gets_wrapped_lines_and_fewer_columns() {
        let mut status: Status = serde_json::from_str(ANSWER).unwrap();
        status.members[0].rack = "rack2".to_owned();
        let expected = "\
cluster  starling, formed, epoch 12, id c1
seeds    127.0.0.1:7000
asked    127.0.0.1:7000, version 0.1.0
         ready
         1 of 2 nodes is down (127.0.0.2:7000):
           ONE works
         127.0.0.2:7000 is down since 1970-01-02
           00:01:01 UTC
         127.0.0.1:7000 has 1 of 2 copies
release  0.1.0 on 127.0.0.1:7000
release  unknown on 127.0.0.2:7000

 state | address        |   owns | role        | clock ms | host id
-------+----------------+--------+-------------+----------+---------
 datacenter1, rack1:
 down  | 127.0.0.2:7000 |   0.0% | coordinator |     -3.2 | h2
 datacenter1, rack2:
 up    | 127.0.0.1:7000 | 100.0% | replica     |     +0.0 | h1
";
        assert_eq!(narrow_text(&status, 50), expected);
    }

    #[test]
    fn a_terminal_gets_the_share_of_the_data_as_the_last_column_or_below() {
        let mut status: Status = serde_json::from_str(ANSWER).unwrap();
        for member in &mut status.members {
            member.data_share = Some(0.5);
        }
        assert!(narrow_text(&status, 100).ends_with("| 50.0%\n"));
        let narrow = narrow_text(&status, 70);
        assert!(narrow.contains("| h2\n\n address "), "{narrow}");
        assert!(narrow.ends_with(" 127.0.0.1:7000 | 50.0%\n 127.0.0.2:7000 | 50.0%\n"), "{narrow}");
    }

    #[test]
    fn names_come_last_even_if_only_some_members_have_one() {
        let mut status: Status = serde_json::from_str(ANSWER).unwrap();
        status.members[1].name = Some("db2".to_owned());
        for text in [wide_text(&status), narrow_text(&status, 100)] {
            let last = text.lines().filter_map(|line| Some(line.rsplit_once('|')?.1.trim()));
            assert_eq!(last.collect::<Vec<_>>(), ["name", "", "db2"]);
        }
    }

    #[test]
    fn a_node_that_is_not_ready_says_why() {
        let mut status: Status = serde_json::from_str(ANSWER).unwrap();
        status.ready = false;
        status.formed = false;
        status.cluster_id = None;
        status.reason = "waiting for 2 seeds".to_owned();
        let text = wide_text(&status);
        assert!(text.contains("starling, not formed yet, epoch 12, id none\n"), "{text}");
        assert!(text.contains("not ready: waiting for 2 seeds\n"), "{text}");
    }
}
