//! Who holds a lock.
//!
//! An owner id can name its process. It is then a UUID of version 8 (RFC 9562), so the table needs
//! no further column:
//!
//! ```text
//! bytes 0-3 IPv4 address, or zeros | 4-5 mark | 6-12 version and 50 random bits | 13-15 process id
//! ```

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use uuid::{Builder, Uuid};

/// Tells these ids from other UUIDs of version 8.
const MARK: [u8; 2] = *b"SL";

/// The client that holds a lock; see [`Locks::holder`](super::Locks::holder).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The value of the column `owner`, which is new for each acquisition.
    pub owner: Uuid,
    /// The holder's process id, if it has used [`Locks::signed`](super::Locks::signed).
    pub process: Option<u32>,
    /// The address that such a holder has given, if that is an IPv4 address.
    pub address: Option<Ipv4Addr>,
}

impl Holder {
    pub(super) fn of(owner: Uuid) -> Self {
        let bytes = owner.as_bytes();
        let is_signed = owner.get_version_num() == 8 && bytes[4..6] == MARK;
        let process = is_signed.then(|| u32::from_be_bytes([0, bytes[13], bytes[14], bytes[15]]));
        let address = Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3]);
        let address = (is_signed && !address.is_unspecified()).then_some(address);
        Self { owner, process, address }
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.process, self.address) {
            (Some(process), Some(address)) => write!(f, "process {process} on {address}")?,
            (Some(process), None) => write!(f, "process {process}")?,
            (None, _) => f.write_str("an unnamed client")?,
        }
        write!(f, " (owner {})", self.owner)
    }
}

/// Returns a new owner id that names this process.
pub(super) fn signed_owner(address: IpAddr) -> Uuid {
    let mut bytes = Uuid::new_v4().into_bytes();
    let address = if let IpAddr::V4(v4) = address.to_canonical() { v4.octets() } else { [0; 4] };
    bytes[..4].copy_from_slice(&address);
    bytes[4..6].copy_from_slice(&MARK);
    bytes[13..].copy_from_slice(&std::process::id().to_be_bytes()[1..]);
    Builder::from_custom_bytes(bytes).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_signed_owner_names_its_process() {
        let named = |owner| {
            let Holder { process, address, .. } = Holder::of(owner);
            (process, address)
        };
        let own = Some(std::process::id());
        let address = Ipv4Addr::new(10, 0, 0, 7);
        assert_eq!(named(signed_owner(address.into())), (own, Some(address)));
        assert_eq!(named(signed_owner("fd00::1".parse().unwrap())), (own, None));
        assert_eq!(named(Uuid::new_v4()), (None, None));
        assert_ne!(signed_owner(address.into()), signed_owner(address.into()));
    }
}
