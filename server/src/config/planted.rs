//! Bugs that tests plant, to show that they would find them.
//!
//! A checker that was never seen to fail proves nothing. Each of these makes the very binary that
//! people run break one law, and a search over seeds of the simulation must find it. A node that has
//! one says so, as an error, when it starts; no shipped file names the section. Law: parts get the
//! value by constructor, from `node`, and ask [`Planted::is`] at the one place that the bug is in.

use serde::{Deserialize, Serialize};

/// The section of planted bugs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TestingConfig {
    /// The bug, or none.
    pub planted: Planted,
    /// No bug, but a door: rows can be removed behind the node's back over the admin port.
    pub forgets: bool,
    /// No bug either: no hints are kept, so that others have to mend what replicas miss.
    pub forget_hints: bool,
    /// An accident: the job that purges removed rows ends after its first rest.
    pub lose_job: bool,
}

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Planted {
    /// The node does as it should.
    #[default]
    None,
    /// Answers to writes leave before the fsync: a power cut loses acknowledged writes.
    AcknowledgeBeforeSync,
    /// Of rows that other nodes send, some are acknowledged and not merged.
    AcknowledgeUnmade,
    /// A copy without an entry of its own store counts from the start again: dots that others know
    /// are minted once more.
    ReuseDot,
    /// A store counts on after a crash where its rows stand, although others may have more of them.
    CountOnAfterCrash,
    /// A store whose rows went back in time keeps its id, and counts its epochs from the start.
    ReuseStoreId,
    /// A merge keeps one of two versions that read the same.
    CollapseEqual,
    /// A hint of a dead replica counts as its acknowledgement.
    CountHintAtQuorum,
    /// A read answers although a replica that it found behind does not have the merged row.
    SkipReadRepair,
    /// A hint that was delivered is forgotten, and the row that was held, although a write has come in
    /// between.
    DeleteHintUncompared,
    /// The last traces of a removed row leave the disk although some replica may not have them.
    PurgeEarly,
    /// Marks of written buckets are taken back when they were digested: writes that come meanwhile
    /// are lost sight of.
    ClearMarkEarly,
    /// A seed whose store lost what it had promised still votes on the metadata.
    LetBlankSeedVote,
    /// The cache of rows is not told what is written.
    KeepStaleRow,
    /// A store that was lost answers again as soon as one other replica has given it all that it holds.
    LeaveFenceEarly,
    /// A node to which partitions move has everything as soon as one replica has given it all that it holds.
    CompleteFromOne,
    /// A node to which partitions move says that it has everything, and has fetched nothing.
    MoveAtOnce,
    /// What a node has copied before two lists counted is taken for all.
    TrustEarlyCopy,
    /// A node that once had everything of a partition says so for all of its later moves.
    KeepReports,
    /// A node drops what the old list does not give it, although it is to hold it.
    CleanEagerly,
    /// Answers count whatever lists of replicas their senders know of.
    SkipRecount,
    /// While a partition moves, a write waits for the old list of replicas alone.
    CountOldAcks,
    /// While a partition moves, a read asks the old list of replicas alone.
    AskOldList,
    /// A replica tells which lists it knew when a write came, not when it was on its disk.
    LookOnce,
    /// While a partition moves, what a read shows need not be with the new list.
    RepairOldList,
    /// Where copies become fewer, those who stay ask nobody whether they have everything.
    AskNewcomersOnly,
    /// Where copies become fewer, it is enough that half of those who stay have everything.
    AskHalfOfFewer,
    /// Of purging only replicas are asked, not those who have copied rows ahead.
    PurgeByOwners,
    /// The log of a batch is forgotten before its partitions are written.
    ForgetLogEarly,
    /// Rows of a batch get dots of their own when it is replayed.
    StampReplay,
    /// A tombstone of a range of rows takes the static row of its partition with it.
    RangeTakesStatic,
    /// The context of a row covers its partition's static row, siblings that were not shown too.
    CoverStatic,
    /// A node that is to leave forgets what it keeps for others, whether they have it or not.
    LeaveUndelivered,
    /// Of the rows that an exchange brings, those that do not fill a last piece are not merged.
    SkipLastPiece,
    /// Cells that an exchange brings are stored as if their row were new here.
    OverwriteCells,
    /// A replica that is to be repaired in the place of another one counts without being sent the row.
    SkipSpareRow,
    /// The same for the rows of a range.
    SkipSparePage,
    /// A node that has dropped a partition at once goes on trusting its digests of it.
    KeepDigestsOfDropped,
    /// A read that continues after its first round assumes that the other digest matched.
    IgnoreDigestMismatch,
}

impl Planted {
    /// Every bug that can be planted.
    pub const ALL: [Self; 38] = [
        Self::AcknowledgeBeforeSync,
        Self::AcknowledgeUnmade,
        Self::ReuseDot,
        Self::CountOnAfterCrash,
        Self::ReuseStoreId,
        Self::CollapseEqual,
        Self::CountHintAtQuorum,
        Self::SkipReadRepair,
        Self::DeleteHintUncompared,
        Self::PurgeEarly,
        Self::ClearMarkEarly,
        Self::LetBlankSeedVote,
        Self::KeepStaleRow,
        Self::LeaveFenceEarly,
        Self::CompleteFromOne,
        Self::MoveAtOnce,
        Self::TrustEarlyCopy,
        Self::KeepReports,
        Self::CleanEagerly,
        Self::SkipRecount,
        Self::CountOldAcks,
        Self::AskOldList,
        Self::LookOnce,
        Self::RepairOldList,
        Self::AskNewcomersOnly,
        Self::AskHalfOfFewer,
        Self::PurgeByOwners,
        Self::ForgetLogEarly,
        Self::StampReplay,
        Self::RangeTakesStatic,
        Self::CoverStatic,
        Self::LeaveUndelivered,
        Self::SkipLastPiece,
        Self::OverwriteCells,
        Self::SkipSpareRow,
        Self::SkipSparePage,
        Self::KeepDigestsOfDropped,
        Self::IgnoreDigestMismatch,
    ];

    /// Whether this is the bug that is planted.
    pub fn is(self, bug: Self) -> bool {
        self == bug
    }

    /// How it is written in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::AcknowledgeBeforeSync => "acknowledge_before_sync",
            Self::AcknowledgeUnmade => "acknowledge_unmade",
            Self::ReuseDot => "reuse_dot",
            Self::CountOnAfterCrash => "count_on_after_crash",
            Self::ReuseStoreId => "reuse_store_id",
            Self::CollapseEqual => "collapse_equal",
            Self::CountHintAtQuorum => "count_hint_at_quorum",
            Self::SkipReadRepair => "skip_read_repair",
            Self::DeleteHintUncompared => "delete_hint_uncompared",
            Self::PurgeEarly => "purge_early",
            Self::ClearMarkEarly => "clear_mark_early",
            Self::LetBlankSeedVote => "let_blank_seed_vote",
            Self::KeepStaleRow => "keep_stale_row",
            Self::LeaveFenceEarly => "leave_fence_early",
            Self::CompleteFromOne => "complete_from_one",
            Self::MoveAtOnce => "move_at_once",
            Self::TrustEarlyCopy => "trust_early_copy",
            Self::KeepReports => "keep_reports",
            Self::CleanEagerly => "clean_eagerly",
            Self::SkipRecount => "skip_recount",
            Self::CountOldAcks => "count_old_acks",
            Self::AskOldList => "ask_old_list",
            Self::LookOnce => "look_once",
            Self::RepairOldList => "repair_old_list",
            Self::AskNewcomersOnly => "ask_newcomers_only",
            Self::AskHalfOfFewer => "ask_half_of_fewer",
            Self::PurgeByOwners => "purge_by_owners",
            Self::ForgetLogEarly => "forget_log_early",
            Self::StampReplay => "stamp_replay",
            Self::RangeTakesStatic => "range_takes_static",
            Self::CoverStatic => "cover_static",
            Self::LeaveUndelivered => "leave_undelivered",
            Self::SkipLastPiece => "skip_last_piece",
            Self::OverwriteCells => "overwrite_cells",
            Self::SkipSpareRow => "skip_spare_row",
            Self::SkipSparePage => "skip_spare_page",
            Self::KeepDigestsOfDropped => "keep_digests_of_dropped",
            Self::IgnoreDigestMismatch => "ignore_digest_mismatch",
        }
    }

    /// Logs as an error that there is one.
    pub fn warn_if_planted(self) {
        if self != Self::None {
            tracing::error!(
                bug = self.name(),
                "testing.planted: this node has a deliberate bug and may lose writes"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_are_named_as_the_configuration_reads_them() {
        for planted in Planted::ALL.into_iter().chain([Planted::None]) {
            let section = format!("planted = \"{}\"", planted.name());
            let expected = TestingConfig { planted, ..TestingConfig::default() };
            assert_eq!(toml::from_str(&section), Ok(expected));
        }
        assert_eq!(TestingConfig::default().planted, Planted::None);
    }
}
