//! The faults of one directed link.

use std::time::Duration;

/// The faults applied to data from one node to another. The default is a healthy link.
#[must_use]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Condition {
    passage: Passage,
    pub(super) delay: Duration,
    pub(super) jitter: Duration,
    pub(super) bytes_per_s: Option<u32>,
    pub(super) flip_one_in: Option<u32>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Passage {
    #[default]
    Open,
    Stalled,
    Cut,
    Mute,
    HalfOpen,
}

/// Which half of a connection a byte belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// From the side that opened the connection.
    Request,
    /// From the side that accepted it.
    Answer,
}

impl Condition {
    /// Drops all data.
    pub fn cut() -> Self {
        Self { passage: Passage::Cut, ..Self::default() }
    }

    /// Blocks all data without loss, until the link heals.
    pub fn stalled() -> Self {
        Self { passage: Passage::Stalled, ..Self::default() }
    }

    /// Delivers requests and drops responses.
    pub fn mute() -> Self {
        Self { passage: Passage::Mute, ..Self::default() }
    }

    /// Accepts connections and drops requests.
    pub fn half_open() -> Self {
        Self { passage: Passage::HalfOpen, ..Self::default() }
    }

    /// Delays every byte by `delay`.
    pub fn slow(delay: Duration) -> Self {
        Self { delay, ..Self::default() }
    }

    /// Limits the bandwidth to `bytes_per_s`.
    pub fn narrow(bytes_per_s: u32) -> Self {
        Self { bytes_per_s: Some(bytes_per_s), ..Self::default() }
    }

    /// A bit is flipped in about one of this many bytes.
    pub fn corrupting(one_in: u32) -> Self {
        Self { flip_one_in: Some(one_in), ..Self::default() }
    }

    /// Adds a random delay of up to `jitter`.
    pub fn with_jitter(self, jitter: Duration) -> Self {
        Self { jitter, ..self }
    }

    /// Whether bytes of this half are lost.
    pub(super) fn loses(&self, role: Role) -> bool {
        match self.passage {
            Passage::Open | Passage::Stalled => false,
            Passage::Cut => true,
            Passage::Mute => role == Role::Answer,
            Passage::HalfOpen => role == Role::Request,
        }
    }

    /// Whether data is blocked until the link heals.
    pub(super) fn is_stalled(&self) -> bool {
        self.passage == Passage::Stalled
    }

    /// Whether data of this half is currently blocked or dropped.
    pub(super) fn keeps(&self, role: Role) -> bool {
        self.is_stalled() || self.loses(role)
    }
}
