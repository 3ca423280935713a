//! `starling secure`: takes a running cluster from the stage `open` through `nodes` to `clients`.

use security::SecretFile;
use serde::Deserialize;
use serde_json::json;
use shell::Exit;
use shell::common::access::Access;
use shell::common::host::Host;
use shell::common::print::{Table, harmless_lines};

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
    /// Require TLS between nodes, and create the role "admin". This cannot be undone.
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

/// A node's report on the security of its cluster.
#[derive(Debug, Deserialize)]
struct Report {
    stage: String,
    members: Vec<Member>,
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Member {
    host: String,
    address: String,
    /// Why the member is not ready for the next stage.
    problem: Option<String>,
    tls: bool,
    /// Fingerprints, beginning with that of the secret in use.
    secrets: Vec<String>,
    insecure: bool,
    anonymous_clients: u64,
    /// The spare secrets that are marked as added and as replaced. Earlier releases have no marks.
    #[serde(default)]
    new_secrets: Vec<String>,
    #[serde(default)]
    old_secrets: Vec<String>,
    /// What is wrong with its keys and certificates. `None` if it has not reported on them.
    warnings: Option<Vec<String>>,
}

/// Runs `starling secure`.
pub fn secure(args: &SecureArgs) -> Exit {
    let (admin, answer, show): (_, _, fn(Report) -> String) = match &args.command {
        SecureCommand::Status(admin) => {
            (admin, Answer::get(admin, "/api/secure"), |it| it.text(""))
        }
        SecureCommand::Nodes(admin) => {
            (admin, Answer::post(admin, "/api/secure/nodes", &json!({})), |it| it.text(ADMITTED))
        }
        SecureCommand::Clients { admin, force } => {
            let answer = Answer::post(admin, "/api/secure/clients", &json!({ "force": force }));
            (admin, answer, |it| it.text(""))
        }
        SecureCommand::ResetAdmin(admin) => {
            (admin, Answer::post(admin, "/api/secure/reset-admin", &json!({})), |it| {
                super::warn(&it.warnings);
                RESET.to_owned()
            })
        }
    };
    ended(answer.and_then(|answer| answer.text(admin, show)))
}

/// Asks `host` about all members. Says why a node with `secrets` might be cut off from any.
pub(crate) fn cut_off_by(host: &Host, access: Access, secrets: &SecretFile) -> Option<String> {
    let answer = Answer::get(&AdminArgs::new(host.clone(), access), "/api/secure");
    let ids: Vec<_> = secrets.all().iter().map(|it| it.id().to_string()).collect();
    match answer.and_then(Answer::read_as::<Report>) {
        Ok((report, _)) => rotation::objection(&report.keys(), &ids),
        Err(error) => Some(error.to_string()),
    }
}

const ADMITTED: &str = "These members are admitted. Check that you know each one, because any node \
                        could join\nthe open cluster.\n\n";

const UNCHECKED: &str = "its keys and certificates were not checked: it or the asked node runs an \
                         earlier release, or it did not report in time";

const RESET: &str =
    "admin is a superuser again, with the password that `starling secret password` prints\n";

impl Report {
    /// Formats the stage, the members after `preface`, and the next step.
    fn text(&self, preface: &str) -> String {
        let meaning = match self.stage.as_str() {
            "open" => " (any node may join, and no client logs in)",
            "nodes" => " (nodes need the secret; TLS clients log in, and the others are anonymous)",
            "clients" => " (nodes need the secret, and all clients log in)",
            _ => "",
        };
        let (stage, members, next) = (&self.stage, self.members(), self.next_step());
        let warnings = self.members.iter().flat_map(|member| {
            let unchecked = (member.tls && member.warnings.is_none()).then_some(UNCHECKED);
            let all = member.warnings.iter().flatten().map(String::as_str).chain(unchecked);
            all.map(|it| format!("warning: {}: {it}\n", member.address))
        });
        let last: String = warnings.chain([format!("next: {next}\n")]).collect();
        format!("stage: {stage}{meaning}\n\n{preface}{members}\n{}", harmless_lines(&last))
    }

    fn keys(&self) -> Vec<Keys<'_>> {
        let members = self.members.iter();
        members
            .map(|it| Keys {
                address: &it.address,
                secrets: &it.secrets,
                new: &it.new_secrets,
                old: &it.old_secrets,
            })
            .collect()
    }

    fn members(&self) -> String {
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
        for member in &self.members {
            table.line([
                member.address.as_str(),
                yes_or_no(member.tls),
                &member.secrets.join(" "),
                yes_or_no(member.insecure),
                &member.anonymous_clients.to_string(),
                &member.host,
                member.problem.as_deref().unwrap_or_default(),
            ]);
        }
        table.align_right(4);
        table.text()
    }

    fn next_step(&self) -> String {
        let those = |is_so: fn(&Member) -> bool| {
            let found = self.members.iter().filter(|member| is_so(member));
            let found: Vec<_> = found.map(|member| member.address.as_str()).collect();
            (!found.is_empty()).then(|| found.join(", "))
        };
        let rotation = rotation::next_step(&self.keys());
        match (self.stage.as_str(), those(|member| member.problem.is_some()), rotation) {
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
            _ => match (
                those(|it| it.insecure),
                those(|it| it.warnings.iter().flatten().count() > 0),
            ) {
                (Some(nodes), _) => format!(
                    "restart the members that have --insecure ({nodes}) without it, one at a time"
                ),
                (None, Some(nodes)) => format!("resolve the warnings about {nodes}"),
                (None, None) => "nothing; the cluster is secured".to_owned(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(stage: &str, problem: Option<&str>, insecure: bool, anonymous: u64) -> Report {
        let member = json!({"host": "h1", "address": "a:7000", "problem": problem, "tls": true,
            "secrets": ["0a"], "warnings": [], "insecure": insecure,
            "anonymous_clients": anonymous});
        serde_json::from_value(json!({"stage": stage, "members": [member]})).unwrap()
    }

    #[test]
    fn the_stage_and_the_members_are_shown() {
        let expected = "\
stage: clients (nodes need the secret, and all clients log in)

 address | tls | secrets | --insecure | anonymous clients | host id | problem
---------+-----+---------+------------+-------------------+---------+---------
 a:7000  | yes | 0a      | no         |                 0 | h1      |

next: nothing; the cluster is secured
";
        assert_eq!(report("clients", None, false, 0).text(""), expected);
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
            assert!(report.next_step().starts_with(step), "{report:?}");
        }
    }
}
