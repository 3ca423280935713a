//! The membership endpoints: decommission a node, remove a lost node, cancel either, or set the
//! seeds.

use api::{MemberPlan, MemberRequest, MembershipPlan, SetSeeds};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use ring::register::{ChangeId, Stores};
use schema::{ChangeDeclined, Leaving, Member, MetadataChange, Snapshot};

use super::http::CHANGE_WAIT;
use super::status::AdminState;
use crate::clock::{Clock, SystemClock};
use crate::peer::Call;
use crate::reports::REPORT_TIMEOUT;
use crate::upkeep::moves::to_leave;

/// Returns the membership routes.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/members/leave", post(leave))
        .route("/api/members/remove", post(remove))
        .route("/api/members/stay", post(stay))
        .route("/api/seed/set", post(set_seeds))
}

async fn leave(State(state): State<AdminState>, Json(asked): Json<MemberRequest>) -> Response {
    let leaving = |state: &AdminState, member: &Member| {
        if state.cluster.alive().contains(&member.host) {
            return Ok(Some(Leaving::Decommissioning));
        }
        let Member { internode, host, .. } = member;
        Err(format!(
            "{internode} is down and cannot be decommissioned: start it, or run \
             `starling remove {host}`"
        ))
    };
    set_leaving(&state, &asked, leaving).await
}

async fn remove(State(state): State<AdminState>, Json(asked): Json<MemberRequest>) -> Response {
    let leaving = |state: &AdminState, member: &Member| {
        if !state.cluster.alive().contains(&member.host) {
            return Ok(Some(Leaving::Lost { accepts_loss: asked.accept_loss }));
        }
        Err(format!("{} is up: use `starling leave {}`", member.internode, member.host))
    };
    set_leaving(&state, &asked, leaving).await
}

async fn stay(State(state): State<AdminState>, Json(asked): Json<MemberRequest>) -> Response {
    set_leaving(&state, &asked, |_, _| Ok(None)).await
}

async fn set_seeds(State(state): State<AdminState>, Json(asked): Json<SetSeeds>) -> Response {
    let change = match live_stores(&state, &asked.nodes).await {
        Ok(stores) => MetadataChange::SetAcceptors(stores),
        Err(why) => return refused(&why),
    };
    match state.proposals.propose(change, SystemClock.now() + CHANGE_WAIT).await {
        Ok(_) => Json(state.status()).into_response(),
        Err(error) => refused(&error.to_string()),
    }
}

/// Returns the stores of the named members, if each responds now. Once the old seeds have accepted
/// new ones, no change is possible without a majority of those.
async fn live_stores(state: &AdminState, nodes: &[String]) -> Result<Stores, String> {
    let snapshot = state.cluster.snapshot_with_liveness(&SystemClock).await;
    let snapshot = snapshot.ok_or("this node has not joined a cluster yet")?;
    let mut members = Vec::new();
    for node in nodes {
        members.push(find(state, &snapshot, Some(node))?);
    }
    let stores = Stores::new(members.iter().map(|it| it.store)).map_err(|it| it.to_string())?;
    members.retain(|member| member.host != state.cluster.me());
    let ping = Call::ping();
    for member in members {
        if state.peers.send(member, &ping, SystemClock.now() + REPORT_TIMEOUT).await.is_err() {
            return Err(format!("{} is down: all new seeds must be up", member.internode));
        }
    }
    Ok(stores)
}

/// Sets or clears the leaving state of a member, and responds with the resulting plan. A dry run
/// only computes the plan.
async fn set_leaving(
    state: &AdminState,
    asked: &MemberRequest,
    leaving: impl FnOnce(&AdminState, &Member) -> Result<Option<Leaving>, String>,
) -> Response {
    let Some(snapshot) = state.cluster.snapshot_with_liveness(&SystemClock).await else {
        return refused("this node has not joined a cluster yet");
    };
    let change = find(state, &snapshot, asked.node.as_deref()).and_then(|member| {
        let host = member.host;
        Ok(match leaving(state, member)? {
            Some(Leaving::Decommissioning) => to_leave(&snapshot, &state.cluster.alive(), host),
            leaving => MetadataChange::SetLeaving { host, leaving },
        })
    });
    let change = match change {
        Ok(change) => change,
        Err(why) => return refused(&why),
    };
    let planned = match change.apply(&snapshot.value, ChangeId(0)) {
        Ok(next) => Snapshot::new(next),
        Err(ChangeDeclined::Nothing) => {
            return plan(state, &snapshot);
        }
        Err(ChangeDeclined::Refused(error)) => return refused(&error.to_string()),
    };
    let Ok(planned) = planned else {
        return refused("the planned cluster metadata is inconsistent");
    };
    if !asked.dry_run {
        let deadline = SystemClock.now() + CHANGE_WAIT;
        if let Err(error) = state.proposals.propose(change, deadline).await {
            return refused(&error.to_string());
        }
    }
    plan(state, &planned)
}

fn plan(state: &AdminState, snapshot: &Snapshot) -> Response {
    let given_up = snapshot.value.members.iter().filter(|it| snapshot.value.is_given_up(it.host));
    let with_accepted_loss = given_up.map(|member| member.internode.to_string()).collect();
    Json(MembershipPlan { shares: shares(state, snapshot), with_accepted_loss }).into_response()
}

/// Finds a member by its host id, a prefix of its host id, or its address with or without a port.
fn find<'a>(
    state: &AdminState,
    snapshot: &'a Snapshot,
    named: Option<&str>,
) -> Result<&'a Member, String> {
    let Some(named) = named else {
        let me = snapshot.member(state.cluster.me());
        return me.ok_or_else(|| "this node is not a cluster member".to_owned());
    };
    let is_meant = |member: &&Member| {
        let Member { host, internode, cql, .. } = member;
        api::names_member(named, &host.to_string(), &internode.to_string(), &cql.to_string())
    };
    let mut found = snapshot.value.members.iter().filter(is_meant);
    match (found.next(), found.next()) {
        (Some(member), None) => Ok(member),
        (None, _) => Err(format!("no cluster member matches {named}: see `starling status`")),
        (Some(_), Some(_)) => Err(format!(
            "{named} matches several nodes: give a host id, which `starling status` shows"
        )),
    }
}

fn shares(state: &AdminState, snapshot: &Snapshot) -> Vec<MemberPlan> {
    let copies = snapshot.copies();
    let held = copies.get(&state.cluster.me()).map_or(0, |own| own.held as u64);
    let copy_bytes = state
        .engine
        .maintenance()
        .space()
        .ok()
        .and_then(|space| space.used_bytes.checked_div(held));
    let shares = snapshot.value.members.iter().map(|member| {
        let of = copies.get(&member.host).copied().unwrap_or_default();
        MemberPlan {
            address: member.internode.to_string(),
            host_id: member.host.to_string(),
            copies: of.held,
            planned: of.planned,
            to_copy: of.to_copy,
            bytes_to_copy: copy_bytes.map(|bytes| bytes.saturating_mul(of.to_copy as u64)),
        }
    });
    shares.collect()
}

fn refused(why: &str) -> Response {
    (StatusCode::CONFLICT, format!("{why}\n")).into_response()
}
