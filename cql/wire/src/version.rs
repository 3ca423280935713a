//! The supported versions of the native protocol.
//!
//! A client chooses the version during the handshake and keeps it for the life of the connection.

/// One version of the protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Version {
    /// Frames follow one another on the connection.
    #[default]
    V4 = 4,
    /// Frames are wrapped in checksummed segments. A request can override the keyspace and the
    /// current time, and result metadata has an id.
    V5 = 5,
}

impl Version {
    /// The versions as `SUPPORTED` names them, the lowest first.
    pub(crate) const NAMES: [&str; 2] = ["4/v4", "5/v5"];

    /// Returns the version with this number, if it is supported.
    pub(crate) fn of(number: u8) -> Option<Self> {
        match number {
            4 => Some(Self::V4),
            5 => Some(Self::V5),
            _ => None,
        }
    }

    /// The version number in a frame header.
    pub fn number(self) -> u8 {
        self as u8
    }
}

#[cfg(test)]
mod tests;
