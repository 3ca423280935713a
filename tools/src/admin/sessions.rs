//! `starling sessions`: lists and ends the CQL connections of a role on all nodes.

use api::EndedSessions;
use serde_json::json;
use shell::Exit;

use super::http::Answer;
use super::view::show;
use super::{AdminArgs, ended, warn};

/// `starling sessions`.
#[derive(Debug, Clone, clap::Args)]
pub struct SessionsArgs {
    #[command(subcommand)]
    command: SessionsCommand,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum SessionsCommand {
    /// List the CQL connections of all nodes.
    List {
        #[command(flatten)]
        admin: AdminArgs,
        /// List only the connections of this role.
        role: Option<String>,
    },
    /// Close the CQL connections of a role on all nodes. Its current password still logs in.
    End {
        #[command(flatten)]
        admin: AdminArgs,
        /// The role.
        role: String,
    },
}

/// Runs `starling sessions`.
pub fn sessions(args: &SessionsArgs) -> Exit {
    match &args.command {
        SessionsCommand::List { admin, role } => {
            let query = Vec::from_iter(role.as_deref().map(|role| ("role", role)));
            let answer = Answer::get_with(admin, "/api/sessions", &query);
            ended(answer.and_then(|answer| answer.text(admin, |view| show(&view))))
        }
        SessionsCommand::End { admin, role } => {
            let text = |EndedSessions { role, sessions, warnings }| {
                warn(&warnings);
                let plural = if sessions == 1 { "" } else { "s" };
                format!(
                    "ended {sessions} session{plural} of {role}; a client with its current \
                     password can log in again\n"
                )
            };
            let answer = Answer::post(admin, "/api/sessions/end", &json!({ "role": role }));
            ended(answer.and_then(|answer| answer.text(admin, text)))
        }
    }
}
