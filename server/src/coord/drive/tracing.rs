//! The coordinator's trace events: the replica plan, each request and response, and the result.

use std::time::Duration;

use futures::future::join_all;
use ring::HostId;
use schema::{Conflict, Member, RowCopy};
use tokio::time::Instant;
use uuid::Uuid;

use super::Coordinator;
use crate::coord::ack_count::AckCount;
use crate::coord::error::WriteError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::peer::{Body, CallError, Class, PeerAnswer, PeerReply, PeerRequest, RelayRole, Target};
use crate::replica::FetchFailure;
use crate::trace::{Component, TraceRecord, decode_trace};

/// How long to wait for other nodes when looking up a trace.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

impl Coordinator {
    /// Sends a traced request, and adds the events from its response to this trace.
    pub(super) fn call_traced(
        &self,
        (to, class): (Target, Class),
        epoch: u64,
        request: PeerRequest,
        body: Body,
        deadline: Instant,
    ) -> impl Future<Output = Result<PeerReply, CallError>> + Send + use<> {
        let bytes: usize = body.iter().map(bytes::Bytes::len).sum();
        self.note(|| format!("{} {} ({bytes} bytes)", asked(&request), to.address));
        let trace = self.trace.clone();
        let asked_us = self.trace.elapsed_us();
        let call = self.pool.call_traced((to, class), epoch, request, body, deadline);
        async move {
            let reply = call.await;
            if let Ok(PeerReply { part: Some(part), .. }) = &reply {
                trace.absorb(part, asked_us);
            }
            trace.note(Component::Coord, || format!("{} {}", to.address, heard(&reply)));
            reply
        }
    }

    /// Fetches the trace with this id from whichever other live node has it.
    pub async fn trace_of_others(&self, id: Uuid) -> Option<TraceRecord> {
        let snapshot = self.cluster.snapshot()?;
        let deadline = self.clock.now() + OTHERS_WAIT;
        let alive = self.cluster.alive();
        let others = snapshot.value.peers_of(self.cluster.me());
        let ask = |member: &Member| {
            let target = Target { address: member.internode, host: Some(member.host) };
            let request = PeerRequest::Trace { session: id };
            let body = Body::new();
            self.pool.call(target, Class::Control, 0, request, body, deadline)
        };
        let asked = others.filter(|member| alive.contains(&member.host)).map(ask);
        let replies = join_all(asked).await.into_iter().flatten();
        let mut traces = replies.filter(|reply| reply.answer == PeerAnswer::Trace);
        traces.find_map(|reply| decode_trace(&reply.body))
    }

    /// Adds the replica plan to the trace.
    pub(in crate::coord) fn note_plan(&self, keyspace: &str, partition: usize, plan: &ReplicaPlan) {
        self.note(|| {
            let tally = plan.tally();
            let level = tally.level();
            let required = tally.required();
            let replicas = self.names(plan, &plan.targets.replicas);
            let also = |what: &str, hosts: &[HostId]| {
                let names = self.names(plan, hosts);
                if hosts.is_empty() { names } else { format!("; {what}: {names}") }
            };
            let down = also("down", &plan.targets.down);
            let standing_in = also("standing in", &plan.stand_ins());
            format!(
                "Partition {partition} of keyspace {keyspace}: replicas {replicas}; {level} needs \
                 {required} of them{down}{standing_in}"
            )
        });
    }

    /// Adds the merged result of a point read to the trace.
    pub fn note_merged(&self, row: &RowCopy) {
        self.note(|| format!("Merged the answers: {}", describe_row(row)));
    }

    /// Adds the result of a write attempt to the trace.
    pub(in crate::coord) fn note_answered(&self, outcome: Result<&AckCount, &WriteError>) {
        self.note(|| match outcome {
            Ok(AckCount { replicas, stand_ins: 0 }) => {
                format!("Enough replicas have acknowledged: {replicas}")
            }
            Ok(AckCount { replicas, stand_ins }) => {
                format!("Enough nodes have acknowledged: {replicas}, and {stand_ins} standing in")
            }
            Err(error) => format!("The write is not acknowledged: {error}"),
        });
    }

    /// Adds the result of reading the local row to the trace.
    pub(in crate::coord) fn note_read(
        &self,
        conflict: Conflict,
        row: Result<Option<&RowCopy>, &FetchFailure>,
    ) {
        self.trace.note(Component::Replica, || match row {
            Ok(Some(row)) if *row != RowCopy::new(conflict) => {
                format!("Read the row here: {}", describe_row(row))
            }
            Ok(_) => "There is no such row here".to_owned(),
            Err(failure) => failure.to_string(),
        });
    }

    fn names(&self, plan: &ReplicaPlan, hosts: &[HostId]) -> String {
        let name = |host: &HostId| {
            let member = plan.snapshot.member(*host);
            let address =
                member.map_or_else(|| host.to_string(), |member| member.internode.to_string());
            if *host == self.cluster.me() { format!("{address} (here)") } else { address }
        };
        hosts.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

/// Summarizes a row for a trace event.
pub(super) fn describe_row(row: &RowCopy) -> String {
    match row {
        RowCopy::Siblings(row) if row.has_cells() => {
            format!(
                "{} cells",
                row.versions().iter().filter(|version| !version.is_order_record()).count()
            )
        }
        RowCopy::Siblings(row) => match row.versions().len() {
            1 => "1 version".to_owned(),
            count => format!("{count} versions"),
        },
        RowCopy::Cells(_) | RowCopy::Folded(_) => "a row of cells".to_owned(),
    }
}

fn asked(request: &PeerRequest) -> &'static str {
    match request {
        PeerRequest::ReadRow { digest: true, .. } => "Asking for a digest of the row:",
        PeerRequest::ReadRow { .. } => "Asking for the row:",
        PeerRequest::ReadNewer { .. } => "Asking for newer rows:",
        PeerRequest::ReadRange(range) | PeerRequest::SeekRange { range, .. } if range.digest => {
            "Asking for a digest of a range of rows:"
        }
        PeerRequest::ReadRange(_) | PeerRequest::SeekRange { .. } => "Asking for a range of rows:",
        PeerRequest::ReadSlices(_) => "Asking for slices of partitions:",
        PeerRequest::EvaluateRange { .. } => "Asking to filter a range of rows:",
        PeerRequest::SkipDead { .. } => "Asking for a digest of dead rows:",
        PeerRequest::ReadLarge { .. } => "Asking for large rows:",
        request if request.is_write() => "Forwarding the write to be stamped:",
        PeerRequest::Apply { as_stand_in: true, .. } => "Sending rows to a stand-in:",
        PeerRequest::Apply { .. } | PeerRequest::ApplyOther { .. } => "Sending rows:",
        PeerRequest::ApplyRelayed(apply) => match apply.role {
            RelayRole::Relay { .. } => "Sending rows to the relay of its data center:",
            RelayRole::Receiver { .. } => "Asking to merge the rows from the relay:",
        },
        PeerRequest::Hint { .. } => "Asking to keep hints:",
        _ => "Asking:",
    }
}

fn heard(reply: &Result<PeerReply, CallError>) -> String {
    match reply {
        Err(error) => format!("has not answered: {error}"),
        Ok(reply) => match &reply.answer {
            PeerAnswer::Applied => "has it on disk".to_owned(),
            PeerAnswer::NotRelayed => "has not received the rows from the relay".to_owned(),
            PeerAnswer::Written => "has carried the write out".to_owned(),
            PeerAnswer::Row if reply.body.is_empty() => "has no such row".to_owned(),
            PeerAnswer::Row => format!("has sent the row ({} bytes)", reply.body.len()),
            PeerAnswer::Digest(_) | PeerAnswer::DeadRun => "has sent a digest".to_owned(),
            PeerAnswer::NewerRows if reply.body.is_empty() => "has no newer rows".to_owned(),
            PeerAnswer::Rows { .. }
            | PeerAnswer::NewerRows
            | PeerAnswer::AbridgedRows { .. }
            | PeerAnswer::EvaluatedRows { .. } => {
                format!("has sent rows ({} bytes)", reply.body.len())
            }
            PeerAnswer::Slices { .. } => {
                format!("has sent rows or digests ({} bytes)", reply.body.len())
            }
            PeerAnswer::Refused(refusal) => format!("refuses: {refusal}"),
            _ => "has answered".to_owned(),
        },
    }
}
