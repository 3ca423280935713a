//! Hands the change logs of a leaving node over to members that stay.
//!
//! Invariant: each entry goes to as many members as make a quorum, so no write ends up in fewer logs
//! than it had. Consumers ask all members, so these need not be replicas of the row.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use repair::changes::Cursor;
use ring::{StoreId, Token};
use schema::{ChangeLog, LogId, LostEntries, Member, MetadataChange, Snapshot};

use super::Moves;
use crate::faults::plant;
use crate::peer::{Body, Call, PeerRequest, encode};
use crate::replica::{HandedEntries, LogAnswer, LogQuery};
use crate::store::change_log::LocalLogId;

/// The size of the entries in one message, unless a single entry is larger.
const MESSAGE_BYTES: usize = 256 << 10;

/// The timeout of one message.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// How far the logs of a store were handed over. A restart or a new store id begins again.
#[derive(Debug, Default)]
pub struct HandedLogs {
    store: Option<StoreId>,
    logs: BTreeMap<LogId, Progress>,
    /// The number of messages so far. It spreads them over the members.
    turn: usize,
}

#[derive(Debug, Default, Clone, Copy)]
struct Progress {
    /// The last number that was dealt with.
    number: u64,
    /// The last number that could not be handed over.
    lost: u64,
}

impl Moves {
    /// Hands over the entries that were logged until now. Returns the change that reports this
    /// node's departure, or `None` if some entries remain.
    pub(super) async fn hand_over_logs(&self) -> Option<MetadataChange> {
        let snapshot = self.snapshot()?;
        let host = self.node.cluster.me();
        let (logs, store) = (&snapshot.value.change_logs, snapshot.member(host)?.store);
        if logs.is_empty() {
            return Some(MetadataChange::Left { host });
        }
        let mut handed = self.handed_logs.lock().await;
        if handed.store != Some(store) {
            *handed = HandedLogs { store: Some(store), ..HandedLogs::default() };
        }
        for log in logs.iter() {
            plant!(self.node.faults, NoLogHandover, continue);
            self.hand_over_log(log, store, &mut handed).await?;
        }
        let lost = LostEntries::new(handed.logs.iter().map(|(log, it)| (*log, it.lost)));
        Some(MetadataChange::LeftWithLogs { host, store, lost })
    }

    async fn hand_over_log(
        &self,
        log: &ChangeLog,
        store: StoreId,
        HandedLogs { logs, turn, .. }: &mut HandedLogs,
    ) -> Option<()> {
        let head = || self.node.replica.commits().logs().head(LocalLogId::new(log.id, store));
        let (progress, last) = (logs.entry(log.id).or_default(), head().last);
        let usual_bytes = MESSAGE_BYTES.min(self.node.peers.pool.row_bytes_max());
        let mut bytes_max = usual_bytes;
        while progress.number < last {
            let query = LogQuery {
                log: log.id,
                store,
                cursor: Some(Cursor::after(progress.number)),
                passed: BTreeMap::new(),
                tokens: (Token::MIN.value(), Token::MAX.value()),
                entries_max: usize::MAX,
                bytes_max: std::mem::replace(&mut bytes_max, usual_bytes),
                now_us: 0,
                place: None,
            };
            match self.node.replica.read_log(query).await.ok()? {
                LogAnswer::Page { page, next_bytes, .. }
                    if page.entries.is_empty() && page.has_more =>
                {
                    bytes_max = next_bytes;
                }
                LogAnswer::Page { page, .. } => {
                    let handed = HandedEntries { log: log.id, store, entries: page.entries };
                    let body = encode(&handed);
                    if self.node.peers.pool.can_send(&Body::from_iter([body.clone()])) {
                        *turn += 1;
                        self.streaming.pace(body.len() * usize::from(log.copies)).await;
                        self.send_entries(body, log.copies.into(), *turn).await?;
                    } else {
                        progress.lost = page.until;
                    }
                    progress.number = page.until;
                }
                LogAnswer::Trimmed => {
                    let trimmed = head().trimmed;
                    *progress = Progress { number: trimmed, lost: trimmed };
                }
                LogAnswer::RolledBack => return None,
            }
        }
        Some(())
    }

    /// Sends entries until `copies` members have stored them.
    async fn send_entries(&self, body: Bytes, copies: usize, turn: usize) -> Option<()> {
        let snapshot =
            self.snapshot().filter(|it| it.value.leaving.contains_key(&self.node.cluster.me()))?;
        let mut heirs = self.heirs(&snapshot, turn).into_iter();
        let call = Call::applied(PeerRequest::InheritChanges, body).at_epoch(snapshot.epoch());
        let mut missing = copies;
        while missing > 0 {
            let next: Vec<_> = heirs.by_ref().take(missing).collect();
            if next.len() < missing {
                tracing::debug!("cannot leave yet: too few members have taken the change log");
                return None;
            }
            let sends =
                next.into_iter().map(|member| self.node.peers.call(member, &call, ANSWER_MAX));
            missing -= join_all(sends).await.into_iter().flatten().count();
        }
        Some(())
    }

    /// The live members that stay. Those that own ring partitions in this data center come first.
    fn heirs<'a>(&self, snapshot: &'a Snapshot, turn: usize) -> Vec<&'a Member> {
        let value = &snapshot.value;
        let alive = self.node.cluster.alive();
        let here = value.member(self.node.cluster.me()).map(|me| &me.datacenter);
        let is_heir =
            |it: &&Member| alive.contains(&it.host) && !value.leaving.contains_key(&it.host);
        let mut heirs: Vec<_> = value.members.iter().filter(is_heir).collect();
        let first = turn % heirs.len().max(1);
        heirs.rotate_left(first);
        heirs.sort_by_key(|it| (!value.stays(it.host), Some(&it.datacenter) != here));
        heirs
    }
}
