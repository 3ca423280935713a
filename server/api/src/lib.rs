//! The JSON bodies of the admin port that both the server and the commands use.
//!
//! Programs rely on the names and the order of the fields. A command may contact a node of another
//! release, so responses tolerate unknown fields, and a new field needs `#[serde(default)]`.

mod backup;
mod dropped;
mod erase;
mod hints;
mod members;
mod repair;
mod restore;
mod secure;
mod sessions;
mod status;
mod view;

pub use backup::{
    BackupFailure, BackupRequest, Copied, Export, ExportedPart, FilesRequest, FoundPart,
    FoundParts, NodeName, StoredPart, TakenBackup,
};
pub use dropped::{
    DeleteDroppedRequest, DeletedDropped, DroppedMetadataRequest, DroppedPage, DroppedRowsRequest,
    DroppedStatement, DroppedStatements, DroppedTable,
};
pub use erase::{EraseRequest, EraseStarted, EraseStatus, Erasure, NodeErasure};
pub use hints::{ClusterHints, HintTarget, Hints, HintsResponse};
pub use members::{
    AdoptMetadata, MemberPlan, MemberRequest, MembershipPlan, ReformSeeds, ReplaceSeed, SetSeeds,
    names_member,
};
pub use repair::{PeerRound, RepairStatus, Round, RoundRequest, RoundStarted};
pub use restore::{
    MAY_REAPPEAR, RestoreOutcome, RestoreTarget, RestoreTargets, ReturnedGrant, RolesReport,
};
pub use secure::{MemberSecurity, SecurityOverview};
pub use sessions::{Cancelled, EndedSessions};
pub use status::{MemberStatus, Ring, RingPartition, Status};
pub use view::{MissingNode, View, ViewList, ViewSummary};
