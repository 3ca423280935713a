//! Records that the cluster has refused this directory as a copy, so that a restart changes nothing.
//!
//! ```text
//! local: "copy/1" -> the cluster id and the reason    (postcard)
//! ```

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};

const KEY: &str = "copy/1";

/// Why a directory must stay out of a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CopyMark {
    /// The cluster that has refused it. A clone has another id, so the mark does not apply to it.
    pub cluster_id: Uuid,
    /// The message for the operator.
    pub reason: String,
}

/// Stores the mark, or removes it.
#[derive(Debug)]
pub struct SetCopyMark(pub Option<CopyMark>);

impl CopyMark {
    /// Reads the mark, if there is one.
    pub fn load(engine: &dyn Engine) -> Result<Option<Self>, EngineError> {
        super::read(engine, KEY)
    }
}

impl Mutation for SetCopyMark {
    type Answer = ();

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        match self.0 {
            Some(mark) => txn.put(Family::Local, KEY, super::encode(&mark)),
            None => txn.delete(Family::Local, KEY),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_stable() {
        let mark = CopyMark { cluster_id: Uuid::nil(), reason: "x".to_owned() };
        assert_eq!(super::super::encode(&mark), [&[16][..], &[0; 16], b"\x01x"].concat());
    }
}
