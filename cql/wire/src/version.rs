//! The versions of the protocol that are spoken here.
//!
//! A client says with its first frame which one it speaks, and stays with it for as long as the
//! connection lives. Callers: all modules that read or write what the versions do differently. Pure.

/// One version of the protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Version {
    /// Frames follow one another on the connection.
    #[default]
    V4 = 4,
    /// Frames come in segments with checksums; a request may name its keyspace and its time, and
    /// the columns of a result have an id.
    V5 = 5,
}

impl Version {
    /// The versions as `SUPPORTED` names them, the lowest first.
    pub(crate) const NAMES: [&str; 2] = ["4/v4", "5/v5"];

    /// The version of this number, if it is spoken here.
    pub(crate) fn of(number: u8) -> Option<Self> {
        match number {
            4 => Some(Self::V4),
            5 => Some(Self::V5),
            _ => None,
        }
    }

    /// What stands for it in a header.
    pub fn number(self) -> u8 {
        self as u8
    }
}

#[cfg(test)]
mod tests;
