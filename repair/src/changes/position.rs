//! How far a consumer has read the log of each store.

use std::collections::{BTreeMap, BTreeSet};

use ring::{RunPosition, StoreId};
use serde::{Deserialize, Serialize};

/// The progress of one consumer in one table. Clients store it, so its encoding must not change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ChangePosition {
    /// The consumer has missed no write because of a log that ended up to this metadata epoch.
    pub epoch: u64,
    /// A store that is absent is read from the beginning of its log.
    pub cursors: BTreeMap<StoreId, Cursor>,
    /// The stores whose cursors began as [`Cursor::Since`]. A wrong clock may have put such a cursor
    /// too late, so their logs count as lost.
    pub guessed: BTreeSet<StoreId>,
    /// The place of each store when its cursor was last read. A store that lacks it was rolled back.
    #[serde(deserialize_with = "super::appended", skip_serializing_if = "BTreeMap::is_empty")]
    pub places: BTreeMap<StoreId, RunPosition>,
}

/// The progress in the log of one store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cursor {
    /// The entries up to `number` are delivered.
    After {
        /// The last number that was read.
        number: u64,
        /// Later entries whose events were delivered from another log, as ascending distances from
        /// `number`.
        delivered: Vec<u64>,
    },
    /// The store has not responded since the position was taken at this wall time, in microseconds.
    Since(u64),
}

impl Cursor {
    /// The cursor before the first entry.
    pub const START: Self = Self::after(0);

    /// The cursor after the entry `number`.
    pub const fn after(number: u64) -> Self {
        Self::After { number, delivered: Vec::new() }
    }

    /// The consumer needs no entry up to this number. For [`Self::Since`], clocks make it inexact.
    pub fn number(&self) -> u64 {
        match self {
            Self::After { number, .. } | Self::Since(number) => *number,
        }
    }

    /// The numbers of the later entries that need no event, in ascending order.
    pub fn delivered(&self) -> impl Iterator<Item = u64> {
        let distances = match self {
            Self::After { delivered, .. } => delivered.as_slice(),
            Self::Since(_) => &[],
        };
        distances.iter().map(|distance| self.number().saturating_add(*distance))
    }
}

impl ChangePosition {
    /// The cursor of a store.
    pub fn cursor(&self, store: StoreId) -> &Cursor {
        self.cursors.get(&store).unwrap_or(const { &Cursor::START })
    }
}
