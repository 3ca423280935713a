//! `starling hints`: shows the hints that all nodes store, and the progress of hinted handoff.

use std::fmt::Write as _;
use std::time::Duration;

use api::{ClusterHints, HintTarget, Hints, HintsResponse};
use shell::Exit;
use shell::common::print::Table;

use super::http::Answer;
use super::{NodeArgs, ended, warn};

/// `starling hints`.
#[derive(Debug, Clone, clap::Args)]
pub struct HintsArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Show only the hints that this node stores.
    #[arg(long)]
    local: bool,
}

/// Runs `starling hints`.
pub fn hints(args: &HintsArgs) -> Exit {
    let admin = args.node.admin();
    let path = if args.local { "/api/hints" } else { "/api/hints?cluster=true" };
    let text = |response: HintsResponse| {
        let Some(ClusterHints { total, warnings, .. }) = response.cluster else {
            if !args.local {
                warn(&[ONLY_LOCAL.to_owned()]);
            }
            return layout(&response.local, "this node stores no hints");
        };
        warn(&warnings);
        layout(
            &total,
            if warnings.is_empty() {
                "all nodes are up to date"
            } else {
                "the nodes that responded store no hints"
            },
        )
    };
    ended(Answer::get(&admin, path).and_then(|answer| answer.text(&admin, text)))
}

const ONLY_LOCAL: &str = "The result covers only this node, which has not joined a cluster";

/// Formats the hints, or the line `if_none` if there are none.
fn layout(hints: &Hints, if_none: &str) -> String {
    let mut text = String::new();
    if hints.targets.is_empty() {
        text.push_str(if_none);
        text.push('\n');
    } else {
        let mut table =
            Table::new(["for", "state", "pending", "delivered", "time left", "host id"]);
        for target in &hints.targets {
            table.line([
                target.address.as_str(),
                &target.state,
                &target.pending.to_string(),
                &target.delivered.to_string(),
                &time_left(target),
                &target.host_id,
            ]);
        }
        for numbers in [2, 3] {
            table.align_right(numbers);
        }
        text.push_str(&table.text());
    }
    writeln!(
        text,
        "{} delivered since startup, {} bytes of rows; {} bytes held for others",
        hints.delivered, hints.delivered_bytes, hints.held_bytes
    )
    .expect("writing to a String cannot fail");
    text
}

fn time_left(target: &HintTarget) -> String {
    let left = target.seconds_left.filter(|left| left.is_finite() && *left >= 0.0);
    match left.map(|left| Duration::try_from_secs_f64(left.ceil())) {
        _ if target.state != "up" => "when it is back".to_owned(),
        _ if target.stuck => "stuck".to_owned(),
        Some(Ok(left)) => spelled(left),
        _ => "not known yet".to_owned(),
    }
}

/// Formats a duration in hours, minutes and seconds.
fn spelled(time: Duration) -> String {
    let seconds = time.as_secs();
    let parts = [(seconds / 3600, "h"), (seconds / 60 % 60, "m"), (seconds % 60, "s")];
    let parts = parts.iter().filter(|(count, _)| *count > 0);
    let spelled: Vec<String> = parts.map(|(count, unit)| format!("{count}{unit}")).collect();
    if spelled.is_empty() { "0s".to_owned() } else { spelled.join(" ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(state: &str, seconds_left: Option<f64>, stuck: bool) -> HintTarget {
        HintTarget {
            host_id: "h".to_owned(),
            address: "a".to_owned(),
            state: state.to_owned(),
            pending: 7,
            delivered: 3,
            stuck,
            seconds_left,
        }
    }

    #[test]
    fn the_remaining_time_is_shown_if_known() {
        assert_eq!(time_left(&target("up", Some(61.2), false)), "1m 2s");
        assert_eq!(time_left(&target("up", None, false)), "not known yet");
        assert_eq!(time_left(&target("down", Some(1.0), false)), "when it is back");
        assert_eq!(time_left(&target("up", Some(1.0), true)), "stuck");
        assert_eq!(time_left(&target("up", Some(f64::MAX), false)), "not known yet");
    }

    #[test]
    fn hints_are_shown_by_the_node_that_has_missed_the_rows() {
        let targets = vec![target("up", Some(2.0), false)];
        let hints = Hints { targets, held_bytes: 5, delivered: 3, delivered_bytes: 99 };
        let text = layout(&hints, "none");
        assert!(text.contains("pending") && text.contains('7') && text.contains("2s"), "{text}");
        assert!(text.ends_with("99 bytes of rows; 5 bytes held for others\n"), "{text}");
        let none = Hints { targets: Vec::new(), ..hints };
        assert!(layout(&none, "none").starts_with("none\n3 delivered"));
    }
}
