//! Asks all members for the next entries of their logs, until these make a page.
//!
//! Logs stay where they are when ring partitions move, and stand-ins log too. So any member may have
//! an entry of any row.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use repair::changes::{ChangePosition, Cursor, LogEntry, LogPage, cut};
use ring::{HostId, RunPosition, StoreId};
use schema::{ChangeLog, LogRead, Member, RowKey, Snapshot};
use tokio::time::{Instant, sleep, timeout_at};

use super::{ChangesError, ChangesPage};
use crate::coord::Coordinator;
use crate::coord::drive::allowance::Reading;
use crate::coord::error::ReadError;
use crate::coord::timeouts::WRITE_TIMEOUTS_MAX;
use crate::faults::plant;
use crate::peer::{Body, Class, PeerAnswer, PeerRequest, Refusal, Target, encode};
use crate::replica::{LogAnswer, LogQuery};

/// The pages of all members together have about this size, unless single entries are larger.
const PAGES_BYTES_MAX: usize = 4 << 20;

/// A read that passes over entries without finding an event returns its position after this time.
const SEARCH_MAX: Duration = Duration::from_millis(500);

/// The first and the longest pause while a read waits for the slower replicas of a write.
const PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(32));

/// A live member that has not responded in time is not asked for this long. Otherwise a hanging disk
/// would make every page wait.
const SKIP_FOR: Duration = Duration::from_secs(5);

/// This many members at a time may exceed their share of a page for one large entry. That is enough
/// for the usual replicas of one write.
const LARGE_PAGES_MAX: usize = 3;

/// A member's page of up to this many times the size of a large row is light: it is only copied. It
/// avoids the connection and the threads for large rows, where it would wait behind aggregates.
const LIGHT_PAGE_FACTOR: usize = 8;

/// Reads change streams for one request.
#[derive(Debug)]
pub struct ChangeReader<'a> {
    /// The request's coordinator, which accounts for its memory.
    pub coordinator: &'a Coordinator,
    /// What earlier reads through this node have found.
    pub history: &'a StreamHistory,
}

/// What a node remembers between reads of change streams.
#[derive(Debug, Default)]
pub struct StreamHistory {
    /// The metadata epoch in which a store last ended, and since when this node has known of that.
    last_loss: Mutex<Option<(u64, Instant)>>,
    /// The members that have timed out, and until when they are skipped.
    skipped: Mutex<BTreeMap<HostId, Instant>>,
    /// The limit for a member's next page, by table id modulo their number. It saves a busy consumer
    /// the round that finds the size.
    page_bytes: [AtomicUsize; 32],
}

/// One request of a client.
struct StreamRead<'a> {
    read: &'a LogRead,
    snapshot: &'a Snapshot,
    /// The members that are live and have responded so far.
    asked: Vec<&'a Member>,
    unread: Vec<HostId>,
}

/// The pages of the members that have responded.
#[derive(Default)]
struct Responses {
    pages: Vec<(StoreId, LogPage)>,
    places: BTreeMap<StoreId, RunPosition>,
    /// The members whose first entry did not fit, with its age and its size.
    blocked: Vec<(Reverse<u64>, HostId, usize)>,
    /// The limit with which all pages would be full, or 0 if they are.
    wanted_bytes: usize,
    /// The size of the largest page.
    largest_bytes: usize,
}

/// The size limits of the members' pages.
#[derive(Default)]
struct PageLimits {
    usual: usize,
    large: BTreeMap<HostId, usize>,
}

impl ChangeReader<'_> {
    /// Reads a page of a table's change stream, or takes a new position.
    ///
    /// # Errors
    /// [`ChangesError`].
    pub async fn read_page(&self, read: &LogRead) -> Result<ChangesPage, ChangesError> {
        let snapshot = self.coordinator.cluster.snapshot().ok_or(ReadError::Outdated)?;
        let logs = &snapshot.value.change_logs;
        let log = logs.get(read.log).ok_or(ReadError::Outdated)?;
        let mut stream = self.begin_stream_read(read, &snapshot);
        let Some(position) = &read.position else {
            return self.take_position(stream, log).await;
        };
        let mut may_have_lost = logs.may_have_lost(log, position);
        plant!(self.coordinator.faults, LossesNotCounted, may_have_lost = false);
        if may_have_lost {
            return Err(ChangesError::LogsLost);
        }
        let are_losses_old = self.are_losses_old(logs.last_change());
        let mut position = position.clone();
        let until = self.coordinator.clock.now() + SEARCH_MAX;
        let deadline = self.coordinator.read_deadline();
        let mut allowance =
            self.coordinator.allowance(read.log.table, Reading::Page, deadline).await?;
        let members = stream.asked.len().max(1);
        let mut may_grow = true;
        let mut pause = PAUSES.0;
        let sizes = &self.history.page_bytes;
        let expected = &sizes[read.log.table.0 as usize % sizes.len()];
        let expected_bytes = PAGES_BYTES_MAX.min(expected.load(Relaxed) * members);
        if expected_bytes > allowance.coordinator().bytes_max() {
            allowance.raise(expected_bytes).await?;
        }
        let usual = allowance.coordinator().bytes_max().min(PAGES_BYTES_MAX) / members;
        let is_light = expected_bytes / members <= self.light_page_bytes();
        let usual = if is_light { usual.min(self.light_page_bytes()) } else { usual };
        let mut limits = PageLimits { usual, large: BTreeMap::new() };
        loop {
            let mut found = self.ask_logs(&mut stream, Some(&position), &limits).await?;
            if may_grow && limits.grow(&mut found, members, self.light_page_bytes()) {
                let bytes = limits.usual * members + limits.large.values().sum::<usize>();
                if bytes > allowance.coordinator().bytes_max() {
                    allowance.raise(bytes).await?;
                }
                may_grow = false;
                continue;
            }
            expected.store(2 * found.largest_bytes, Relaxed);
            position.places.append(&mut found.places);
            let before = position.clone();
            let page = cut(&mut position, &found.pages, read.limit, |entry, holders| {
                stream.lacks(entry, holders)
            });
            if page.is_at_end && stream.unread.is_empty() && are_losses_old {
                snapshot.value.forget_ended_stores(&mut position);
            }
            let is_over = page.is_at_end && !page.is_waiting;
            if !page.events.is_empty() || is_over || self.coordinator.clock.now() >= until {
                let events = page.events;
                let unread = stream.unread;
                let is_caught_up = is_over && unread.len() < usize::from(log.copies);
                let is_pending = events.is_empty() && !is_caught_up;
                return Ok(ChangesPage { events, position, is_pending, unread });
            }
            if page.is_waiting || position == before {
                sleep(pause).await;
                pause = (2 * pause).min(PAUSES.1);
            }
            may_grow = true;
        }
    }

    fn begin_stream_read<'a>(&self, read: &'a LogRead, snapshot: &'a Snapshot) -> StreamRead<'a> {
        let alive = self.coordinator.cluster.alive();
        let members = snapshot.value.logging_members();
        // Behind a cut link, a live member would make every page wait for its timeout.
        let is_reachable =
            |host| alive.contains(&host) && self.coordinator.cluster.relay_to(host).is_none();
        let mut slow = self.history.skipped.lock();
        let now = self.coordinator.clock.now();
        slow.retain(|_, until| now < *until);
        let is_slow = |host| read.position.is_some() && slow.contains_key(&host);
        let (mut asked, mut unread): (Vec<_>, Vec<_>) =
            members.partition(|member| is_reachable(member.host) && !is_slow(member.host));
        plant!(self.coordinator.faults, AskReplicasOnly, {
            asked.retain(|member| replicates(snapshot, read, member.host));
            unread.retain(|member| replicates(snapshot, read, member.host));
        });
        StreamRead {
            read,
            snapshot,
            asked,
            unread: unread.iter().map(|member| member.host).collect(),
        }
    }

    async fn take_position(
        &self,
        mut stream: StreamRead<'_>,
        log: &ChangeLog,
    ) -> Result<ChangesPage, ChangesError> {
        let snapshot = stream.snapshot;
        let now_us = self.now_us();
        let found = self.ask_logs(&mut stream, None, &PageLimits::default()).await?;
        let StreamRead { asked, unread, .. } = stream;
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let members = count(asked.len() + unread.len());
        let alive = count(asked.len());
        if !log.is_confirmed && !unread.is_empty() {
            let nodes = snapshot.node_names(unread);
            return Err(ChangesError::Unconfirmed { nodes, required: members, alive });
        }
        // The cursors of silent members depend on clocks, so no quorum may consist of them alone.
        let required = (members + 1).saturating_sub(log.copies.into());
        if alive < required {
            let nodes = snapshot.node_names(unread);
            return Err(ChangesError::TooFewLogs { nodes, required, alive });
        }
        let unknown =
            snapshot.value.logging_members().map(|member| (member.store, Cursor::Since(now_us)));
        let known = found.pages.iter().map(|(store, page)| (*store, Cursor::after(page.until)));
        let cursors = unknown.chain(known).collect();
        let guessed =
            unread.iter().filter_map(|host| Some(snapshot.member(*host)?.store)).collect();
        let position =
            ChangePosition { epoch: snapshot.epoch(), cursors, guessed, places: found.places };
        Ok(ChangesPage { events: Vec::new(), position, is_pending: false, unread })
    }

    /// Asks each member for one page. A member that does not respond is not asked again.
    async fn ask_logs(
        &self,
        stream: &mut StreamRead<'_>,
        position: Option<&ChangePosition>,
        limits: &PageLimits,
    ) -> Result<Responses, ChangesError> {
        let StreamRead { read, snapshot, .. } = *stream;
        let cursors = || position.iter().flat_map(|position| &position.cursors);
        let exact = cursors().filter(|(_, cursor)| matches!(cursor, Cursor::After { .. }));
        let passed: BTreeMap<_, _> =
            exact.map(|(store, cursor)| (*store, cursor.number())).collect();
        // Replicas log writes in slightly different orders, so a page needs some entries beyond it.
        let entries_max = read.limit + read.limit / 4 + 64;
        let deadline = self.coordinator.clock.now() + self.coordinator.timeouts.read / 3;
        let answers = stream.asked.iter().map(|member| {
            let mut cursor = position.map(|position| position.cursor(member.store).clone());
            plant!(self.coordinator.faults, OneTimeAsPosition, {
                cursor = passed.values().max().map(|number| Cursor::after(*number)).or(cursor);
            });
            let query = LogQuery {
                log: read.log,
                store: member.store,
                cursor,
                passed: passed.clone(),
                tokens: (read.tokens.start().value(), read.tokens.end().value()),
                entries_max,
                bytes_max: limits.of(member.host),
                now_us: self.now_us(),
                place: position.and_then(|position| position.places.get(&member.store).copied()),
            };
            let answer = self.ask_log(snapshot, member, query, deadline);
            answer.inspect(move |answer| {
                if matches!(answer, Ok(None)) && self.coordinator.clock.now() >= deadline {
                    self.history.skipped.lock().insert(member.host, deadline + SKIP_FOR);
                }
            })
        });
        let answers = join_all(answers).await;
        let mut found = Responses::default();
        for (member, answer) in std::mem::take(&mut stream.asked).into_iter().zip(answers) {
            match answer? {
                None => stream.unread.push(member.host),
                Some(LogAnswer::Trimmed) => {
                    return Err(ChangesError::TooOld { node: snapshot.node_name(member.host) });
                }
                Some(LogAnswer::RolledBack) => return Err(ChangesError::LogsLost),
                Some(LogAnswer::Page { page, next_bytes, place }) => {
                    found.places.extend(place.map(|place| (member.store, place)));
                    if page.entries.is_empty() && next_bytes > 0 {
                        found.blocked.push((
                            Reverse(page.age_us(page.until)),
                            member.host,
                            next_bytes,
                        ));
                    }
                    let mean = limits
                        .of(member.host)
                        .checked_div(page.entries.len())
                        .unwrap_or(next_bytes);
                    let wanted = if next_bytes > 0 { mean.saturating_mul(entries_max) } else { 0 };
                    found.wanted_bytes = found.wanted_bytes.max(wanted);
                    let bytes = page
                        .entries
                        .iter()
                        .map(|entry| LogQuery::size_of(&entry.key, &entry.value));
                    found.largest_bytes = found.largest_bytes.max(bytes.sum());
                    found.pages.push((member.store, page));
                    stream.asked.push(member);
                }
            }
        }
        Ok(found)
    }

    /// Returns `None` if the member does not respond, or cannot serve its log now.
    async fn ask_log(
        &self,
        snapshot: &Snapshot,
        member: &Member,
        query: LogQuery,
        deadline: Instant,
    ) -> Result<Option<LogAnswer>, ReadError> {
        if member.host == self.coordinator.cluster.me() {
            let answer = timeout_at(deadline, self.coordinator.replica.read_log(query)).await;
            return Ok(answer.ok().and_then(Result::ok));
        }
        let class = Class::of_rows(query.bytes_max > self.light_page_bytes());
        let to = Target { address: member.internode, host: Some(member.host) };
        let request = PeerRequest::ReadChanges;
        let body = Body::from_iter([encode(&query)]);
        let reply =
            self.coordinator.pool.call(to, class, snapshot.epoch(), request, body, deadline).await;
        let Ok(reply) = reply else { return Ok(None) };
        match reply.answer {
            PeerAnswer::Changes => Ok(postcard::from_bytes(&reply.body).ok()),
            PeerAnswer::Refused(Refusal::TooLarge { bytes }) => {
                Err(ReadError::TooLarge { bytes: u32::try_from(bytes).unwrap_or(u32::MAX) })
            }
            _ => Ok(None),
        }
    }

    /// Whether every write that an ended store has acknowledged has reached its other replicas or
    /// timed out. Only then does reading all other logs to their end make up for that store.
    fn are_losses_old(&self, last_change: u64) -> bool {
        let now = self.coordinator.clock.now();
        let mut known = self.history.last_loss.lock();
        known.take_if(|(epoch, _)| *epoch < last_change);
        let (_, since) = *known.get_or_insert((last_change, now));
        now >= since + WRITE_TIMEOUTS_MAX * self.coordinator.timeouts.write
    }

    fn light_page_bytes(&self) -> usize {
        LIGHT_PAGE_FACTOR * self.coordinator.memory().large_bytes
    }

    fn now_us(&self) -> u64 {
        self.coordinator.clock.wall_us().try_into().unwrap_or(0)
    }
}

impl PageLimits {
    fn of(&self, host: HostId) -> usize {
        self.large.get(&host).copied().unwrap_or(self.usual)
    }

    /// Raises the limits that have cut the pages short. Returns whether there were any.
    ///
    /// A short burst of writes must not make a poll heavy, so a light page first grows to `light`.
    fn grow(&mut self, found: &mut Responses, members: usize, light: usize) -> bool {
        let wanted = found.wanted_bytes.min(PAGES_BYTES_MAX / members);
        let usual = self.usual.max(if self.usual < light { wanted.min(light) } else { wanted });
        found.blocked.sort_unstable();
        let oldest =
            found.blocked.iter().filter(|(.., bytes)| *bytes > usual).take(LARGE_PAGES_MAX);
        let share = PAGES_BYTES_MAX / LARGE_PAGES_MAX;
        let large: BTreeMap<_, _> =
            oldest.map(|(_, host, bytes)| (*host, share.max(*bytes))).collect();
        let has_grown = usual > self.usual || !large.is_empty();
        if has_grown {
            *self = Self { usual, large };
        }
        has_grown
    }
}

impl StreamRead<'_> {
    /// Whether a replica of the entry's row has responded, but is not among its `holders`.
    fn lacks(&self, entry: &LogEntry, holders: &[StoreId]) -> bool {
        let Self { read, snapshot, asked, .. } = self;
        let keyspace = snapshot.keyspaces.get(&read.table.keyspace);
        let (Some(keyspace), Some(token)) = (keyspace, RowKey::token_of(&entry.key)) else {
            return false;
        };
        let replicas = keyspace.placement.replicas(snapshot.ring.partition_of(token));
        asked
            .iter()
            .any(|member| replicas.contains(&member.host) && !holders.contains(&member.store))
    }
}

/// For a planted bug: whether `host` is a replica of any row that the consumer reads.
fn replicates(snapshot: &Snapshot, read: &LogRead, host: HostId) -> bool {
    let ring = &snapshot.ring;
    let keyspace = snapshot.keyspaces.get(&read.table.keyspace);
    let read = ring.partition_of(*read.tokens.start())..=ring.partition_of(*read.tokens.end());
    let mut partitions = ring.partitions().iter().filter(|partition| read.contains(partition));
    keyspace.is_some_and(|entry| {
        partitions.any(|partition| entry.placement.replicas(partition).contains(&host))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_becomes_heavy_only_after_a_light_one_was_full() {
        let mut limits = PageLimits { usual: 10, ..PageLimits::default() };
        let mut found = Responses { wanted_bytes: 9_000, ..Responses::default() };
        let steps = [(); 3].map(|()| (limits.grow(&mut found, 3, 80), limits.usual));
        assert_eq!(steps, [(true, 80), (true, 9_000), (false, 9_000)]);
    }
}
