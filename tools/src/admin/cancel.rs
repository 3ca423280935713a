//! `starling cancel`: stops a running statement.

use api::Cancelled;
use serde_json::json;
use shell::Exit;

use super::http::Answer;
use super::{AdminArgs, ended};

/// `starling cancel`.
#[derive(Debug, Clone, clap::Args)]
pub struct CancelArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// The statement's id, from `starling view cluster_statements`.
    id: String,
}

/// Runs `starling cancel`.
pub fn cancel(CancelArgs { admin, id }: &CancelArgs) -> Exit {
    let answer = Answer::post(admin, "/api/cancel", &json!({ "id": id }));
    let text = |Cancelled { node, .. }| format!("cancelled the statement on {node}\n");
    ended(answer.and_then(|answer| answer.text(admin, text)))
}
