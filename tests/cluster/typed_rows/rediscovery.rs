//! A session finds its cluster again after every node has changed its address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Result, bail};
use driver::{Context, Session};
use harness::Cluster;
use harness::cluster::settle;
use harness::place::CQL_PORT;
use harness::tunnel::Tunnel;
use tokio::runtime::Runtime;

use super::{DEFINITIONS, Note};

#[test]
fn a_session_dials_its_contact_point_again_when_no_node_is_left() -> Result<()> {
    let mut cluster =
        Cluster::builder("driver-rediscovery").nodes(1).seeds(0).start_app(&[DEFINITIONS[2]])?;
    let IpAddr::V4(first) = cluster.addresses()[0] else { bail!("test nodes use IPv4") };
    let address = |step| SocketAddr::from((Ipv4Addr::from_bits(first.to_bits() + step), CQL_PORT));
    let runtime = Runtime::new()?;
    // Like a port that Docker publishes, this one leads to the address that listens.
    let _published = Tunnel::between(address(3), (0..3).map(address).collect())?;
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
