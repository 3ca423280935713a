//! `starling secure`: secures a running cluster in stages.
//!
//! ```text
//! GET  /api/secure                           the stage, and what each member reports
//! POST /api/secure/nodes                     requires mutual TLS, and creates the role `admin`
//!      /api/secure/clients {"force": bool}   requires a login
//!      /api/secure/reset-admin               restores `admin` and its derived password
//! ```
//!
//! Every command can be repeated, and then completes what an earlier one has begun.

use std::net::SocketAddr;
use std::time::Duration;

use api::{MemberSecurity, SecurityOverview};
use async_trait::async_trait;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use futures::future::join_all;
use ring::HostId;
use schema::access::{SecureStep, Stage};
use schema::{Member, MetadataChange};
use security::SecretId;
use serde::Deserialize;

use super::http::CHANGE_WAIT;
use super::status::AdminState;
use crate::auth::{KeyReport, Security, SecurityReport};
use crate::peer::{Call, CallFailure, Class, PeerAnswer, PeerRequest};
use crate::reports::{Report, Reporter};

/// The timeout of a request for a member's report.
const REPORT_WAIT: Duration = Duration::from_secs(2);

/// How often, and how far apart, the members are asked while their links change to TLS.
const REPORT_ROUNDS: u32 = 10;
const REPORT_PAUSE: Duration = Duration::from_millis(100);

type Outcome = Result<Json<SecurityOverview>, (StatusCode, String)>;

/// The body of `/api/secure/clients`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SecureClients {
    /// Whether to go on although anonymous clients are connected or a member does not answer.
    #[serde(default)]
    force: bool,
}

impl Report for KeyReport {
    const NAME: &'static str = "keys/1";
    type Query = ();
}

#[async_trait]
impl Reporter<KeyReport> for Security {
    async fn report(&self, (): ()) -> Result<KeyReport, String> {
        Ok(self.key_report().await)
    }
}

pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/secure", get(async |State(state): State<AdminState>| overview(&state).await))
        .route("/api/secure/nodes", post(secure_nodes))
        .route("/api/secure/clients", post(secure_clients))
        .route("/api/secure/reset-admin", post(reset_admin))
}

async fn secure_nodes(State(state): State<AdminState>) -> Outcome {
    let Json(before) = overview(&state).await?;
    if before.stage == Stage::Open.to_string() {
        require_ready(&before, "restart every member with the secret and --insecure first")?;
        let members = before.members.iter().map(|member| HostId(member.host)).collect();
        step(&state, SecureStep::Nodes { members }).await?;
    }
    replace_key(&state).await?;
    overview(&state).await
}

async fn secure_clients(
    State(state): State<AdminState>,
    Json(asked): Json<SecureClients>,
) -> Outcome {
    let Json(before) = overview(&state).await?;
    if before.stage == Stage::Open.to_string() {
        return Err(conflict("the nodes are not secured yet: run `starling secure nodes` first"));
    }
    if before.stage == Stage::Nodes.to_string() && !asked.force {
        require_ready(&before, "its anonymous clients are unknown; start it, or pass --force")?;
        let anonymous = before.members.iter().filter(|member| member.anonymous_clients > 0);
        let anonymous: Vec<_> = anonymous
            .map(|it| format!("{} on {}", it.anonymous_clients, it.address.ip()))
            .collect();
        if !anonymous.is_empty() {
            return Err(conflict(format!(
                "anonymous clients are still connected ({}): `starling view clients` lists those \
                 of a node; give them TLS and a login, or pass --force to disconnect them",
                anonymous.join(", ")
            )));
        }
    }
    replace_key(&state).await?;
    step(&state, SecureStep::Clients).await?;
    overview(&state).await
}

async fn reset_admin(State(state): State<AdminState>) -> Outcome {
    step(&state, SecureStep::ResetAdmin).await?;
    let Json(overview) = overview(&state).await?;
    let warnings = Vec::from_iter(state.proposals.unconfirmed_warning().await);
    Ok(Json(SecurityOverview { warnings, ..overview }))
}

/// Replaces the key that seals contexts, unless that is done. Every member must have each step
/// before the next: it has then closed its plain connections, and can verify the new key.
async fn replace_key(state: &AdminState) -> Result<(), (StatusCode, String)> {
    for next in [SecureStep::OfferKey(state.random.next_key()), SecureStep::UseKey] {
        let Some(snapshot) = state.cluster.snapshot() else { break };
        if snapshot.value.access.has_private_key {
            break;
        }
        let spread = state.proposals.spread(snapshot.epoch(), state.clock.now() + CHANGE_WAIT);
        spread.await.map_err(|lacking| {
            let lacking = lacking.iter().filter_map(|host| snapshot.member(*host));
            let lacking: Vec<_> = lacking.map(|member| member.internode.to_string()).collect();
            let lacking = lacking.join(", ");
            conflict(format!("start or remove {lacking}, then run `starling secure nodes` again"))
        })?;
        step(state, next).await?;
    }
    Ok(())
}

async fn step(state: &AdminState, step: SecureStep) -> Result<(), (StatusCode, String)> {
    let deadline = state.clock.now() + CHANGE_WAIT;
    state
        .proposals
        .propose(MetadataChange::Secure(step), deadline)
        .await
        .map(drop)
        .map_err(conflict)
}

fn require_ready(overview: &SecurityOverview, advice: &str) -> Result<(), (StatusCode, String)> {
    let problem = |it: &MemberSecurity| Some(format!("{}: {}", it.address, it.problem.as_ref()?));
    let problems: Vec<_> = overview.members.iter().filter_map(problem).collect();
    if problems.is_empty() {
        Ok(())
    } else {
        Err(conflict(format!("{}; {advice}", problems.join("; "))))
    }
}

async fn overview(state: &AdminState) -> Outcome {
    let snapshot = state.cluster.snapshot_with_liveness(state.clock.as_ref()).await;
    let snapshot = snapshot.ok_or_else(|| conflict("the cluster is not formed yet"))?;
    let members = &snapshot.value.members;
    let has_secret = |report: &Result<SecurityReport, &str>| {
        report.as_ref().is_ok_and(|it| !it.secrets.is_empty())
    };
    // These come first, because they make the members read their files.
    let keys = join_all(members.iter().map(|it| state.reports.request::<KeyReport>(it, &()))).await;
    let mut reports = Vec::new();
    for _ in 0..REPORT_ROUNDS {
        reports = join_all(members.iter().map(|member| report_of(state, member))).await;
        let all_use_tls = reports.iter().flatten().all(|it| plain_peer(it, members).is_none());
        if all_use_tls || !reports.iter().all(has_secret) {
            break;
        }
        tokio::time::sleep(REPORT_PAUSE).await;
    }
    // A link to a member that cannot use TLS is that member's problem.
    let capable = members.iter().zip(&reports).filter(|(_, report)| has_secret(report));
    let capable: Vec<_> = capable.map(|(member, _)| member.clone()).collect();
    let members = members.iter().zip(reports).zip(keys);
    let members = members.map(|((it, report), keys)| describe(it, report, keys.ok(), &capable));
    Ok(Json(SecurityOverview {
        stage: snapshot.value.access.stage.to_string(),
        members: members.collect(),
        warnings: Vec::new(),
    }))
}

async fn report_of(state: &AdminState, member: &Member) -> Result<SecurityReport, &'static str> {
    if member.host == state.cluster.me() {
        return Ok(Security::report(state.security.as_deref(), &state.clients));
    }
    let call = Call::postcard(PeerRequest::Security, &(), PeerAnswer::Security).on(Class::Control);
    state.peers.call(member, &call, REPORT_WAIT).await.map_err(|failure| match failure {
        CallFailure::BadResponse => "its report is malformed",
        _ => "it does not answer",
    })
}

fn describe(
    member: &Member,
    report: Result<SecurityReport, &'static str>,
    keys: Option<KeyReport>,
    capable: &[Member],
) -> MemberSecurity {
    let problem = match &report {
        Err(problem) => Some((*problem).to_owned()),
        Ok(report) if report.secrets.is_empty() => Some("it has no secret".to_owned()),
        Ok(report) => plain_peer(report, capable)
            .map(|peer| format!("it has another secret than {peer}, and uses plain text with it")),
    };
    let report = report.unwrap_or_default();
    let fingerprints = |ids: &[u64]| ids.iter().map(|id| SecretId(*id).to_string()).collect();
    MemberSecurity {
        host: member.host.0,
        address: member.internode,
        tls: problem.is_none(),
        problem,
        secrets: fingerprints(&report.secrets),
        insecure: report.is_insecure,
        anonymous_clients: report.anonymous_clients,
        new_secrets: keys.as_ref().map_or(Vec::new(), |it| fingerprints(&it.new_secrets)),
        old_secrets: keys.as_ref().map_or(Vec::new(), |it| fingerprints(&it.old_secrets)),
        warnings: keys.map(|it| it.warnings),
    }
}

/// Returns one of `members` that the reporting node has connected to in plain text.
fn plain_peer(report: &SecurityReport, members: &[Member]) -> Option<SocketAddr> {
    members.iter().map(|member| member.internode).find(|peer| report.plain_links.contains(peer))
}

fn conflict(why: impl std::fmt::Display) -> (StatusCode, String) {
    (StatusCode::CONFLICT, format!("{why}\n"))
}
