//! `starling secure`: takes a running cluster from the stage `open` through `nodes` to `clients`.

use api::{MemberSecurity, SecurityOverview};
use security::SecretFile;
use serde_json::json;
use shell::Exit;
use shell::common::access::Access;
use shell::common::host::{ADMIN_PORT, Host};
use shell::common::print::{Table, harmless_lines};

use super::advice::with_host;
use super::http::Answer;
use super::rotation::{self, Keys};
use super::{AdminArgs, ended};

/// `starling secure`.
#[derive(Debug, Clone, clap::Args)]
pub struct SecureArgs {
    #[command(subcommand)]
    command: SecureCommand,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum SecureCommand {
    /// Show the security stage, the state of each member and the next step.
    Status(AdminArgs),
    /// Require TLS between nodes, create the role "admin", and list the admitted members. This
    /// cannot be undone.
    Nodes(AdminArgs),
    /// Require a login from all clients, on the admin port too. This cannot be undone.
    Clients {
        #[command(flatten)]
        admin: AdminArgs,
        /// Proceed even if anonymous clients are connected. They lose access.
        #[arg(long)]
        force: bool,
    },
    /// Restore the superuser "admin" with the password that is derived from the secret, and end its
    /// sessions.
    ResetAdmin(AdminArgs),
}

/// Runs `starling secure`.
pub fn secure(args: &SecureArgs) -> Exit {
    let (admin, answer, show): (_, _, fn(SecurityOverview) -> String) = match &args.command {
        SecureCommand::Status(admin) => {
            (admin, Answer::get(admin, "/api/secure"), |it| layout(&it, ""))
        }
        SecureCommand::Nodes(admin) => {
            (admin, Answer::post(admin, "/api/secure/nodes", &json!({})), |it| {
                layout(&it, ADMITTED)
            })
        }
        SecureCommand::Clients { admin, force } => {
            let answer = Answer::post(admin, "/api/secure/clients", &json!({ "force": force }));
            (admin, answer, |it| layout(&it, ""))
        }
        SecureCommand::ResetAdmin(admin) => {
            (admin, Answer::post(admin, "/api/secure/reset-admin", &json!({})), |it| {
                super::warn(&it.warnings);
                RESET.to_owned()
            })
        }
    };
    let show = |report| with_host(&show(report), &admin.host.at(ADMIN_PORT));
    ended(answer.and_then(|answer| answer.text(admin, show)))
}

/// Asks `host` about all members. Says why a node with `secrets` might be cut off from any.
pub(crate) fn cut_off_by(host: &Host, access: Access, secrets: &SecretFile) -> Option<String> {
    let answer = Answer::get(&AdminArgs::new(host.clone(), access), "/api/secure");
    let ids: Vec<_> = secrets.all().iter().map(|it| it.id().to_string()).collect();
    match answer.and_then(Answer::read_as::<SecurityOverview>) {
        Ok((report, _)) => rotation::objection(&keys(&report), &ids),
        Err(error) => Some(error.to_string()),
    }
}

const ADMITTED: &str = "These members are admitted. Check that you know each one, because any node \
                        could join\nthe open cluster.\n\n";

const UNCHECKED: &str = "its keys and certificates were not checked: it did not report in time";

const RESET: &str =
    "admin is a superuser again, with the password that `starling secret password` prints\n";

/// Formats the stage, the members after `preface`, and the next step.
fn layout(report: &SecurityOverview, preface: &str) -> String {
    let meaning = match report.stage.as_str() {
        "open" => " (any node may join, and no client logs in)",
        "nodes" => " (nodes need the secret; TLS clients log in, and the others are anonymous)",
        "clients" => " (nodes need the secret, and all clients log in)",
        _ => "",
    };
    let (stage, members, next) = (&report.stage, members(report), next_step(report));
    let warnings = report.members.iter().flat_map(|member| {
        let unchecked = (member.tls && member.warnings.is_none()).then_some(UNCHECKED);
        let all = member.warnings.iter().flatten().map(String::as_str).chain(unchecked);
        all.map(|it| format!("warning: {}: {it}\n", member.address))
    });
    let last: String = warnings.chain([format!("next: {next}\n")]).collect();
    format!("stage: {stage}{meaning}\n\n{preface}{members}\n{}", harmless_lines(&last))
}

fn keys(report: &SecurityOverview) -> Vec<Keys<'_>> {
    let members = report.members.iter();
    members
        .map(|it| Keys {
            address: it.address.to_string(),
            secrets: &it.secrets,
            new: &it.new_secrets,
            old: &it.old_secrets,
        })
        .collect()
}

fn members(report: &SecurityOverview) -> String {
    let mut table = Table::new([
        "address",
        "tls",
        "secrets",
        "--insecure",
        "anonymous clients",
        "host id",
        "problem",
    ]);
    let yes_or_no = |is_so| if is_so { "yes" } else { "no" };
    for member in &report.members {
        table.line([
            member.address.to_string().as_str(),
            yes_or_no(member.tls),
            &member.secrets.join(" "),
            yes_or_no(member.insecure),
            &member.anonymous_clients.to_string(),
            &member.host.to_string(),
            member.problem.as_deref().unwrap_or_default(),
        ]);
    }
    table.align_right(4);
    table.text()
}

fn next_step(report: &SecurityOverview) -> String {
    let those = |is_so: fn(&MemberSecurity) -> bool| {
        let found = report.members.iter().filter(|member| is_so(member));
        let found: Vec<_> = found.map(|member| member.address.to_string()).collect();
        (!found.is_empty()).then(|| found.join(", "))
    };
    let rotation = rotation::next_step(&keys(report));
    match (report.stage.as_str(), those(|member| member.problem.is_some()), rotation) {
        ("open", Some(nodes), _) => format!(
            "restart each member that has a problem ({nodes}) with this release, the same \
             --secret-file and --insecure, one at a time; then run `starling secure nodes`"
        ),
        ("open", None, _) => "run `starling secure nodes`".to_owned(),
        (_, Some(nodes), _) => format!(
            "fix the problems of {nodes}, and run `starling secure status` again. A node that \
             runs but does not answer may have other secrets: `starling secret id` shows them"
        ),
        (_, None, Some(step)) => step,
        ("nodes", ..) if those(|member| member.anonymous_clients > 0).is_some() => {
            "create roles, and move the applications to TLS and login (`starling view clients` \
             lists the clients of a node); then run `starling secure clients`"
                .to_owned()
        }
        ("nodes", ..) => "create roles, and give every application TLS and a login; then run \
                          `starling secure clients`"
            .to_owned(),
        _ => {
            match (those(|it| it.insecure), those(|it| it.warnings.iter().flatten().count() > 0)) {
                (Some(nodes), _) => format!(
                    "restart the members that have --insecure ({nodes}) without it, one at a time"
                ),
                (None, Some(nodes)) => format!("resolve the warnings about {nodes}"),
                (None, None) => "nothing; the cluster is secured".to_owned(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(
        stage: &str,
        problem: Option<&str>,
        insecure: bool,
        anonymous: u64,
    ) -> SecurityOverview {
        let member = json!({"host": uuid::Uuid::nil(), "address": "[::1]:7",
            "problem": problem, "tls": true,
            "secrets": ["0a"], "warnings": [], "insecure": insecure,
            "anonymous_clients": anonymous});
        serde_json::from_value(json!({"stage": stage, "members": [member]})).unwrap()
    }

    #[test]
    fn the_stage_and_the_members_are_shown() {
        let expected = "\
stage: clients (nodes need the secret, and all clients log in)

 address | tls | secrets | --insecure | anonymous clients | host id                              | problem
---------+-----+---------+------------+-------------------+--------------------------------------+---------
 [::1]:7 | yes | 0a      | no         |                 0 | 00000000-0000-0000-0000-000000000000 |

next: nothing; the cluster is secured
";
        assert_eq!(layout(&report("clients", None, false, 0), ""), expected);
    }

    #[test]
    fn each_state_has_its_next_step() {
        for (report, step) in [
            (report("open", Some("no secret"), true, 0), "restart each member that has a problem"),
            (report("open", None, true, 3), "run `starling secure nodes`"),
            (report("nodes", Some("down"), true, 0), "fix the problems"),
            (report("nodes", None, true, 3), "create roles, and move the applications"),
            (report("nodes", None, true, 0), "create roles, and give every application"),
            (report("clients", None, true, 0), "restart the members that have --insecure"),
        ] {
            assert!(next_step(&report).starts_with(step), "{report:?}");
        }
    }
}
