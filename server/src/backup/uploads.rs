//! Uploads this node's temporary part to a repository, on a thread of its own.
//!
//! Invariant: an upload belongs to the lease of its export, and is cancelled when that ends.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use backup_store::{EncryptionKey, Location, Object, Repository, Settings, Upload, UploadState};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::error::BackupError;
use super::manifest::{Manifest, ROWS};
use crate::store::engine::EngineError;
use crate::store::rocks::CheckpointReader;

/// Where a node uploads its part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadOrder {
    /// The URL of the repository.
    pub url: String,
    /// The limit in bytes per second.
    pub rate: Option<u64>,
    /// The command's key for the store. Without one, the node uses its own environment.
    pub settings: Option<Settings>,
    /// The key of an encrypted repository. It is sent beside the order, whose format is fixed.
    #[serde(skip)]
    pub key: Option<EncryptionKey>,
}

/// An upload that is cancelled on drop.
pub(super) struct RunningUpload {
    upload: Arc<Upload>,
    outcome: Arc<OnceLock<Result<Object, String>>>,
}

impl RunningUpload {
    /// Starts to upload the finished part in the directory `part`, whose files it removes.
    pub(super) fn start(host: Uuid, part: PathBuf, order: UploadOrder) -> Self {
        let (upload, outcome) = (Arc::new(Upload::new(order.rate)), Arc::new(OnceLock::new()));
        let running = Self { upload: Arc::clone(&upload), outcome: Arc::clone(&outcome) };
        tokio::task::spawn_blocking(move || {
            let work = std::panic::AssertUnwindSafe(|| run(host, &part, order, &upload));
            let index = std::panic::catch_unwind(work).unwrap_or(Err(BackupError::Stopping));
            let sent_bytes = upload.progress().sent_bytes;
            match &index {
                Ok(_) => tracing::info!(sent_bytes, "uploaded a backup"),
                // Logged at info level, because the command receives the error and handles it.
                Err(error) => tracing::info!(%error, "could not upload a backup"),
            }
            let _ = outcome.set(index.map_err(|error| error.to_string()));
        });
        running
    }

    pub(super) fn state(&self) -> Result<UploadState, BackupError> {
        let index = self.outcome.get().cloned().transpose().map_err(BackupError::Upload)?;
        Ok(UploadState { progress: self.upload.progress(), index })
    }
}

impl Drop for RunningUpload {
    fn drop(&mut self) {
        self.upload.cancel();
    }
}

fn run(
    host: Uuid,
    part: &Path,
    UploadOrder { url, settings, key, .. }: UploadOrder,
    upload: &Upload,
) -> Result<Object, BackupError> {
    let location: Location = url.parse()?;
    let settings = match settings {
        None => Settings::from_environment(&location),
        Some(passed) => passed.for_nodes(&location).ok_or(BackupError::NoKey)?,
    };
    tracing::info!(%location, "uploading a backup");
    let files = Manifest::read_unverified(part)?.all_files(part)?.into_iter();
    let mut files: Vec<_> = files.map(|(name, _)| name).collect();
    let unread = CheckpointReader::unread_tables(&part.join(ROWS))?;
    files.retain(|name| name.rsplit('/').next().is_none_or(|name| !unread.contains(name)));
    let repository = Repository::new(location, settings)?.with_key(key);
    Ok(repository.upload(host, part, &files, upload, check_table)?)
}

fn check_table(table: &Path) -> Result<(), String> {
    CheckpointReader::check_table(table).map_err(|error| {
        let name = table.file_name().unwrap_or_default().display();
        let advice = match error {
            EngineError::Undecodable => "",
            _ => ". After `starling repair`, a node replaces its damaged files",
        };
        format!("the node cannot read its SSTable {name}: {error}{advice}")
    })
}

#[cfg(test)]
mod tests {
    use backup_store::UploadProgress;

    use super::*;
    use crate::peer::encode;

    #[test]
    fn an_order_and_a_state_keep_their_bytes() {
        let settings = serde_json::from_str(r#"[["K", "v"]]"#).unwrap();
        let order = UploadOrder { url: "u".into(), rate: Some(2), settings, key: None };
        assert_eq!(encode(&order), b"\x01u\x01\x02\x01\x01\x01K\x01v"[..]);
        let progress = UploadProgress { done_bytes: 1, sent_bytes: 2 };
        let state = UploadState { progress, index: Some(Object { name: "i".into(), bytes: 3 }) };
        assert_eq!(encode(&state), b"\x01\x02\x01\x01i\x03"[..]);
    }
}
