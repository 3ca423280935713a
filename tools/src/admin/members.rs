//! `starling leave`, `remove` and `stay`: change the membership and show the resulting data
//! movement.

use std::net::SocketAddr;
use std::time::Duration;

use api::{MemberRequest, MembershipPlan, Status};
use shell::Exit;
use shell::common::host::ADMIN_PORT;
use shell::common::print::Table;
use shell::common::screen::note;

use super::http::{AdminError, Answer};
use super::{AdminArgs, ended};

/// The polling interval of `--wait`.
const PAUSE: Duration = Duration::from_millis(500);

/// How often another member is polled until it knows that the contacted node has left.
const CONFIRM_POLLS: usize = 20;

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
    // A node with little data may be gone before the first poll.
    let before = match args.plan.wait.then(|| status(&args.plan.admin)).transpose() {
        Ok(before) => before,
        Err(error) => return ended(Err(error)),
    };
    let node = args.node.as_deref();
    let own = before.filter(|status| node.is_none_or(|node| is_contacted(status, node)));
    let end = own.as_ref().map_or(End::Gone, End::NoResponse);
    run(&args.plan, "/api/members/leave", node, false, end)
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
#[derive(Debug, Clone, Copy)]
enum End<'a> {
    /// No moves remain.
    Still,
    /// No node is leaving.
    Gone,
    /// Like `Gone`, but the contacted node is the one that leaves, so the wait also ends when it
    /// stops responding. This is its status before the command.
    NoResponse(&'a Status),
}

fn run(plan: &PlanArgs, path: &str, node: Option<&str>, accept_loss: bool, end: End<'_>) -> Exit {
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

fn wait(admin: &AdminArgs, end: End<'_>) -> Exit {
    let mut reported = Vec::new();
    loop {
        std::thread::sleep(PAUSE);
        let status = match (status(admin), end) {
            (Ok(status), _) => status,
            (Err(AdminError::Unreachable { .. }), End::NoResponse(before)) => {
                return confirm_left(admin, before);
            }
            (Err(error), _) => return ended(Err(error)),
        };
        if is_done(&status, !matches!(end, End::Still)) {
            return Exit::Done;
        }
        if status.moves != reported {
            note(&status.moves.join("; "));
            reported = status.moves;
        }
    }
}

fn status(admin: &AdminArgs) -> Result<Status, AdminError> {
    Ok(Answer::get(admin, "/api/status")?.read_as()?.0)
}

/// Whether `node` names the member that has reported `status`.
fn is_contacted(status: &Status, node: &str) -> bool {
    let own = status.members.iter().find(|member| member.host_id == status.host_id);
    own.is_some_and(|own| api::names_member(node, &own.host_id, &own.address, &own.cql))
}

/// Asks another member whether the contacted node has left, because a crash looks the same.
fn confirm_left(admin: &AdminArgs, before: &Status) -> Exit {
    let other = other_member(admin, before);
    for _ in 0..CONFIRM_POLLS {
        let now = other.as_ref().and_then(|other| status(other).ok());
        let Some(now) = now.filter(|now| now.cluster_id == before.cluster_id) else {
            note("warning: the node has stopped: check with `starling status` that it has left");
            return Exit::Done;
        };
        if now.members.iter().all(|it| it.host_id != before.host_id || it.role == "lost") {
            return Exit::Done;
        }
        std::thread::sleep(PAUSE);
    }
    note("the node has stopped before it has left: start it again to continue");
    Exit::Unreachable
}

/// Returns the options for a live replica, which is assumed to have the same admin port.
fn other_member(admin: &AdminArgs, status: &Status) -> Option<AdminArgs> {
    let mut others = status.members.iter().filter(|member| member.host_id != status.host_id);
    let other = others.find(|member| member.is_up() && member.role == "replica")?;
    let mut address: SocketAddr = other.address.parse().ok()?;
    address.set_port(admin.host.at(ADMIN_PORT).rsplit(':').next()?.parse().ok()?);
    Some(AdminArgs { host: address.to_string().parse().ok()?, ..admin.clone() })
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
