//! The cluster is secured while clients work. No ring partition moves.
//!
//! ```text
//! 1. A stranger reads the metadata in plain text. The nodes are secured, and it no longer can.
//! 2. A role reads a table. Its grant is revoked, and the same connection no longer can.
//! 3. A node is cut off. A role loses its rights, and asks that node to grant them again.
//! 4. The secret is rotated node by node.
//! ```

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use harness::Reply;
use harness::cql::code::UNAUTHORIZED;
use harness::place::INTERNODE_PORT;
use ring::StoreId;
use schema::MetadataChange;
use schema::access::SecureStep;
use server::clock::{Clock as _, SystemClock};
use server::peer::{
    Body, Class, Handshake, Hello, PROTOCOL, PeerRequest, Pool, PoolOptions, Target,
};
use tokio::time::sleep;
use types::Consistency;

use super::{ALL, Testbed};
use crate::client::Client;
use crate::host::{NODES, SEEDS, address};
use crate::tables::{KEYSPACE, Table};
use crate::tls::secrets;
use crate::writer::{self, Writer};

/// A node notices a changed secret file within a second, and then dials its peers again.
const RELOADED_AFTER: Duration = Duration::from_millis(1_500);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let is_over = Cell::new(false);
    let work = join_all(clients.iter_mut().map(async |client| {
        while !is_over.get() {
            client.act_some(1).await;
            testbed.pause(Duration::from_millis(400)).await;
        }
    }));
    let operator = async {
        let outcome = operate(testbed).await;
        is_over.set(true);
        outcome
    };
    let (_, outcome) = tokio::join!(biased; work, operator);
    outcome.inspect_err(|error| testbed.ledger.record_violation(format!("{error:#}")))
}

async fn operate(testbed: &Testbed) -> Result<()> {
    secure_nodes(testbed).await?;
    let mut admin = log_in(testbed, 0, "admin", &secrets(&[0]).current().admin_password()).await?;
    for statement in [
        "CREATE ROLE app WITH PASSWORD = 'app' AND LOGIN = true".to_owned(),
        "CREATE ROLE owner WITH PASSWORD = 'owner' AND LOGIN = true".to_owned(),
        format!("GRANT SELECT ON KEYSPACE {KEYSPACE} TO app"),
        format!("GRANT SELECT, AUTHORIZE ON KEYSPACE {KEYSPACE} TO owner"),
    ] {
        change(testbed, &mut admin, &statement, &ALL).await?;
    }
    revoke_between_reads(testbed, &mut admin).await?;
    revoke_behind_a_node(testbed, &mut admin).await?;
    for lines in [&[0, 2][..], &[2, 0], &[2]] {
        write_secrets(testbed, lines).await;
    }
    log_in(testbed, any_node(testbed), "app", "app").await.map(drop)
}

async fn secure_nodes(testbed: &Testbed) -> Result<()> {
    // A node with another secret falls back to plain text, and must return to TLS later.
    testbed.host(any_node(testbed)).write_secrets(&[1]);
    sleep(RELOADED_AFTER).await;
    let stranger = stranger(testbed);
    let readable = async || {
        let reads = join_all(ALL.map(|node| reads_metadata(&stranger, node))).await;
        reads.into_iter().filter(|has_read| *has_read).count()
    };
    ensure!(readable().await > 0, "the stranger cannot read an open cluster's metadata");
    write_secrets(testbed, &[0]).await;
    let members = testbed.metadata()?.value.members;
    let members = members.iter().map(|member| member.host).collect();
    for step in [SecureStep::Nodes { members }, SecureStep::OfferKey([7; 32]), SecureStep::UseKey] {
        let agreed = testbed.agree(any_node(testbed), MetadataChange::Secure(step)).await;
        agreed.and(testbed.until_known(&ALL).await).context("securing the nodes has stalled")?;
    }
    // The first attempt uses the connections from before, and the second one dials again.
    for _ in 0..2 {
        ensure!(readable().await == 0, "a stranger has read a secured cluster's metadata");
    }
    Ok(())
}

async fn revoke_between_reads(testbed: &Testbed, admin: &mut Client) -> Result<()> {
    let mut app = log_in(testbed, any_node(testbed), "app", "app").await?;
    let select = format!("SELECT * FROM {KEYSPACE}.{} LIMIT 1", Table::Latest.name());
    let mut is_unauthorized = async || {
        let reply = app.query(&select, Consistency::One).await?;
        anyhow::Ok(matches!(reply, Reply::Refused(refusal) if refusal.code == UNAUTHORIZED))
    };
    ensure!(!is_unauthorized().await?, "a role cannot use its grant");
    change(testbed, admin, &format!("REVOKE SELECT ON KEYSPACE {KEYSPACE} FROM app"), &ALL).await?;
    ensure!(is_unauthorized().await?, "a role has read a table after its grant was revoked");
    Ok(())
}

async fn revoke_behind_a_node(testbed: &Testbed, admin: &mut Client) -> Result<()> {
    let lagging = SEEDS + any_node(testbed) % (NODES - SEEDS);
    let others: Vec<_> = ALL.into_iter().filter(|node| *node != lagging).collect();
    let mut owner = log_in(testbed, lagging, "owner", "owner").await?;
    testbed.part(&[lagging], &ALL);
    let revoke = format!("REVOKE SELECT, AUTHORIZE ON KEYSPACE {KEYSPACE} FROM owner");
    change(testbed, admin, &revoke, &others).await?;
    let restore = format!("GRANT SELECT, AUTHORIZE ON KEYSPACE {KEYSPACE} TO owner");
    let heal = async {
        testbed.pause(Duration::from_millis(150)).await;
        testbed.join(&[lagging], &ALL);
    };
    let (reply, ()) = tokio::join!(biased; owner.query(&restore, Consistency::One), heal);
    testbed.record.note(format_args!("the revoked role was answered {reply:?}"));
    testbed.until_known(&ALL).await.context("the lagging node has not caught up")?;
    let roles = &testbed.metadata()?.value.access.roles;
    ensure!(roles["owner"].grants.is_empty(), "a role has restored its own revoked rights");
    Ok(())
}

/// Executes a statement about roles, and waits until `nodes` know of it.
async fn change(
    testbed: &Testbed,
    admin: &mut Client,
    statement: &str,
    nodes: &[u8],
) -> Result<()> {
    let reply = admin.query(statement, Consistency::One).await?;
    ensure!(reply == Reply::Void, "{statement}: {reply:?}");
    testbed.until_known(nodes).await.with_context(|| format!("{statement} has not spread"))?;
    // A node stores the metadata before it uses it.
    sleep(Duration::from_millis(20)).await;
    Ok(())
}

async fn log_in(testbed: &Testbed, node: u8, user: &str, password: &str) -> Result<Client> {
    Client::log_in(&testbed.fabric.of(writer::ADDRESS), address(node), user, password).await
}

async fn write_secrets(testbed: &Testbed, lines: &[u8]) {
    for node in ALL {
        testbed.host(node).write_secrets(lines);
        sleep(testbed.random.up_to(Duration::from_millis(200))).await;
    }
    sleep(RELOADED_AFTER).await;
}

fn any_node(testbed: &Testbed) -> u8 {
    ALL[testbed.random.below(ALL.len())]
}

/// A program without the secret that knows the cluster's name.
struct Stranger;

impl Handshake for Stranger {
    fn hello(&self, class: Class) -> Hello {
        Hello {
            protocol: PROTOCOL,
            cluster_name: "starling".to_owned(),
            cluster_id: None,
            host: schema::testing::host(1),
            store: StoreId(1),
            internode: SocketAddr::new(writer::ADDRESS, INTERNODE_PORT),
            epoch: 0,
            wall_us: 0,
            class,
            is_previous_release: false,
        }
    }

    fn met(&self, _: &Hello) {}
}

fn stranger(testbed: &Testbed) -> Pool {
    let options = PoolOptions {
        connect_timeout: Duration::from_secs(1),
        frame_bytes_max: 1 << 20,
        queue_max: 10,
        check_interval: Duration::from_secs(1),
        clock: Arc::new(SystemClock),
        network: Arc::new(testbed.fabric.of(writer::ADDRESS)),
    };
    Pool::new(Arc::new(Stranger), options)
}

async fn reads_metadata(stranger: &Pool, node: u8) -> bool {
    let to = Target { address: SocketAddr::new(address(node), INTERNODE_PORT), host: None };
    let deadline = SystemClock.now() + Duration::from_secs(1);
    stranger.call(to, Class::Control, 0, PeerRequest::Metadata, Body::new(), deadline).await.is_ok()
}
