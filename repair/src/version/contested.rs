//! Keeps clients that pipeline writes of one cell from cancelling each other.
//!
//! ```text
//! one replica      stamps A2, and then B1, which replaces it
//! another replica  stamps B2, and then A1, which replaces it
//! their merge      drops A1 for A2's record and B1 for B2's, and nothing is left
//! ```
//!
//! A cell is *contested* if another client has recently written its place. A write replaces such a
//! cell only if a quorum had it before the write's last quorum read began. Of A1 and B1, the one that
//! reads later therefore finds its own client's second write, and replaces nothing. The same argument
//! breaks a cycle of any number of clients.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{StampError, Version, VersionVector};

/// A write keeps this many contested cells in one place. All of them would have to be overtaken for
/// an older one to matter.
const KEPT_MAX: usize = 8;

/// The contested cells that a write may replace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Replaceable {
    /// The write expects no contested cell. One makes it fail with [`StampError::Contested`].
    #[default]
    Unknown,
    /// Those that the vector covers. The others are concurrent with the write.
    Covered(VersionVector),
    /// All of them.
    All,
}

impl Replaceable {
    /// Removes the contested cells that must stay from `replaced`, and returns them.
    pub(super) fn take_kept<'a>(
        &self,
        replaced: &mut Vec<&'a Version>,
        is_contested: impl Fn(&Version) -> bool,
    ) -> Result<Vec<&'a Version>, StampError> {
        let vector = match self {
            Self::Covered(vector) => vector,
            Self::Unknown if replaced.iter().any(|version| is_contested(version)) => {
                return Err(StampError::Contested);
            }
            Self::Unknown | Self::All => return Ok(Vec::new()),
        };
        let mut kept: Vec<_> = replaced
            .extract_if(.., |version| !vector.covers(version.dot) && is_contested(version))
            .collect();
        kept.sort_unstable_by_key(|version| Reverse((version.write_time, version.dot)));
        let mut counts = BTreeMap::<_, usize>::new();
        replaced.extend(kept.extract_if(.., |&mut version| {
            let count = counts.entry(version.cell().and_then(|cell| cell.place())).or_default();
            *count += 1;
            *count > KEPT_MAX
        }));
        Ok(kept)
    }
}

#[cfg(test)]
mod tests;
