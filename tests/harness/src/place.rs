//! Locations for tests: the binary under test, scratch directories and loopback addresses.
//!
//! Each test takes its own /24 of loopback. Clusters of different tests therefore never meet,
//! although all nodes use the standard ports. Drivers need the same port on all nodes of a cluster.

use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::TempDir;

/// The CQL port.
pub const CQL_PORT: u16 = 9042;
/// The internode port.
pub const INTERNODE_PORT: u16 = 7000;
/// The admin port.
pub const ADMIN_PORT: u16 = 7080;

/// The second octet of all test networks. The playground uses 127.0.0.x.
const NETWORKS: u8 = 77;
/// The third octet always has three digits, so a node's output has the same width on every network.
const NUMBERS: RangeInclusive<u8> = 100..=250;

/// The directory of the running profile, `target/debug` or `target/release`.
fn profile_dir() -> Result<PathBuf> {
    let test = std::env::current_exe()?;
    let deps = test.parent().context("the test binary has no parent directory")?;
    ensure!(deps.ends_with("deps"), "{} is not where cargo puts tests", test.display());
    Ok(deps.parent().context("deps has no parent directory")?.to_owned())
}

/// The root of the checkout.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("the crate is inside the checkout")
}

/// The binary under test: `TESTED_PROGRAM`, or else the one that was built with the tests.
pub fn binary() -> Result<PathBuf> {
    let path = std::env::var_os("TESTED_PROGRAM").map_or(built()?, PathBuf::from);
    ensure!(path.is_file(), "{} is missing; `make test` builds it", path.display());
    Ok(path)
}

/// The binary that was built with the tests. It has fault injection.
pub(crate) fn built() -> Result<PathBuf> {
    Ok(profile_dir()?.join("starling"))
}

/// The options that give a node the same store sizes on every machine. Later options override them.
pub const STORE_SIZES: &str = "--set store.cache_bytes=256MiB --set store.memtable_bytes=64MiB \
                               --set store.background_jobs=2 --set store.commit_lanes=2";

/// The environment that gives a node timeouts which a busy machine or a stalled disk does not
/// reach. Options override it. The clients of the tests wait for at least 30 s.
pub const LONG_TIMEOUTS: [(&str, &str); 3] = [
    ("STARLING_TIMEOUTS__READ", "20s"),
    ("STARLING_TIMEOUTS__WRITE", "20s"),
    ("STARLING_TIMEOUTS__METADATA", "20s"),
];

/// The directory under target/ that all tests share.
pub fn shared() -> Result<PathBuf> {
    let profile = profile_dir()?;
    let target = profile.parent().context("the profile directory has no parent")?;
    let shared = target.join("starling-tests");
    fs::create_dir_all(&shared)?;
    Ok(shared)
}

/// A new directory that is removed when the handle is dropped.
pub fn scratch(name: &str) -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix(&format!("{name}-")).tempdir_in(shared()?)?)
}

/// Like [`scratch`], and also returns a path in that directory which does not exist yet.
pub fn scratch_path(name: &str) -> Result<(TempDir, String)> {
    let directory = scratch(name)?;
    let path = directory.path().join(name);
    let path = path.to_str().context("the path is not UTF-8")?.to_owned();
    Ok((directory, path))
}

/// Waits for and takes the lock of this name, which all test processes share.
pub fn lock(name: &str) -> Result<File> {
    let file = File::create(shared()?.join(format!("{name}.lock")))?;
    file.lock()?;
    Ok(file)
}

/// A /24 of loopback that no other test uses while this value lives.
#[derive(Debug)]
pub struct Network {
    number: u8,
    _lock: File,
}

impl Network {
    /// Takes a free network. Each process starts its search at a different number.
    pub fn take() -> Result<Self> {
        let start = std::process::id() as usize % NUMBERS.len();
        for number in NUMBERS.cycle().skip(start).take(NUMBERS.len()) {
            let path = shared()?.join(format!("network-{number}.lock"));
            let lock = File::create(path)?;
            if lock.try_lock().is_ok() && is_free(number) {
                return Ok(Self { number, _lock: lock });
            }
        }
        bail!("all {} networks of loopback are taken", NUMBERS.len())
    }

    /// The address of the node with this index, counted from 0.
    pub fn address(&self, node: usize) -> IpAddr {
        address(self.number, node)
    }
}

fn address(network: u8, node: usize) -> IpAddr {
    let host = u8::try_from(node + 1).expect("a test cluster is smaller than a /24");
    IpAddr::V4(Ipv4Addr::new(127, NETWORKS, network, host))
}

/// Whether no other program listens on the network's first address.
fn is_free(network: u8) -> bool {
    TcpListener::bind((address(network, 0), CQL_PORT)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_tests_get_two_networks() {
        let (a, b) = (Network::take().unwrap(), Network::take().unwrap());
        assert_ne!(a.address(0), b.address(0));
    }

    #[test]
    fn no_network_is_the_playground() {
        let network = Network::take().unwrap();
        assert!(network.address(0).to_string().starts_with("127.77."));
    }

    #[test]
    fn addresses_of_a_node_are_as_long_on_every_network() {
        assert!(NUMBERS.len() > 100);
        for number in NUMBERS {
            assert_eq!(address(number, 0).to_string().len(), address(100, 0).to_string().len());
        }
    }
}
