//! Checks that each fault has its documented effect, in one direction only.
//!
//! `tests/long/timing/proxy.rs` has the upper limits on delays.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener as StdListener, TcpStream as StdStream};
use std::thread;

use super::*;
use crate::place::Network;
use crate::wait;

/// A response that takes this long counts as lost.
const SILENCE: Duration = Duration::from_millis(300);

/// The timeout for a response that must arrive.
const LIMIT: Duration = Duration::from_secs(20);

/// Two nodes with healthy links. Node 0 connects, and node 1 echoes each byte plus one.
struct Pair {
    links: Links,
    /// Leaked, because the echo server listens until the process exits.
    network: &'static Network,
}

impl Pair {
    fn start() -> Self {
        let network: &'static Network = Box::leak(Box::new(Network::take().unwrap()));
        let proxy = |index| ProxyAddresses {
            front: network.address(index),
            node: network.address(100 + index),
        };
        echo(proxy(1).node);
        let links = Links::start(vec![proxy(0), proxy(1)]).unwrap();
        Self { links, network }
    }

    /// Connects as node 0, with [`LIMIT`] as the read timeout.
    fn dial(&self) -> StdStream {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let socket = runtime.block_on(async {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind((self.network.address(100), 0).into()).unwrap();
            let front = (self.network.address(1), INTERNODE_PORT).into();
            socket.connect(front).await.unwrap().into_std().unwrap()
        });
        socket.set_nonblocking(false).unwrap();
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        socket
    }
}

#[expect(clippy::disallowed_methods, reason = "an echo server with a thread per connection")]
fn echo(address: IpAddr) {
    let listener = StdListener::bind((address, INTERNODE_PORT)).unwrap();
    thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            thread::spawn(move || {
                let mut bytes = vec![0; 1 << 16];
                while let Ok(count) = socket.read(&mut bytes)
                    && count > 0
                {
                    bytes[..count].iter_mut().for_each(|byte| *byte = byte.wrapping_add(1));
                    if socket.write_all(&bytes[..count]).is_err() {
                        return;
                    }
                }
            });
        }
    });
}

fn ask(socket: &mut StdStream, byte: u8) -> Option<u8> {
    let mut answer = [0];
    socket.write_all(&[byte]).ok()?;
    socket.read_exact(&mut answer).ok()?;
    Some(answer[0])
}

/// Sends a byte, and returns whether no response arrives within [`SILENCE`].
fn is_silent(socket: &mut StdStream, byte: u8) -> bool {
    socket.set_read_timeout(Some(SILENCE)).unwrap();
    let answer = ask(socket, byte);
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    answer.is_none()
}

fn is_over(socket: &mut StdStream) -> bool {
    let read = socket.read(&mut [0]).map_err(|error| error.kind());
    matches!(read, Ok(0) | Err(ErrorKind::ConnectionReset))
}

#[test]
fn a_cut_loses_one_direction_and_its_connections_end_with_it() {
    let pair = Pair::start();
    for (from, to) in [(0, 1), (1, 0)] {
        let mut socket = pair.dial();
        assert_eq!(ask(&mut socket, 1), Some(2));
        pair.links.set(from, to, &Condition::cut());
        assert!(is_silent(&mut socket, 3), "{from} -> {to}");
        assert!(is_silent(&mut pair.dial(), 3), "a new connection over {from} -> {to}");
        pair.links.heal();
        assert!(is_over(&mut socket), "it has lost bytes");
        assert_eq!(ask(&mut pair.dial(), 5), Some(6));
    }
}

#[test]
fn a_stall_loses_nothing() {
    let pair = Pair::start();
    let mut socket = pair.dial();
    assert_eq!(ask(&mut socket, 1), Some(2));
    pair.links.set_between(0, 1, &Condition::stalled());
    assert!(is_silent(&mut socket, 3));
    let mut waiting = pair.dial();
    assert!(is_silent(&mut waiting, 5));
    pair.links.heal();
    for (mut socket, expected) in [(socket, 4), (waiting, 6)] {
        let mut answer = [0];
        socket.read_exact(&mut answer).unwrap();
        assert_eq!(answer, [expected]);
    }
}

#[test]
fn a_delay_holds_up_its_direction_and_keeps_the_order() {
    const DELAY: Duration = Duration::from_millis(150);
    let pair = Pair::start();
    let mut socket = pair.dial();
    assert_eq!(ask(&mut socket, 1), Some(2));
    let slow = Condition::slow(DELAY).with_jitter(DELAY);
    pair.links.set(1, 0, &slow);
    let asked_at = wait::now();
    assert_eq!(ask(&mut socket, 1), Some(2));
    assert!(asked_at.elapsed() >= DELAY);
    for byte in 0..100 {
        socket.write_all(&[byte]).unwrap();
        thread::sleep(Duration::from_millis(1));
    }
    let mut answers = [0; 100];
    socket.read_exact(&mut answers).unwrap();
    assert!(answers.iter().copied().eq(1..=100), "{answers:?}");
}

#[test]
fn a_narrow_link_takes_its_time() {
    let pair = Pair::start();
    let mut socket = pair.dial();
    pair.links.set(0, 1, &Condition::narrow(100_000));
    let begun_at = wait::now();
    let mut writer = socket.try_clone().unwrap();
    thread::scope(|scope| {
        scope.spawn(move || writer.write_all(&vec![7; 50_000]).unwrap());
        let mut answer = vec![0; 50_000];
        socket.read_exact(&mut answer).unwrap();
        assert!(answer.iter().all(|byte| *byte == 8));
    });
    let took = begun_at.elapsed();
    assert!(took >= Duration::from_millis(450), "half a second's bytes after {took:?}");
}

#[test]
fn a_reset_ends_the_connections_that_one_node_dialled() {
    let pair = Pair::start();
    let mut socket = pair.dial();
    assert_eq!(ask(&mut socket, 1), Some(2));
    pair.links.reset(1, 0);
    assert_eq!(ask(&mut socket, 1), Some(2), "node 1 has dialled none of them");
    pair.links.reset(0, 1);
    assert!(is_over(&mut socket));
    assert_eq!(ask(&mut pair.dial(), 1), Some(2));
}

#[test]
fn a_muted_node_receives_but_cannot_send() {
    let pair = Pair::start();
    let mut socket = pair.dial();
    assert_eq!(ask(&mut socket, 1), Some(2));
    pair.links.set(0, 1, &Condition::mute());
    assert_eq!(ask(&mut socket, 1), Some(2), "node 0 sends no responses");
    pair.links.set(1, 0, &Condition::mute());
    assert!(is_silent(&mut socket, 1));
}

#[test]
fn a_half_open_link_accepts_and_never_answers() {
    let pair = Pair::start();
    let mut before = pair.dial();
    assert_eq!(ask(&mut before, 1), Some(2));
    pair.links.set(0, 1, &Condition::half_open());
    assert!(is_silent(&mut before, 1));
    assert!(is_silent(&mut pair.dial(), 1));
    pair.links.heal();
    assert_eq!(ask(&mut pair.dial(), 1), Some(2));
}

#[test]
fn corruption_flips_about_the_configured_number_of_bits() {
    let pair = Pair::start();
    let mut socket = pair.dial();
    pair.links.set(0, 1, &Condition::corrupting(1_000));
    let mut writer = socket.try_clone().unwrap();
    let mut answer = vec![0; 100_000];
    thread::scope(|scope| {
        scope.spawn(move || writer.write_all(&vec![7; 100_000]).unwrap());
        socket.read_exact(&mut answer).unwrap();
    });
    let wrong = answer.iter().filter(|byte| **byte != 8).count();
    assert!((30..300).contains(&wrong), "{wrong} of 100 000 bytes are wrong");
    assert!(pair.links.flips() >= wrong as u64);
}

#[test]
fn connections_from_non_nodes_pass_through() {
    let pair = Pair::start();
    pair.links.set_all(&Condition::cut());
    let mut socket = StdStream::connect((pair.network.address(1), INTERNODE_PORT)).unwrap();
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    assert_eq!(ask(&mut socket, 1), Some(2));
}

#[test]
fn a_partition_cuts_what_is_not_in_one_group() {
    let network = Network::take().unwrap();
    let proxy = |index| ProxyAddresses {
        front: network.address(index),
        node: network.address(100 + index),
    };
    let links = Links::start((0..4).map(proxy).collect()).unwrap();
    links.part(&[&[0, 1], &[2]]);
    let is_cut =
        |from: usize, to: usize| links.net.links[from][to].borrow().condition == Condition::cut();
    for (from, to) in links.pairs() {
        assert_eq!(is_cut(from, to), (from.min(to), from.max(to)) != (0, 1), "{from} -> {to}");
    }
}
