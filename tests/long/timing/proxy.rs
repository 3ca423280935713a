//! The proxies of the harness delay only the slow direction of a link, and only until it is healed.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::place::{INTERNODE_PORT, Network};
use harness::proxy::{Condition, Links, ProxyAddresses};
use harness::wait;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

const DELAY: Duration = Duration::from_millis(150);

#[test]
fn delays_overlap_and_end_with_their_fault() -> Result<()> {
    let network = Network::take()?;
    let proxy = |index| ProxyAddresses {
        front: network.address(index),
        node: network.address(100 + index),
    };
    let links = Links::start(vec![proxy(0), proxy(1)])?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let listener = TcpListener::bind((proxy(1).node, INTERNODE_PORT)).await?;
        let socket = TcpSocket::new_v4()?;
        socket.bind((proxy(0).node, 0).into())?;
        let mut near = socket.connect((proxy(1).front, INTERNODE_PORT).into()).await?;
        let (mut far, _) = listener.accept().await?;
        ensure!(transfer(&mut far, &mut near, 1).await? < DELAY);

        links.set(1, 0, &Condition::slow(DELAY).with_jitter(DELAY));
        ensure!(transfer(&mut near, &mut far, 1).await? < DELAY);
        let took = transfer(&mut far, &mut near, 100).await?;
        ensure!((DELAY..50 * DELAY).contains(&took), "100 delayed bytes took {took:?}");

        links.heal();
        ensure!(transfer(&mut far, &mut near, 1).await? < DELAY);
        Ok(())
    })
}

/// Sends `count` bytes one by one, and returns the time until all have arrived.
async fn transfer(from: &mut TcpStream, to: &mut TcpStream, count: usize) -> Result<Duration> {
    let begun_at = wait::now();
    for _ in 0..count {
        from.write_u8(7).await?;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    to.read_exact(&mut vec![0; count]).await?;
    Ok(begun_at.elapsed())
}
