//! Lists, deletes, exports and uploads the backup files of all nodes, through the node that the
//! operator has contacted. That node keeps no state: [`super::exports`] has each node's leases.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::{Export, ExportedPart, FilesRequest, FoundPart, FoundParts, StoredPart};
use backup_store::{EncryptionKey, UploadState};
use bytes::Bytes;
use futures::future::join_all;
use ring::HostId;
use schema::access::Stage;
use schema::{Member, Snapshot};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::catalog;
use super::error::BackupError;
use super::part_writer::checked;
use super::take::{Backups, NodeChoice, Storage};
use super::uploads::UploadOrder;
use crate::peer::{Call, PeerAnswer, PeerRequest, Refusal, decode, encode};

/// The timeout for verifying, listing or deleting a part.
const PART_MAX: Duration = Duration::from_secs(30);

/// The timeout for reading a chunk and for renewing or releasing a lease.
const CHUNK_MAX: Duration = Duration::from_secs(10);

/// The body of [`PeerRequest::BackupFiles`]. Variants may only be appended. Each comment names the
/// type of the response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum FileOrder {
    /// `Option<ExportedPart>`.
    Open { export: u128, folder: Option<String> },
    /// `Bytes`.
    Read { export: u128, file: u32, offset: u64 },
    /// `()`.
    Renew { export: u128 },
    /// `()`.
    Release { export: u128 },
    /// `Vec<StoredPart>`.
    List { folder: Option<String> },
    /// `Vec<StoredPart>`.
    Delete { folder: String, only_own: bool },
    /// `()`.
    Upload { export: u128, order: UploadOrder },
    /// `UploadState`.
    Progress { export: u128 },
    /// `()`.
    Succeeded { taken_us: i64 },
    /// `()`.
    UploadEncrypted { export: u128, order: UploadOrder, key: EncryptionKey },
}

impl Backups {
    /// Offers the files of an existing backup, or of a new temporary one. The caller must
    /// [renew](Self::renew) the export while it reads, and then [release](Self::release) it.
    ///
    /// # Errors
    /// [`BackupError`]. The export has then been released.
    pub async fn export(&self, request: FilesRequest) -> Result<Export, BackupError> {
        request.folder.as_deref().map(checked).transpose()?;
        let snapshot = self.snapshot().await?;
        let FilesRequest { this_node, accept_missing, .. } = request;
        let members = self.live_members(&snapshot, NodeChoice { this_node, accept_missing })?;
        let export = self.parts.random.next_u128();
        let opened = self.open(&snapshot, &members, export, request).await;
        if opened.is_err() {
            self.ask_all::<()>(&members, FileOrder::Release { export }, CHUNK_MAX).await;
        }
        opened
    }

    /// Reads the next chunk of a file in the part of `host`.
    ///
    /// # Errors
    /// [`BackupError::Unreachable`] if a retry may succeed, or another [`BackupError`].
    pub async fn read(
        &self,
        export: Uuid,
        host: HostId,
        file: u32,
        offset: u64,
    ) -> Result<Bytes, BackupError> {
        let snapshot = self.snapshot().await?;
        let member = snapshot.member(host).ok_or(BackupError::NoExport)?;
        let order = FileOrder::Read { export: export.as_u128(), file, offset };
        self.ask(member, &order, CHUNK_MAX).await
    }

    /// Has these nodes start to upload their temporary parts. Repeating this changes nothing.
    ///
    /// # Errors
    /// [`BackupError::Unreachable`] if a retry may succeed, or another [`BackupError`].
    pub async fn upload(
        &self,
        export: Uuid,
        hosts: &[HostId],
        order: UploadOrder,
    ) -> Result<Vec<()>, BackupError> {
        let export = export.as_u128();
        let Some(key) = order.key.clone() else {
            return self.ask_uploaders(hosts, FileOrder::Upload { export, order }).await;
        };
        let snapshot = self.snapshot().await?;
        for host in hosts.iter().filter(|host| **host != self.parts.peers.cluster.me()) {
            let node = snapshot.member(*host).ok_or(BackupError::Moved)?.internode;
            check_key_recipient(node, snapshot.value.access.stage)?;
        }
        self.ask_uploaders(hosts, FileOrder::UploadEncrypted { export, order, key }).await
    }

    /// Extends the leases of an export, and returns the state of each node's upload.
    ///
    /// # Errors
    /// As for [`Self::upload`], also if an upload has failed.
    pub async fn progress(
        &self,
        export: Uuid,
        hosts: &[HostId],
    ) -> Result<Vec<UploadState>, BackupError> {
        self.ask_uploaders(hosts, FileOrder::Progress { export: export.as_u128() }).await
    }

    /// Tells the live members that a backup of all members is complete, for their metrics.
    pub async fn record_success(&self, taken_us: i64) {
        self.note_event("backup completed".to_owned());
        let Some(snapshot) = self.parts.peers.cluster.snapshot() else { return };
        let (live, _) = self.members(&snapshot, false);
        let order =
            FileOrder::Succeeded { taken_us: taken_us.min(self.parts.peers.clock.wall_us()) };
        self.ask_all::<()>(&live, order, CHUNK_MAX).await;
    }

    /// Extends the leases of an export. A node that has lost its lease reports that when it is read.
    pub async fn renew(&self, export: Uuid, hosts: &[HostId]) {
        self.tell(hosts, FileOrder::Renew { export: export.as_u128() }).await;
    }

    /// Ends an export. On a node that cannot be reached, the lease expires.
    pub async fn release(&self, export: Uuid, hosts: &[HostId]) {
        self.tell(hosts, FileOrder::Release { export: export.as_u128() }).await;
    }

    /// Lists the parts on the machines of the members.
    ///
    /// # Errors
    /// [`BackupError`] if the request is invalid. The failures of single nodes are in the result.
    pub async fn list(&self, request: FilesRequest) -> Result<FoundParts, BackupError> {
        request.folder.as_deref().map(checked).transpose()?;
        self.find(&request, FileOrder::List { folder: request.folder.clone() }).await
    }

    /// Deletes the parts in a directory on the machines of the members. A request for this node
    /// alone deletes only the parts that it wrote.
    ///
    /// # Errors
    /// [`BackupError`] if the request is invalid or no node has such a backup. The failures of
    /// single nodes are in the result.
    pub async fn delete(&self, request: FilesRequest) -> Result<FoundParts, BackupError> {
        let folder = request.folder.clone().unwrap_or_default();
        checked(&folder)?;
        let order = FileOrder::Delete { folder: folder.clone(), only_own: request.this_node };
        let found = self.find(&request, order).await?;
        if found == FoundParts::default() {
            Err(BackupError::NoBackup { folder })
        } else {
            Ok(found)
        }
    }

    /// Executes a [`PeerRequest::BackupFiles`] and returns the body of its response.
    pub async fn files_for(&self, order: &[u8]) -> Result<Bytes, Refusal> {
        Ok(self.execute(decode(order)?).await)
    }

    /// Removes the temporary parts of exports whose leases have expired. Never returns.
    pub async fn expire_exports(&self) {
        Arc::clone(&self.exports).run().await;
    }

    async fn open(
        &self,
        snapshot: &Snapshot,
        members: &[&Member],
        export: u128,
        request: FilesRequest,
    ) -> Result<Export, BackupError> {
        let FilesRequest { folder, this_node, accept_missing } = request;
        let mut warnings = Vec::new();
        if folder.is_none() {
            warnings = self.take_at(snapshot, members, export, Storage::Temporary).await?.warnings;
        }
        let order = FileOrder::Open { export, folder: folder.clone() };
        let opened = self.ask_all::<Option<ExportedPart>>(members, order, PART_MAX).await;
        let opened = opened.into_iter().collect::<Result<Vec<_>, _>>()?;
        let has_all = opened.iter().all(Option::is_some);
        let parts: Vec<_> = opened.into_iter().flatten().collect();
        match folder {
            None if !has_all => return Err(BackupError::NoExport),
            Some(folder) if parts.is_empty() => return Err(BackupError::NoBackup { folder }),
            _ => {}
        }
        let is_there = |host: &String| parts.iter().any(|part| part.node.host == *host);
        let missing = parts[0].members.iter().filter(|member| !is_there(&member.host));
        let nodes: Vec<_> = missing.map(|member| member.address.clone()).collect();
        if !nodes.is_empty() && !this_node && !accept_missing {
            return Err(BackupError::MissingParts { nodes });
        }
        if !nodes.is_empty() && !this_node {
            let nodes = nodes.join(", ");
            warnings
                .push(format!("the backup lacks {nodes}, with the writes that no other node has"));
        }
        let (cluster, cluster_id) = (snapshot.value.name.clone(), snapshot.value.cluster_id);
        Ok(Export { export: Uuid::from_u128(export), parts, warnings, cluster, cluster_id })
    }

    /// Asks one node after the other, because nodes on one machine share their directories.
    async fn find(
        &self,
        request: &FilesRequest,
        order: FileOrder,
    ) -> Result<FoundParts, BackupError> {
        let snapshot = self.snapshot().await?;
        let (live, down) = self.members(&snapshot, request.this_node);
        let mut found = FoundParts::default();
        if !request.accept_missing {
            found.failures.extend(down.iter().map(|it| format!("{} is down", it.internode)));
        }
        let mut seen = Vec::new();
        for member in live {
            match self.ask::<Vec<StoredPart>>(member, &order, PART_MAX).await {
                Ok(parts) => seen.extend(parts.into_iter().map(|part| (member, part))),
                Err(error) => found.failures.push(error.to_string()),
            }
        }
        // A directory that several nodes see is reported once, preferably for the node that wrote it.
        seen.sort_by_cached_key(|(member, part)| member.host.to_string() != part.host);
        let mut reported = BTreeSet::new();
        for (member, part) in seen {
            if reported.insert((part.backup.clone(), part.host.clone(), part.directory_id.clone()))
            {
                found.parts.push(FoundPart { node: member.internode.to_string(), part });
            }
        }
        found.parts.sort_by_key(|it| (it.part.backup.clone(), it.node.clone()));
        Ok(found)
    }

    async fn ask_uploaders<T: DeserializeOwned>(
        &self,
        hosts: &[HostId],
        order: FileOrder,
    ) -> Result<Vec<T>, BackupError> {
        let snapshot = self.snapshot().await?;
        let members = hosts.iter().map(|host| snapshot.member(*host).ok_or(BackupError::Moved));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        self.ask_all(&members, order, CHUNK_MAX).await.into_iter().collect()
    }

    async fn tell(&self, hosts: &[HostId], order: FileOrder) {
        let Some(snapshot) = self.parts.peers.cluster.snapshot() else { return };
        let members = snapshot.value.members.iter().filter(|it| hosts.contains(&it.host));
        self.ask_all::<()>(&members.collect::<Vec<_>>(), order, CHUNK_MAX).await;
    }

    async fn ask_all<T: DeserializeOwned>(
        &self,
        members: &[&Member],
        order: FileOrder,
        timeout: Duration,
    ) -> Vec<Result<T, BackupError>> {
        join_all(members.iter().map(|member| self.ask(member, &order, timeout))).await
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        member: &Member,
        order: &FileOrder,
        timeout: Duration,
    ) -> Result<T, BackupError> {
        let node = member.internode;
        let outcome: Result<T, String> = if member.host == self.parts.peers.cluster.me() {
            decode(&self.execute(order.clone()).await).unwrap_or_else(|it| Err(it.to_string()))
        } else {
            let call = Call::postcard(PeerRequest::BackupFiles, order, PeerAnswer::Copied);
            let outcome = self.call(member, &call, timeout).await;
            outcome.map_err(|why| BackupError::Unreachable { node, why })?
        };
        outcome.map_err(|why| BackupError::AtNode { node, why })
    }

    /// Executes an order on this node, and returns the encoded result.
    async fn execute(&self, order: FileOrder) -> Bytes {
        let (exports, data_dir) = (Arc::clone(&self.exports), self.parts.data_dir.clone());
        let (HostId(me), last) = (self.parts.peers.cluster.me(), Arc::clone(&self.last));
        let host = me.to_string();
        let path = |folder: Option<String>| folder.as_deref().map(checked).transpose();
        let executed = tokio::task::spawn_blocking(move || match order {
            FileOrder::Open { export, folder } => {
                respond(path(folder).and_then(|folder| exports.open(export, folder, &host)))
            }
            FileOrder::Read { export, file, offset } => respond(exports.read(export, file, offset)),
            FileOrder::Renew { export } => respond(exports.renew(export)),
            FileOrder::Release { export } => respond(exports.release(export)),
            FileOrder::List { folder } => {
                respond(path(folder).and_then(|it| Ok(catalog::list(&it.unwrap_or(data_dir))?)))
            }
            FileOrder::Delete { folder, only_own } => {
                tracing::info!(folder, "deleting a backup");
                let host = only_own.then_some(host.as_str());
                respond(checked(&folder).and_then(|folder| catalog::delete(&folder, host)))
            }
            FileOrder::Upload { export, order } => respond(exports.upload(export, me, order)),
            FileOrder::UploadEncrypted { export, order, key } => {
                respond(exports.upload(export, me, UploadOrder { key: Some(key), ..order }))
            }
            FileOrder::Progress { export } => respond(exports.progress(export)),
            FileOrder::Succeeded { taken_us } => respond(last.record(taken_us).map_err(Into::into)),
        });
        executed.await.unwrap_or_else(|_| respond::<()>(Err(BackupError::Stopping)))
    }
}

/// Checks that another node may be sent the key of a repository.
fn check_key_recipient(node: SocketAddr, stage: Stage) -> Result<(), BackupError> {
    if stage == Stage::Open && !node.ip().to_canonical().is_loopback() {
        return Err(BackupError::KeyInPlainText { node });
    }
    Ok(())
}

fn respond<T: Serialize>(outcome: Result<T, BackupError>) -> Bytes {
    encode(&outcome.map_err(|error| error.to_string()))
}

#[cfg(test)]
mod tests {
    use api::NodeName;

    use super::*;

    #[test]
    fn a_key_is_sent_only_over_tls_or_loopback() {
        for (node, stage, is_sent) in [
            ("127.0.0.2:7000", Stage::Open, true),
            ("10.0.0.2:7000", Stage::Open, false),
            ("10.0.0.2:7000", Stage::Nodes, true),
        ] {
            let checked = check_key_recipient(node.parse().unwrap(), stage);
            assert_eq!(checked.is_ok(), is_sent, "{node} {stage}");
        }
    }

    #[test]
    fn orders_and_their_responses_keep_their_bytes() {
        let order = UploadOrder { url: String::new(), rate: None, settings: None, key: None };
        let key = decode(&[9; 32]).unwrap();
        let encrypted = FileOrder::UploadEncrypted { export: 7, order: order.clone(), key };
        assert_eq!(encode(&encrypted), [&[9, 7, 0, 0, 0][..], &[9; 32]].concat());
        let orders = [
            (FileOrder::Open { export: 7, folder: Some("/".into()) }, &b"\0\x07\x01\x01/"[..]),
            (FileOrder::Read { export: 7, file: 2, offset: 3 }, &[1, 7, 2, 3]),
            (FileOrder::Renew { export: 7 }, &[2, 7]),
            (FileOrder::Release { export: 7 }, &[3, 7]),
            (FileOrder::List { folder: None }, &[4, 0]),
            (FileOrder::Delete { folder: "/".into(), only_own: true }, b"\x05\x01/\x01"),
            (FileOrder::Upload { export: 7, order }, &[6, 7, 0, 0, 0]),
            (FileOrder::Progress { export: 7 }, &[7, 7]),
            (FileOrder::Succeeded { taken_us: 4 }, &[8, 8]),
        ];
        for (order, bytes) in orders {
            assert_eq!(encode(&order), bytes, "{order:?}");
        }
        let node = NodeName { host: "h".into(), address: "a".into() };
        let (name, files) = ("n".into(), vec![("f".into(), 3)]);
        let exported = ExportedPart { node, members: Vec::new(), taken_us: 4, name, files };
        assert_eq!(respond(Ok(Some(exported))), b"\0\x01\x01h\x01a\0\x08\x01n\x01\x01f\x03"[..]);
        let stored = StoredPart {
            backup: "/".into(),
            host: "h".into(),
            bytes: 2,
            taken_us: Some(4),
            directory_id: "d".into(),
        };
        assert_eq!(respond(Ok(vec![stored])), b"\0\x01\x01/\x01h\x02\x01\x08\x01d"[..]);
        assert_eq!(respond(Ok(Bytes::from("ab"))), b"\0\x02ab"[..]);
    }
}
