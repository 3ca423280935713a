//! A session finds its cluster again after every node has changed its address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Result, bail};
use driver::{Context, Session};
use harness::Cluster;
use harness::cluster::settle;
use harness::place::CQL_PORT;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::{DEFINITIONS, Note};

#[test]
fn a_session_dials_its_contact_point_again_when_no_node_is_left() -> Result<()> {
    let mut cluster = Cluster::builder("driver-rediscovery").nodes(1).seeds(0).start()?;
    cluster.define_app(1, &[DEFINITIONS[2]])?;
    let IpAddr::V4(first) = cluster.addresses()[0] else { bail!("test nodes use IPv4") };
    let address = |step| SocketAddr::from((Ipv4Addr::from_bits(first.to_bits() + step), CQL_PORT));
    let runtime = Runtime::new()?;
    let published = runtime.block_on(TcpListener::bind(address(3)))?;
    runtime.spawn(forward(published, [0, 1, 2].map(address)));
    let session = runtime.block_on(Session::builder().contact(address(3).to_string()).connect())?;
    let row = session.table("app.days").key(("alice", 1));
    let note = Note { note: "rain".to_owned() };
    runtime.block_on(row.write(&note, &Context::nothing()))?;
    for step in [1, 2] {
        cluster.node(0).stop()?;
        cluster.node(0).replace_address(address(step).ip());
        cluster.bring_up_all()?;
        let found = settle("a new connection", || Ok(runtime.block_on(row.read::<Note>())?))?;
        assert_eq!(found.newest(), Some(&note));
    }
    cluster.finish()
}

/// Forwards each connection to the target that listens, like a port that Docker publishes.
async fn forward(listener: TcpListener, targets: [SocketAddr; 3]) {
    let mut connections = JoinSet::new();
    while let Ok((mut near, _)) = listener.accept().await {
        connections.spawn(async move {
            copy_bidirectional(&mut near, &mut TcpStream::connect(&targets[..]).await?).await
        });
    }
}
