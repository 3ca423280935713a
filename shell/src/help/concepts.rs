//! The HELP topics that explain how the cluster works. Each line of a text is one paragraph.

use super::{Topic, topic};

/// The concepts, each with the commands that show it at work.
pub(crate) const CONCEPTS: &[Topic] = &[
    topic(
        &["HINTS", "HINT", "HANDOFF", "HINTED HANDOFF"],
        "SHOW HINTS;  SHOW REPLICAS table key",
        "A hint records that a replica has missed a write, because it was down or did not respond. \
         A node that has the row stores the hint. When the replica is up again, that node sends it \
         the row and deletes the hint. This is called hinted handoff.\n\
         Replicas store no more hints for a node that has been down for longer than hints.window. \
         Anti-entropy repairs whatever hints do not deliver; see HELP REPAIR.",
    ),
    topic(
        &["QUORUM", "QUORUMS", "SLOPPY QUORUM"],
        "CONSISTENCY [level];  … USING CONSISTENCY level;  SHOW REPLICAS table key",
        "Each row is stored on several nodes, its replicas. The consistency level says how many of \
         them must respond to a statement. QUORUM is a majority: two of three. Two majorities \
         always overlap, so a read at QUORUM sees every write that a quorum of replicas has \
         acknowledged. ONE is faster, but may return stale data.\n\
         With a sloppy quorum, other nodes stand in for replicas that are down. The write succeeds \
         with a warning, and a read may miss it until the stand-ins have handed it off; see HELP \
         HINTS. The table option sloppy_quorum turns this on or off. Stand-ins never count for ALL.",
    ),
    topic(
        &["REPAIR", "ANTI-ENTROPY", "READ REPAIR", "MERKLE"],
        "SHOW REPAIR [table];  SHOW REPLICAS table key",
        "Replicas differ when one has missed a write or lost its disk. Two mechanisms make them \
         equal again, and neither needs an operator.\n\
         Read repair: if the replicas that respond to a read disagree, the coordinator merges \
         their rows and sends the result to the stale ones.\n\
         Anti-entropy: every repair.interval, each pair of replicas compares Merkle trees, which \
         are trees of hashes over their rows. Equal roots mean equal data. Otherwise the replicas \
         find the ranges that differ, and exchange only the rows that differ. The command \
         `starling repair` starts a comparison at once.",
    ),
    topic(
        &["SIBLINGS", "SIBLING", "CONTEXT", "CONTEXTS"],
        "SELECT context(), …;  … USING CONTEXT blob;  CAUSAL [ON|OFF];  SHOW SIBLINGS table key",
        "Two writes of a row are concurrent if neither writer had read the other's value. A \
         siblings table keeps both versions, called siblings, and SELECT returns each as a row. A \
         version vector in the row records which writes it has seen.\n\
         To resolve siblings, read the row and write it again. The read returns a causal context, \
         and a write with that context replaces exactly the versions that were read. The shell \
         stores and sends contexts for you, unless CAUSAL is OFF.\n\
         A table with conflict = 'lww' has no siblings: the latest timestamp wins.",
    ),
];
