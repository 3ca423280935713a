//! `starling backup --to URL`: has every node upload its part, and makes the backup complete.
//!
//! ```text
//! lock      no object is deleted from now on
//! export    each node writes a temporary part
//! upload    each node stores the files that the repository lacks; polling renews the leases
//! complete  the command finds all objects, and writes the record
//! ```

use std::thread;
use std::time::Duration;

use backup_store::{Backup, Object, Part, Repository, UploadProgress};
use chrono::DateTime;
use serde::Deserialize;
use serde_json::json;
use shell::common::screen::note;

use super::super::http::{AdminError, Answer, retry};
use super::super::throttle::Throttle;
use super::super::{AdminArgs, warn};
use super::export::Export;
use super::remote::RemoteError;
use super::{FilesRequest, LIMIT};

/// The first and the longest pause between two polls.
const POLL_PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// How long a node may be unreachable before the command gives up. Its lease lasts one minute.
const PATIENCE: Duration = Duration::from_secs(45);

/// How the nodes upload.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct UploadArgs {
    /// With --to, limit the upload of each node to this many MiB per second.
    #[arg(long, value_name = "MIB", requires = "to")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// With --to, do not pass this command's key for the store to the nodes. They use the
    /// variables in their own environment.
    #[arg(long, requires = "to")]
    node_credentials: bool,
}

/// The state of one node's upload.
#[derive(Debug, Deserialize)]
struct UploadState {
    progress: UploadProgress,
    index: Option<Object>,
}

/// Takes a backup into the repository, and returns its record.
pub(super) fn upload(
    admin: &AdminArgs,
    args: &UploadArgs,
    request: &FilesRequest<'_>,
    repository: &Repository,
) -> Result<Backup, RemoteError> {
    let lock = repository.lock_for_backup(|| note("waiting for the deletion of other backups"))?;
    let answer = Answer::post_within(admin, "/api/backup/export", request, LIMIT)?;
    let (export, _): (Export, _) = answer.read_as()?;
    warn(&export.warnings);
    let parts = start(admin, args, &export, repository).and_then(|()| wait(admin, &export));
    export.release(admin);
    let taken = DateTime::from_timestamp_micros(export.taken_us()).unwrap_or_default();
    let backup = Backup {
        name: format!("{}-{:.6}", taken.format("%Y%m%dT%H%M%SZ"), export.id),
        cluster: export.cluster.clone(),
        cluster_id: export.cluster_id,
        taken_us: export.taken_us(),
        members: export.member_count(),
        parts: parts.map_err(RemoteError::Interrupted)?,
    };
    repository.complete(&backup, lock)?;
    export.report_success(admin);
    Ok(backup)
}

fn start(
    admin: &AdminArgs,
    args: &UploadArgs,
    export: &Export,
    repository: &Repository,
) -> Result<(), AdminError> {
    let hosts: Vec<_> = export.parts.iter().map(|part| part.node.host.to_string()).collect();
    let mut query = vec![
        ("export", export.id.clone()),
        ("hosts", hosts.join(",")),
        ("url", repository.location().to_string()),
    ];
    query.extend(args.rate.map(|mib| ("rate", (u64::from(mib) << 20).to_string())));
    let body = json!(repository.settings_for_nodes().filter(|_| !args.node_credentials));
    let (path, body) = ("/api/backup/export/upload", body.to_string());
    retry(PATIENCE, || Answer::post_bytes(admin, path, &query, &[], body.as_bytes())).map(drop)
}

/// Waits until all nodes have uploaded their parts. A node that has finished may then restart.
fn wait(admin: &AdminArgs, export: &Export) -> Result<Vec<Part>, AdminError> {
    let (mut pace, mut pause) = (Throttle::new(), POLL_PAUSE.0);
    let (mut running, mut parts): (Vec<_>, Vec<Part>) = (export.parts.iter().collect(), Vec::new());
    while !running.is_empty() {
        thread::sleep(pause);
        pause = (pause * 2).min(POLL_PAUSE.1);
        let hosts: Vec<_> = running.iter().map(|part| part.node.host).collect();
        let lease = json!({ "export": export.id, "hosts": hosts });
        let poll = || Answer::post(admin, "/api/backup/export/progress", &lease);
        let (states, _): (Vec<UploadState>, _) = retry(PATIENCE, poll)?.read_as()?;
        let mut sent: u64 = parts.iter().map(|part| part.uploaded_bytes).sum();
        for (part, UploadState { progress, index }) in running.iter().zip(states) {
            sent += progress.sent_bytes;
            parts.extend(index.map(|index| Part {
                host: part.node.host,
                node: part.node.address.clone(),
                index,
                bytes: progress.done_bytes,
                uploaded_bytes: progress.sent_bytes,
            }));
        }
        running.retain(|part| parts.iter().all(|done| done.host != part.node.host));
        pace.tell(|| format!("{} MiB uploaded; {} node(s) left", sent >> 20, running.len()));
    }
    Ok(parts)
}
