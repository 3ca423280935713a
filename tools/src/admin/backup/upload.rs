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

use api::{Export, ExportedPart, FilesRequest};
use backup_store::{Backup, Part, Repository, UploadState};
use chrono::DateTime;
use serde_json::json;
use shell::common::access::is_loopback;
use shell::common::host::ADMIN_PORT;
use uuid::Uuid;

use super::super::http::{AdminError, Answer, retry};
use super::super::repository::note_waiting;
use super::super::throttle::Throttle;
use super::super::{AdminArgs, warn};
use super::LIMIT;
use super::export::{member_count, release, report_success, taken_us};
use super::remote::RemoteError;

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

/// Takes a backup into the repository, and returns its record.
pub(super) fn upload(
    admin: &AdminArgs,
    args: &UploadArgs,
    request: &FilesRequest,
    repository: &Repository,
) -> Result<Backup, RemoteError> {
    let lock = repository.lock_for_backup(note_waiting)?;
    let answer = Answer::post_within(admin, "/api/backup/export", request, LIMIT)?;
    let (export, _): (Export, _) = answer.read_as()?;
    warn(&export.warnings);
    // The first request has settled whether the command uses TLS.
    let is_safe = admin.access()?.tls().is_some() || is_loopback(&admin.host.at(ADMIN_PORT));
    if repository.key().is_some() && !is_safe {
        release(&export, admin);
        return Err(RemoteError::Failed(
            "the key is sent only over TLS or loopback: secure the cluster, and pass --ca",
        ));
    }
    let parts = start(admin, args, &export, repository).and_then(|()| wait(admin, &export));
    release(&export, admin);
    let taken = DateTime::from_timestamp_micros(taken_us(&export)).unwrap_or_default();
    let backup = Backup {
        name: format!("{}-{}", taken.format("%Y%m%dT%H%M%SZ"), &export.export.to_string()[..6]),
        cluster: export.cluster.clone(),
        cluster_id: export.cluster_id,
        taken_us: taken_us(&export),
        members: member_count(&export),
        parts: parts.map_err(RemoteError::Interrupted)?,
    };
    repository.complete(&backup, lock)?;
    report_success(&export, admin);
    Ok(backup)
}

fn start(
    admin: &AdminArgs,
    args: &UploadArgs,
    export: &Export,
    repository: &Repository,
) -> Result<(), AdminError> {
    let hosts: Vec<_> = export.parts.iter().map(|part| part.node.host.as_str()).collect();
    let mut query = vec![
        ("export", export.export.to_string()),
        ("hosts", hosts.join(",")),
        ("url", repository.location().to_string()),
    ];
    query.extend(args.rate.map(|mib| ("rate", (u64::from(mib) << 20).to_string())));
    let mut body = json!(repository.settings_for_nodes().filter(|_| !args.node_credentials));
    if let Some(key) = repository.key() {
        query.push(("encrypted", true.to_string()));
        body = json!([body, key]);
    }
    let (path, body) = ("/api/backup/export/upload", body.to_string());
    retry(PATIENCE, || Answer::post_bytes(admin, path, &query, body.as_bytes())).map(drop)
}

/// Waits until all nodes have uploaded their parts. A node that has finished may then restart.
fn wait(admin: &AdminArgs, export: &Export) -> Result<Vec<Part>, AdminError> {
    let (mut pace, mut pause) = (Throttle::new(), POLL_PAUSE.0);
    let mut running = Vec::new();
    for ExportedPart { node, .. } in &export.parts {
        let host = Uuid::parse_str(&node.host).map_err(|error| AdminError::Malformed {
            node: node.address.clone(),
            why: error.to_string(),
        })?;
        running.push((host, &node.address));
    }
    let mut parts: Vec<Part> = Vec::new();
    while !running.is_empty() {
        thread::sleep(pause);
        pause = (pause * 2).min(POLL_PAUSE.1);
        let hosts: Vec<_> = running.iter().map(|(host, _)| host).collect();
        let lease = json!({ "export": export.export, "hosts": hosts });
        let poll = || Answer::post(admin, "/api/backup/export/progress", &lease);
        let (states, _): (Vec<UploadState>, _) = retry(PATIENCE, poll)?.read_as()?;
        let mut sent: u64 = parts.iter().map(|part| part.uploaded_bytes).sum();
        for (&(host, address), UploadState { progress, index }) in running.iter().zip(states) {
            sent += progress.sent_bytes;
            parts.extend(index.map(|index| Part {
                host,
                node: address.clone(),
                index,
                bytes: progress.done_bytes,
                uploaded_bytes: progress.sent_bytes,
            }));
        }
        running.retain(|(host, _)| parts.iter().all(|done| done.host != *host));
        pace.tell(|| format!("{} MiB uploaded; {} node(s) left", sent >> 20, running.len()));
    }
    Ok(parts)
}
