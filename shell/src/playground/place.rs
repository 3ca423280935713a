//! The directory and the addresses of a playground.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use crate::common::host::{ADMIN_PORT, CQL_PORT};

/// The internode port.
pub(super) const INTERNODE_PORT: u16 = 7000;
/// The maximum number of nodes.
pub(super) const NODES_MAX: usize = 16;
/// An empty file in the directory of each node that `\node add` has created.
const ADDED: &str = "added";

/// The directory of a playground, and the nodes in it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Home {
    pub(super) dir: PathBuf,
    /// The number of nodes that formed the cluster.
    pub(super) founders: usize,
    /// The number of nodes, including those that were added later.
    pub(super) nodes: usize,
}

/// Why a playground's directory or addresses cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlaceError {
    #[error(
        "{address}:{port} is already in use: another playground, a node or Cassandra may be \
         running there"
    )]
    Taken { address: IpAddr, port: u16 },
    #[error("cannot listen on {address}:{port}: {error}")]
    Closed { address: IpAddr, port: u16, error: io::Error },
    /// The directory contains a playground with a different number of nodes.
    #[error("{dir} holds a playground of {found} nodes, not {wanted}", dir = dir.display())]
    OtherSize { dir: PathBuf, found: usize, wanted: u8 },
    #[error("{dir}: {error}", dir = dir.display())]
    Directory { dir: PathBuf, error: io::Error },
}

/// Parses the address of the first node. The nodes have no login, so it must be on loopback.
pub(super) fn first_address(text: &str) -> Result<Ipv4Addr, String> {
    let last_max = 255 - NODES_MAX;
    let has_room = |address: &Ipv4Addr| (1..=last_max).contains(&address.octets()[3].into());
    let address = text.parse().ok().filter(Ipv4Addr::is_loopback).filter(has_room);
    address.ok_or_else(|| format!("expected 127.X.Y.Z, with Z from 1 to {last_max}"))
}

/// The directory of a node.
pub(super) fn home(dir: &Path, node: usize) -> PathBuf {
    dir.join(format!("node{}", node + 1))
}

/// Creates the playground's directory, or reuses an existing one. `nodes` may count the added nodes
/// or leave them out.
pub(super) fn prepare(named: Option<&Path>, nodes: u8) -> Result<Home, PlaceError> {
    let dir = named.map_or_else(|| default_dir(nodes), Path::to_owned);
    let failed = |error| PlaceError::Directory { dir: dir.clone(), error };
    let wanted = usize::from(nodes);
    let found = (0..NODES_MAX).take_while(|node| home(&dir, *node).is_dir()).count();
    let founders = (0..found).take_while(|node| !home(&dir, *node).join(ADDED).exists()).count();
    if found != 0 && wanted != found && wanted != founders {
        return Err(PlaceError::OtherSize { dir, found, wanted: nodes });
    }
    for node in 0..wanted {
        create_private(&home(&dir, node)).map_err(failed)?;
    }
    let founders = if founders == 0 { wanted } else { founders };
    Ok(Home { dir: dir.canonicalize().map_err(failed)?, founders, nodes: found.max(wanted) })
}

/// Creates the directory of a node that joins after the cluster was formed.
pub(super) fn add_home(dir: &Path, node: usize) -> Result<(), PlaceError> {
    let home = home(dir, node);
    let made = create_private(&home).and_then(|()| fs::write(home.join(ADDED), ""));
    made.map_err(|error| PlaceError::Directory { dir: home, error })
}

/// Creates a directory and its parents for their owner only, unless they exist.
fn create_private(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Empties a data directory except for the file `identity`, so that the node keeps its host id and
/// its share of the ring.
pub(super) fn erase_rows(data: &Path) -> Result<(), PlaceError> {
    let erase = |entry: io::Result<fs::DirEntry>| match entry? {
        entry if entry.file_name() == "identity" => Ok(()),
        entry if entry.file_type()?.is_dir() => fs::remove_dir_all(entry.path()),
        entry => fs::remove_file(entry.path()),
    };
    let erased = fs::read_dir(data).and_then(|mut entries| entries.try_for_each(erase));
    erased.map_err(|error| PlaceError::Directory { dir: data.to_owned(), error })
}

/// Returns a directory for this cluster size under the user's home, or under the temporary
/// directory if there is no home.
fn default_dir(nodes: u8) -> PathBuf {
    let name = format!("playground-{nodes}");
    match std::env::home_dir() {
        Some(home) => home.join(".local/share/starling").join(name),
        None => std::env::temp_dir().join("starling").join(name),
    }
}

/// Checks that the nodes' ports are free.
pub(super) fn check_ports(addresses: &[IpAddr]) -> Result<(), PlaceError> {
    for &address in addresses {
        for port in [CQL_PORT, INTERNODE_PORT, ADMIN_PORT] {
            match TcpListener::bind((address, port)) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    return Err(PlaceError::Taken { address, port });
                }
                Err(error) => return Err(PlaceError::Closed { address, port, error }),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_used_again_by_a_playground_of_its_size_only() {
        let dir = tempfile::tempdir().unwrap();
        let named = dir.path().join("play");
        let made = prepare(Some(&named), 3).unwrap();
        assert!(home(&made.dir, 2).is_dir());
        assert_eq!(prepare(Some(&named), 3).unwrap(), made);
        let error = prepare(Some(&named), 5).unwrap_err();
        assert!(error.to_string().ends_with("holds a playground of 3 nodes, not 5"), "{error}");
    }

    #[test]
    fn added_nodes_are_found_again_and_are_not_founders() {
        let dir = tempfile::tempdir().unwrap();
        let made = prepare(Some(dir.path()), 2).unwrap();
        add_home(&made.dir, 2).unwrap();
        for nodes in [2, 3] {
            let found = prepare(Some(dir.path()), nodes).unwrap();
            assert_eq!((found.founders, found.nodes), (2, 3));
        }
    }

    #[test]
    fn the_first_address_is_on_loopback_and_leaves_room_for_all_nodes() {
        assert_eq!(first_address("127.1.2.239"), Ok(Ipv4Addr::new(127, 1, 2, 239)));
        for wrong in ["192.0.2.1", "0.0.0.0", "127.0.0.0", "127.0.0.240", "::1", "localhost"] {
            assert!(first_address(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_taken_port_is_named() {
        // An address that no playground and no test cluster uses.
        let address: IpAddr = "127.78.0.1".parse().unwrap();
        check_ports(&[address]).unwrap();
        let _listener = TcpListener::bind((address, INTERNODE_PORT)).unwrap();
        let error = check_ports(&[address]).unwrap_err();
        assert!(error.to_string().starts_with("127.78.0.1:7000 is already in use"), "{error}");
    }
}
