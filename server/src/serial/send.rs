//! Sends a proposer's requests to the acceptors, and waits for a quorum of replies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use ring::HostId;
use schema::TableId;
use tokio::time::{Instant, timeout_at};

use super::Serial;
use super::group::Group;
use super::message::{Failure, Message, Reply, Request, encode};
use super::term::{Term, TermError};
use crate::coord::Hosts;
use crate::peer::{Body, CallError, Class, PeerAnswer, PeerRequest, Target};

/// A read goes to the remaining replicas if the first ones have not responded in this time.
const SLOW_READ: Duration = Duration::from_millis(50);

/// A request in flight. It ends with the acceptor and its reply, within the write timeout.
pub(super) type Call = BoxFuture<'static, (HostId, Result<Reply, Failure>)>;

impl Serial {
    /// The deadline of one step of the protocol that starts now.
    pub(super) fn step_deadline(&self) -> Instant {
        self.clock.now() + self.timeouts.write
    }

    /// Whether `host` is live.
    pub(super) fn is_reachable(&self, host: HostId) -> bool {
        self.cluster.alive().contains(&host)
    }

    /// Returns the other replicas that can be asked.
    pub(super) fn peers(&self, group: &Group) -> Hosts {
        let me = self.cluster.me();
        let replicas = group.replicas().iter().copied();
        replicas.filter(|host| *host != me && self.is_reachable(*host)).collect()
    }

    /// Executes a request on this node's acceptor.
    pub(super) async fn ask_here(&self, group: &Group, request: Request) -> Result<Reply, Failure> {
        self.accept(self.message(group, request), usize::MAX).await
    }

    /// Starts a request. One to another node is sent at once, and a local one when it is polled.
    pub(super) fn ask(self: &Arc<Self>, group: &Group, host: HostId, request: Request) -> Call {
        let message = self.message(group, request);
        if host == self.cluster.me() {
            let serial = Arc::clone(self);
            return async move { (host, serial.accept(message, usize::MAX).await) }.boxed();
        }
        let body = encode(&message);
        let table = TableId(group.id.table_epoch().table);
        let is_large = body.len() > self.replica.memory().large_bytes
            || (matches!(message.request, Request::Read { .. })
                && self.replica.expects_large_row(table));
        let class = Class::of_rows(is_large);
        let call = self.call(host, class, PeerRequest::Paxos, body, self.step_deadline());
        async move {
            let reply = call.await.ok().flatten().and_then(|it| postcard::from_bytes(&it).ok());
            (host, reply.unwrap_or(Err(Failure::Uncertain)))
        }
        .boxed()
    }

    /// Sends `request` to the other replicas, and returns their replies as soon as they are a
    /// quorum together with this node, which must have executed the request already.
    ///
    /// A read goes only to the replicas that were fastest last time, unless they fail or are slow.
    pub(super) async fn ask_quorum(
        self: &Arc<Self>,
        term: &Term,
        request: &Request,
    ) -> Result<Vec<(HostId, Reply)>, TermError> {
        let ask = |host| self.ask(&term.group, host, request.clone());
        let mut first = self.peers(&term.group);
        let mut spare = Hosts::new();
        if let Request::Read { .. } = request {
            let responders = term.responders.lock();
            (first, spare) = first.into_iter().partition(|host| responders.contains(host));
        }
        let mut calls: FuturesUnordered<_> = first.into_iter().map(ask).collect();
        let slow_at = self.clock.now() + SLOW_READ;
        let mut hosts = Hosts::from_iter([self.cluster.me()]);
        let mut replies = Vec::new();
        let mut cause = Failure::Uncertain;
        while !term.voters.is_quorum(&hosts) {
            let next = if spare.is_empty() {
                calls.next().await
            } else {
                timeout_at(slow_at, calls.next()).await.ok().flatten()
            };
            match next {
                Some((host, Ok(reply))) => {
                    hosts.push(host);
                    replies.push((host, reply));
                }
                // A replica that does not respond must not delay the next term.
                Some((_, Err(failure @ (Failure::Rejected(_) | Failure::Outdated)))) => {
                    return Err(TermError::NoQuorum(failure));
                }
                Some((_, Err(failure))) => cause = failure,
                None if spare.is_empty() => return Err(TermError::NoQuorum(cause)),
                None => calls.extend(spare.drain(..).map(ask)),
            }
        }
        // The next read asks these replicas first. `hosts[0]` is this node.
        *term.responders.lock() = hosts[1..].into();
        Ok(replies)
    }

    /// Sends an internode request at once. The future returns the body of the response, or `None`
    /// if the node refused the request. It also fetches newer metadata that the node has.
    pub(super) fn call(
        &self,
        host: HostId,
        class: Class,
        request: PeerRequest,
        body: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<Option<Bytes>, CallError>> + Send + use<> {
        let pool = &self.pool;
        let body = Body::from_iter([body]);
        let call = self.cluster.snapshot().and_then(|snapshot| {
            let target = Target { address: snapshot.member(host)?.internode, host: Some(host) };
            Some(pool.call(target, class, snapshot.epoch(), request, body, deadline))
        });
        let metadata_cache = Arc::clone(&self.metadata_cache);
        async move {
            let Some(call) = call else { return Ok(None) };
            let reply = call.await?;
            metadata_cache.catch_up(reply.from.internode, reply.epoch, deadline).await;
            Ok((reply.answer == PeerAnswer::Paxos).then_some(reply.body))
        }
    }

    pub(super) fn message(&self, group: &Group, request: Request) -> Message {
        let sent_us = self.clock.wall_us();
        Message { group: group.id, membership: group.membership, sent_us, request }
    }
}
