//! `starling leave`, `remove` and `stay`: change the membership and show the resulting data
//! movement.

use std::time::Duration;

use api::{MemberRequest, MembershipPlan, Status};
use shell::Exit;
use shell::common::print::Table;
use shell::common::screen::note;

use super::http::{AdminError, Answer};
use super::{AdminArgs, ended};

/// The polling interval of `--wait`.
const PAUSE: Duration = Duration::from_millis(500);

/// `starling leave`.
#[derive(Debug, Clone, clap::Args)]
pub struct LeaveArgs {
    #[command(flatten)]
    plan: PlanArgs,
    /// Host id or address of the node to decommission [default: the contacted node].
    node: Option<String>,
}

/// `starling remove`.
#[derive(Debug, Clone, clap::Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    plan: PlanArgs,
    /// Host id or address of the permanently lost node.
    node: String,
    /// Continue even if some ring partitions have fewer than half of their replicas left in a data
    /// center.
    #[arg(long)]
    accept_loss: bool,
}

/// `starling stay`.
#[derive(Debug, Clone, clap::Args)]
pub struct StayArgs {
    #[command(flatten)]
    plan: PlanArgs,
    /// Host id or address of the leaving node that should stay.
    node: String,
}

/// Options shared by the membership commands.
#[derive(Debug, Clone, clap::Args)]
struct PlanArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Only show what would move.
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    /// Wait until all data has moved, or until the leaving node is gone.
    #[arg(long)]
    wait: bool,
}

/// Whether the wait is over. A leave is done once no node is leaving, even if moves remain,
/// because a node that takes over its data may be down.
fn is_done(status: &Status, leaves: bool) -> bool {
    let mut members = status.members.iter();
    status.moves.is_empty() || (leaves && members.all(|member| member.role != "leaving"))
}

/// Runs `starling leave`.
pub fn leave(args: &LeaveArgs) -> Exit {
    let end = if args.node.is_some() { End::Gone } else { End::NoResponse };
    run(&args.plan, "/api/members/leave", args.node.as_deref(), false, end)
}

/// Runs `starling remove`.
pub fn remove(args: &RemoveArgs) -> Exit {
    run(&args.plan, "/api/members/remove", Some(&args.node), args.accept_loss, End::Still)
}

/// Runs `starling stay`.
pub fn stay(args: &StayArgs) -> Exit {
    run(&args.plan, "/api/members/stay", Some(&args.node), false, End::Still)
}

/// What `--wait` waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// No moves remain.
    Still,
    /// No node is leaving.
    Gone,
    /// Like `Gone`, but the contacted node is the one that leaves, so the wait also ends when it
    /// stops responding.
    NoResponse,
}

fn run(plan: &PlanArgs, path: &str, node: Option<&str>, accept_loss: bool, end: End) -> Exit {
    let request =
        MemberRequest { node: node.map(str::to_owned), dry_run: plan.dry_run, accept_loss };
    let answer = Answer::post(&plan.admin, path, &request);
    let text = |plan: MembershipPlan| {
        if !plan.with_accepted_loss.is_empty() {
            let nodes = plan.with_accepted_loss.join(", ");
            note(&format!("warning: rows that are only on {nodes} are given up"));
        }
        layout(&plan)
    };
    let exit = ended(answer.and_then(|answer| answer.text(&plan.admin, text)));
    if plan.wait && exit == Exit::Done { wait(&plan.admin, end) } else { exit }
}

fn wait(admin: &AdminArgs, end: End) -> Exit {
    let mut reported = Vec::new();
    loop {
        std::thread::sleep(PAUSE);
        match Answer::get(admin, "/api/status").and_then(Answer::read_as::<Status>) {
            Ok((status, _)) if is_done(&status, end != End::Still) => return Exit::Done,
            Ok((status, _)) if status.moves != reported => {
                note(&status.moves.join("; "));
                reported = status.moves;
            }
            Ok(_) => {}
            Err(AdminError::Unreachable { .. }) if end == End::NoResponse => return Exit::Done,
            Err(error) => return ended(Err(error)),
        }
    }
}

fn layout(plan: &MembershipPlan) -> String {
    let mut table = Table::new(["address", "copies", "planned", "to copy", "about MiB", "host id"]);
    for share in &plan.shares {
        let [copies, planned, to_copy] =
            [share.copies, share.planned, share.to_copy].map(|count| count.to_string());
        let size = share.bytes_to_copy.map(|bytes| bytes.div_ceil(1 << 20).to_string());
        let size = size.unwrap_or_default();
        table.line(
            [&share.address, &copies, &planned, &to_copy, &size, &share.host_id]
                .map(String::as_str),
        );
    }
    (1..5).for_each(|column| table.align_right(column));
    table.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_says_what_each_node_holds_and_has_to_copy() {
        let answer = r#"{"shares": [
            {"address": "a:7000", "host_id": "h", "copies": 256, "planned": 0, "to_copy": 0},
            {"address": "b:7000", "host_id": "i", "copies": 0, "planned": 256, "to_copy": 256,
             "bytes_to_copy": 3000000}]}"#;
        let plan: MembershipPlan = serde_json::from_str(answer).unwrap();
        let expected = concat!(
            " address | copies | planned | to copy | about MiB | host id\n",
            "---------+--------+---------+---------+-----------+---------\n",
            " a:7000  |    256 |       0 |       0 |           | h\n",
            " b:7000  |      0 |     256 |     256 |         3 | i\n",
        );
        assert_eq!(layout(&plan), expected);
    }
}
