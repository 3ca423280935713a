//! Fault injection: deliberate bugs that prove that the checkers work.
//!
//! Each planted bug breaks one invariant, and the simulation must find a seed that exposes it. A
//! bug is a `plant!` statement beside the correct code, and nothing else can test for a fault.
//! Without the Cargo feature `faults` no such statement runs, so the compiler removes the bugs, and
//! the `[testing]` section of the configuration does not exist. Builds with `--workspace` have the
//! feature, because the simulation needs it. Packages and images do not.

use serde::Deserialize;

/// Whether faults can be injected in this build.
const IS_ENABLED: bool = cfg!(any(test, feature = "faults"));

/// Runs `$bug` on a node that has the fault, or `any_of` an array of faults. The code is correct
/// without this statement, so a reader can skip it.
macro_rules! plant {
    ($faults:expr, any_of($list:expr), $bug:expr) => {{
        #[allow(deprecated, reason = "this is the only permitted call")]
        let is_planted = $faults.has_any(&$list);
        if is_planted {
            $bug;
        }
    }};
    ($faults:expr, $fault:ident, $bug:expr) => {
        $crate::faults::plant!($faults, any_of([$crate::faults::Fault::$fault]), $bug)
    };
}
pub(crate) use plant;

/// Defines [`Fault`] with the name of each planted bug.
macro_rules! planted_bugs {
    ($($(#[$doc:meta])* $bug:ident = $name:literal,)*) => {
        /// A deliberate misbehaviour of a node.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
        pub enum Fault {
            $($(#[$doc])* #[serde(rename = $name)] $bug,)*
            /// `/api/testing/forget` removes rows from the disk without the node noticing.
            #[serde(skip)]
            ForgetRows,
            /// No hints are stored, so read repair and anti-entropy must repair missed writes.
            #[serde(skip)]
            ForgetHints,
            /// Batches use RocksDB's `memtable_insert_hint_per_batch`, with which a put can become
            /// a range deletion. The simulation has no RocksDB, so other tests must find this bug.
            #[serde(skip)]
            InsertHint,
            /// The column codec packs blocks wrongly, which must cost only disk space.
            #[serde(skip)]
            WrongPacker,
            /// The column codec misreads packed blocks, which must fail reads and lose no row.
            #[serde(skip)]
            WrongUnpacker,
            /// The purge job ends after its first pause.
            #[serde(skip)]
            LoseJob,
        }

        impl Fault {
            /// The planted bugs, with their names in `testing.planted`.
            pub const BUGS: &[(Self, &str)] = &[$((Self::$bug, $name),)*];
        }
    };
}

planted_bugs! {
    /// Writes are acknowledged before their fsync, so a power cut loses them.
    AcknowledgeBeforeSync = "acknowledge_before_sync",
    /// One in a thousand replicated writes is acknowledged but not merged.
    AcknowledgeUnmade = "acknowledge_unmade",
    /// A row without an entry for its own store restarts its counter, so dots are reused.
    ReuseDot = "reuse_dot",
    /// After a crash, a store keeps its writer id although peers may have later dots.
    KeepWriterAfterCrash = "keep_writer_after_crash",
    /// A start keeps the writer id in its stop record without asking the notary.
    KeepWriterUnasked = "keep_writer_unasked",
    /// A store takes every place for its own whose sequence number it has reached in any run.
    NumberWithoutRun = "number_without_run",
    /// A store takes every place of a listed run for its own, however early its copy was made.
    RunWithoutNumber = "run_without_number",
    /// A store ignores the places that peers present once one peer has confirmed it.
    CheckOnlyAtStart = "check_only_at_start",
    /// A copy that has a new store id is never refused for its age, so purged rows return.
    RenewalSkipsAge = "renewal_skips_age",
    /// A copy drops its old rows although the other replicas have gone back too.
    DropLastCopies = "drop_last_copies",
    /// A merge keeps only one of two siblings with equal content.
    CollapseEqual = "collapse_equal",
    /// A hint for a replica that is down counts as that replica's acknowledgement.
    CountHintAtQuorum = "count_hint_at_quorum",
    /// A read answers without repairing the stale replicas that it found.
    SkipReadRepair = "skip_read_repair",
    /// A delivered hint and its row are deleted even if a write arrived meanwhile.
    DeleteHintUncompared = "delete_hint_uncompared",
    /// A target counts as having no hints, although some were stored during their delivery.
    OverlookLateHints = "overlook_late_hints",
    /// A row that exceeds the memory limit of its read counts as absent.
    LargeMeansAbsent = "large_means_absent",
    /// A merge loses the versions that it has left encoded.
    DropSkipped = "drop_skipped",
    /// A merge stores the incoming bytes although the local row has concurrent writes.
    StoreIncomingBytes = "store_incoming_bytes",
    /// A write does not update the cached pages of its CQL partition.
    KeepStalePage = "keep_stale_page",
    /// A write's commit lane does not depend on its token.
    LaneByArrival = "lane_by_arrival",
    /// An exclusive group does not wait for the groups that other commit lanes are running.
    ExclusiveBesideLanes = "exclusive_beside_lanes",
    /// The coordinator uses one replica's filtered page although the other replicas differ.
    TrustOneReplica = "trust_one_replica",
    /// A tombstone is purged although some replica may not have it.
    PurgeEarly = "purge_early",
    /// Dead rows are purged after their wait, without any confirmation.
    PurgeByTime = "purge_by_time",
    /// The span of a stretch is deleted although it has changed since its second confirmation.
    PurgeUnhashed = "purge_unhashed",
    /// Replicas purge the rows that are dead by one node's clock.
    PurgeByOneClock = "purge_by_one_clock",
    /// Timestamps stop following the wall clock at the bound that is on disk.
    FreezeTimestamps = "freeze_timestamps",
    /// Timestamps stay ahead after the wall clock has been corrected.
    StayAhead = "stay_ahead",
    /// Requests with equal timestamps get the same operation id, so their cells mix.
    RepeatOperationId = "repeat_operation_id",
    /// Timestamps follow a wall clock that falls behind those of the other members.
    ReturnWithoutMajority = "return_without_majority",
    /// A replica judges old rows by `gc.age`, although their table has a shorter wait.
    RowsIgnoreWait = "rows_ignore_wait",
    /// A rolled-back store is judged by `gc.age`, although a table has a shorter wait.
    CopyIgnoresWait = "copy_ignores_wait",
    /// A seed whose store has lost its promises still votes on the metadata.
    LetBlankSeedVote = "let_blank_seed_vote",
    /// Members accept the gossip, votes and proposals of a copy that runs beside its original.
    AdmitTwin = "admit_twin",
    /// A node adopts every metadata value with a higher version.
    AdoptAnyMetadata = "adopt_any_metadata",
    /// A returning node's `Join` applies although its member entry has changed or is gone.
    JoinUnconditionally = "join_unconditionally",
    /// Writes do not update the row cache.
    KeepStaleRow = "keep_stale_row",
    /// A rebuilt store serves reads after streaming from only one replica.
    LeaveFenceEarly = "leave_fence_early",
    /// A new node recovers its rows like one that has lost them, so it waits for a lost replica.
    FenceNewNode = "fence_new_node",
    /// A joining replica reports completion after streaming from only one replica.
    CompleteFromOne = "complete_from_one",
    /// A joining replica reports completion without streaming anything.
    MoveAtOnce = "move_at_once",
    /// Rows streamed before both replica sets counted are treated as complete.
    TrustEarlyCopy = "trust_early_copy",
    /// A node that once had a whole ring partition reports it complete in later moves.
    KeepReports = "keep_reports",
    /// Cleanup drops ring partitions that the node is about to own.
    CleanEagerly = "clean_eagerly",
    /// Responses count even if their senders know a newer replica set.
    SkipRecount = "skip_recount",
    /// During a move, a write waits only for the old replica set.
    CountOldAcks = "count_old_acks",
    /// During a move, a read asks only the old replica set.
    AskOldList = "ask_old_list",
    /// A replica reports the metadata epoch of a write's arrival, not of its fsync.
    LookOnce = "look_once",
    /// During a move, read repair ignores the new replica set.
    RepairOldList = "repair_old_list",
    /// When the replication factor drops, the remaining replicas stream nothing.
    AskNewcomersOnly = "ask_newcomers_only",
    /// When the replication factor drops, half of the remaining replicas suffice.
    AskHalfOfFewer = "ask_half_of_fewer",
    /// After an accepted loss, one of the two remaining replicas suffices.
    AskOneAfterLoss = "ask_one_after_loss",
    /// A purge asks only the replicas, not the nodes that have streamed ahead.
    PurgeByOwners = "purge_by_owners",
    /// Null cells are purged from a live row although some replica may not have them.
    PurgeCellsEarly = "purge_cells_early",
    /// An expired value is dropped without leaving a null cell.
    ForgetExpired = "forget_expired",
    /// A batch log entry is deleted before its partitions are written.
    ForgetLogEarly = "forget_log_early",
    /// Replaying a logged batch gives its rows new dots.
    StampReplay = "stamp_replay",
    /// A logged batch is written as soon as one node has its log.
    LogOnOneNode = "log_on_one_node",
    /// A client is told that nothing was written, although a node may have logged the batch.
    DenyLoggedBatch = "deny_logged_batch",
    /// A logged batch continues a forgotten actor without reading all replicas.
    ReuseBatchActor = "reuse_batch_actor",
    /// A range tombstone also deletes the static row of its CQL partition.
    RangeTakesStatic = "range_takes_static",
    /// Reads keep seeking past a span of deleted rows after a newer row was written into it.
    KeepShadowedSpan = "keep_shadowed_span",
    /// A read skips dead rows without comparing them, so it does not repair a missing delete.
    SkipWithoutHash = "skip_without_hash",
    /// A row's context also covers static-row siblings that the client never saw.
    CoverStatic = "cover_static",
    /// A leaving node drops its hints whether or not they were delivered.
    LeaveUndelivered = "leave_undelivered",
    /// Anti-entropy does not merge the rows of a last, partial chunk.
    SkipLastPiece = "skip_last_piece",
    /// Anti-entropy overwrites stored cells instead of merging with them.
    OverwriteCells = "overwrite_cells",
    /// A substitute target of a read repair counts without being sent the row.
    SkipSpareRow = "skip_spare_row",
    /// A substitute target of a range repair counts without being sent the rows.
    SkipSparePage = "skip_spare_page",
    /// The journal's hashes leave out the value, so an earlier write of a row verifies a later one.
    JournalKeysOnly = "journal_keys_only",
    /// Cells that are merged without a read, whether written or hinted, are not in the journal.
    OperandsUnjournaled = "operands_unjournaled",
    /// A journal record follows its rows in a batch of its own, which a crash may lose.
    RecordAfterRows = "record_after_rows",
    /// A round takes the number of a batch that is still being committed for a hole.
    ReadPastOpenBatch = "read_past_open_batch",
    /// A start with an empty journal reuses numbers that the stored trust calls verified.
    NumbersRestart = "numbers_restart",
    /// Anti-entropy trusts a peer without recording how far the peer's store has got.
    TrustWithoutPlace = "trust_without_place",
    /// A full journal drops unverified changes and keeps its trust.
    TrimKeepsTrust = "trim_keeps_trust",
    /// A replica reports that a joining node has its rows, but withholds them from its source.
    SourceUnverified = "source_unverified",
    /// A move takes a span with one row for an empty one.
    SkipSparseSpan = "skip_sparse_span",
    /// A sorted file lacks the first row that was sent for it.
    IngestShortFile = "ingest_short_file",
    /// Range tombstones are purged although rows that they cover are still stored.
    PurgeCoveringRanges = "purge_covering_ranges",
    /// A read that continues after its first round assumes that the digest matched.
    IgnoreDigestMismatch = "ignore_digest_mismatch",
    /// A forwarded INSERT stores null for its unset values.
    EraseUnset = "erase_unset",
    /// Nodes keep using plain text with each other after the cluster was secured.
    FallBackToPlain = "fall_back_to_plain",
    /// A connection keeps the rights that its role had at its first request.
    KeepRights = "keep_rights",
    /// The register does not check the rights of a client again.
    TrustCoordinator = "trust_coordinator",
    /// The staleness measurement leaves out acknowledgements that arrive after the answer.
    IgnoreLateAcks = "ignore_late_acks",
    /// The staleness measurement leaves out replicas that do not respond.
    IgnoreSilentReplicas = "ignore_silent_replicas",
    /// A write to a merge table does not read the row first.
    SkipReadFirst = "skip_read_first",
    /// The read before a write omits a row if the coordinator knows all its actors.
    CompareActorsOnly = "compare_actors_only",
    /// The seek that finds all rows of a batch to be new leaves out the last one.
    SpanWithoutLast = "span_without_last",
    /// The writes of one client to a merge table take effect in their order of arrival.
    OrderByArrival = "order_by_arrival",
    /// A range delete in a merge table misses the earlier writes of its client that are in flight.
    DeleteUnannounced = "delete_unannounced",
    /// A range delete is announced before its read, which may then fail.
    AnnounceFirst = "announce_first",
    /// A range delete takes a slow announcement for a confirmed one.
    ShortWait = "short_wait",
    /// A write replaces contested cells that no quorum is known to have.
    ReplaceUnconfirmed = "replace_unconfirmed",
    /// All clients at one address are taken to have one clock.
    OneClockPerAddress = "one_clock_per_address",
    /// The static row and the slices of a CQL partition are read in separate rounds.
    ReadInParts = "read_in_parts",
    /// A read of several CQL partitions ignores the digests of all but the first.
    CompareFirstKey = "compare_first_key",
    /// A write also replaces the siblings that the partial read of its context did not return.
    WholeVector = "whole_vector",
    /// A DELETE in a siblings table reads only as many replicas as its level requires.
    DeleteAsksOne = "delete_asks_one",
    /// A write to a merge table is stamped although its row has moved away since its read.
    StampAfterCleanup = "stamp_after_cleanup",
    /// A write that has timed out in the commit queue is still stamped.
    StampAfterDeadline = "stamp_after_deadline",
    /// A node executes the requests that have waited during its pause.
    IgnorePause = "ignore_pause",
    /// An UPDATE without a context builds on the local row, whatever other replicas have.
    UpdateStaleBase = "update_stale_base",
    /// An UPDATE without a context adds its sibling, and is refused only afterwards.
    RefuseAfterWrite = "refuse_after_write",
    /// An UPDATE without a context is refused for a local row that other replicas have deleted.
    RefuseDeletedRow = "refuse_deleted_row",
    /// Stand-ins count for a DELETE without a context, although they lack the row.
    DeleteCountsStandIns = "delete_counts_stand_ins",
    /// A node that reaches no peer after a clean stop keeps its writer id.
    KeepWriterAlone = "keep_writer_alone",
    /// A seed that has lost its metadata forms a second cluster.
    FormAgain = "form_again",
    /// A write to a merge table takes only the version vector of the row that it has read.
    VectorWithoutCells = "vector_without_cells",
    /// All cells of a statement get the same dot.
    OneDotPerStatement = "one_dot_per_statement",
    /// A DELETE removes the shards of a counter without leaving resets.
    DeleteDropsShards = "delete_drops_shards",
    /// A table with counters sends rows during their fsync, so an increment can outlive its
    /// receipt.
    SendBeforeFsync = "send_before_fsync",
    /// A forwarded write whose response is lost goes to the next replica.
    StampAgain = "stamp_again",
    /// A node does not notice that its commits are stalled.
    IgnoreStall = "ignore_stall",
    /// A forwarded write fails if its first target has a full disk.
    StopAtFullDisk = "stop_at_full_disk",
    /// A crash loses the receipts of increments.
    ReceiptInMemory = "receipt_in_memory",
    /// Expiry drops every cell that is not live, including nulls, resets and expired winners.
    DropExpiredWinner = "drop_expired_winner",
    /// A row that is not cached is taken to be absent.
    MissMeansAbsent = "miss_means_absent",
    /// A new Paxos term does not recover the proposals in flight.
    ForgetProposals = "forget_proposals",
    /// An established term does not cancel older proposals.
    KeepOldProposals = "keep_old_proposals",
    /// The proposer evaluates conditions on its own copy, without reading a quorum.
    EvaluateOwnCopy = "evaluate_own_copy",
    /// The proposer merges its proposal into its row before it is chosen.
    ProposalInRow = "proposal_in_row",
    /// Promises and accepted proposals are reported before their fsync.
    AcceptBeforeFsync = "accept_before_fsync",
    /// A statement is answered when its proposal is chosen, before a quorum has the rows.
    AnswerBeforeCommit = "answer_before_commit",
    /// A statement whose proposal is in doubt is evaluated again.
    EvaluateAgain = "evaluate_again",
    /// A store that has lost its data votes without a term among the other replicas.
    AcceptWhileFenced = "accept_while_fenced",
    /// A move completes without a term under both replica lists.
    CompleteWithoutTerm = "complete_without_term",
    /// A conditional write is stamped with the clock, even if it has read later cells.
    StampByClock = "stamp_by_clock",
    /// An acceptor does not add a proposal to the state that it keeps in memory.
    KeepStaleVotes = "keep_stale_votes",
    /// An acceptor treats a damaged Paxos record as empty.
    ForgetDamagedVotes = "forget_damaged_votes",
    /// The conditional writes of all tables and table epochs share one actor.
    ShareSerialActor = "share_serial_actor",
    /// A leader lists its transaction as running only after it has all locks.
    LockBeforeRecord = "lock_before_record",
    /// A transaction does not lock the partitions that it only tests.
    NoLockForCondition = "no_lock_for_condition",
    /// A conditional statement does not wait for a lock.
    WriteIgnoresLock = "write_ignores_lock",
    /// A SERIAL read does not wait for a lock.
    ReadIgnoresLock = "read_ignores_lock",
    /// An old lock ends without a question to its decision group.
    LockExpires = "lock_expires",
    /// A running transaction is reported as ended, and its leader still commits it.
    CommitUnchecked = "commit_unchecked",
    /// An unlock also ends the lock of another transaction.
    UnlockUnchecked = "unlock_unchecked",
    /// A decision is released before its rows are written.
    ForgetBeforeRows = "forget_before_rows",
    /// An unlock is finished when one replica has its rows.
    RowsAtOne = "rows_at_one",
    /// A leader whose decision is in doubt unlocks without rows.
    DoubtMeansAbort = "doubt_means_abort",
    /// A transaction is answered as applied before its rows are written.
    AnswerBeforeRows = "answer_before_rows",
    /// A new term releases the locks and decisions that it has recovered.
    TermDropsHeld = "term_drops_held",
    /// A leader proposes its decision in a later term than that of its locks.
    DecideInNewTerm = "decide_in_new_term",
    /// A replaced proposer tells the fate of a transaction.
    AskUnconfirmed = "ask_unconfirmed",
    /// A replaced proposer reports that a lock is gone.
    UnlockUnconfirmed = "unlock_unconfirmed",
    /// A leader unlists its transaction while the decision is in flight.
    AskBesideDecision = "ask_beside_decision",
    /// A lock merges its rows at the proposer.
    LockShowsRows = "lock_shows_rows",
    /// The result of a transaction names only one false condition.
    FirstFalseOnly = "first_false_only",
    /// An unlock is skipped if its table epoch is not known yet.
    FutureMeansEnded = "future_means_ended",
    /// A backup retains the rows of transactions, but not those of single statements.
    RetainOnlyDecisions = "retain_only_decisions",
    /// A backup does not wait for the decisions that predate it.
    BackupWithoutWait = "backup_without_wait",
    /// Conditional writes do not pause while a backup is cut.
    BackupWithoutPause = "backup_without_pause",
    /// Only one replica searches its index, whatever the level.
    SearchOneReplica = "search_one_replica",
    /// The rows that an index finds are read from only one replica.
    TrustCandidates = "trust_candidates",
    /// A search continues after the highest frontier of the replicas, not the lowest.
    IgnoreFrontier = "ignore_frontier",
    /// Cells that are merged without a read get no index entries.
    OperandsUnindexed = "operands_unindexed",
    /// A stale index entry is deleted without reading its row again in the commit loop.
    CleanUnchecked = "clean_unchecked",
    /// The index entries of rows under a range tombstone are deleted as stale.
    CleanShadowed = "clean_shadowed",
    /// An index whose record was not stored is not created again.
    KeepFailedIndex = "keep_failed_index",
    /// The build of an index reads rows before the commit loop knows the index.
    BuildFirst = "build_first",
    /// An index is searched before its build has ended.
    SearchHalfBuilt = "search_half_built",
    /// A vector search ignores the vectors that are in memory but not in the graph.
    SkipUnlinked = "skip_unlinked",
    /// A round of a view query keeps the rows whose keys have left its range.
    KeepOutsideRound = "keep_outside_round",
    /// A view query leaves out the segments that lack live replicas.
    SkipUnavailableSegment = "skip_unavailable_segment",
    /// A round of a view query keeps its frontier although it has not read all candidates.
    ShortReadKeepsFrontier = "short_read_keeps_frontier",
    /// A view shows all siblings of a row under the key of each.
    AllSiblingsAtKey = "all_siblings_at_key",
    /// Only the replica that stamps a write logs it for the change stream.
    OnlyStamperLogs = "only_stamper_logs",
    /// A replicated write is not logged if a later one has overtaken it.
    LogOnlyChanges = "log_only_changes",
    /// A consumer continues in all logs after the highest of its cursors.
    OneTimeAsPosition = "one_time_as_position",
    /// A consumer does not read the logs of members that replicate none of its rows.
    AskReplicasOnly = "ask_replicas_only",
    /// A leaving node takes its change logs with it.
    NoLogHandover = "no_log_handover",
    /// A cursor before the trimmed part of a log continues after that part.
    TrimSilently = "trim_silently",
    /// A position stays valid however many logs were lost.
    LossesNotCounted = "losses_not_counted",
    /// A page of changes that ends early keeps the position of the whole page.
    SkipCutEvents = "skip_cut_events",
    /// A restore to a time also replays the entries from before its older backup.
    ReplayBeforeBase = "replay_before_base",
    /// A restore to a time replays the entries that a leaving node has handed over.
    ReplayHandedOver = "replay_handed_over",
    /// A restore to a time leaves out the entries of hints and repairs.
    SkipRepairs = "skip_repairs",
    /// A restore to a time takes a trimmed log for a whole one.
    HolesNotChecked = "holes_not_checked",
    /// A restore to a time does not miss the logs of stores that have ended.
    EndedNotCounted = "ended_not_counted",
    /// A restore to a time trusts a store that did not know of the log in the older backup.
    LogNotConfirmed = "log_not_confirmed",
    /// A member without a record of dropped rows does not count as missing.
    MissingNotCounted = "missing_not_counted",
    /// A store that has gone back keeps and serves dropped rows.
    KeepAfterRollback = "keep_after_rollback",
    /// A page of dropped rows is served without a check of their record.
    PageAfterEviction = "page_after_eviction",
    /// Dropped rows stay on disk after a reform has undone their TRUNCATE.
    KeepAfterReform = "keep_after_reform",
    /// The descent in a piece's Merkle tree skips the last child that differs.
    SkipSubtree = "skip_subtree",
    /// A replica counts as having a write that its relay has not delivered.
    TrustRelay = "trust_relay",
    /// A stand-in of another data center counts at a local level.
    CountRemoteStandIn = "count_remote_stand_in",
    /// An erasure does not repair, so a replica that has missed a deletion keeps the value.
    EraseWithoutRepair = "erase_without_repair",
    /// An erasure leaves the values that only a range tombstone covers.
    EraseSkipsRanges = "erase_skips_ranges",
    /// An erasure drops only those expired values that a visit drops.
    EraseKeepsSmallValues = "erase_keeps_small_values",
    /// An erasure trims the change logs first, although its repair logs stale values.
    TrimBeforeVisits = "trim_before_visits",
}

/// The set of faults that a node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Faults([u64; WORDS]);

/// The length of that set. `LoseJob` is the last variant.
const WORDS: usize = Fault::LoseJob as usize / 64 + 1;

/// The `[testing]` section of the configuration.
#[cfg(feature = "faults")]
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent setting")]
pub struct TestingConfig {
    /// One of [`Fault::BUGS`].
    pub planted: Option<Fault>,
    /// [`Fault::ForgetRows`].
    pub forgets: bool,
    /// [`Fault::ForgetHints`].
    pub forget_hints: bool,
    /// [`Fault::InsertHint`].
    pub insert_hint: bool,
    /// [`Fault::WrongPacker`].
    pub wrong_packer: bool,
    /// [`Fault::WrongUnpacker`].
    pub wrong_unpacker: bool,
    /// [`Fault::LoseJob`].
    pub lose_job: bool,
    /// Replaces [`crate::memory::LARGE_BYTES`] for rows and pages.
    pub large_bytes: Option<usize>,
    /// Delays each group commit, like a slow fsync.
    pub commit_delay_ms: u64,
    /// Shortens the downtime that `node.on_empty_disk = "replace"` waits for.
    pub replace_after_s: Option<u64>,
    /// Forms a cluster whose upgrade is unfinished, and postpones its end after each start.
    pub upgrade_after_s: u64,
    /// A file with the number of milliseconds by which a test has advanced the wall clock.
    pub clock_file: Option<std::path::PathBuf>,
    /// The host id of a new data directory. Host ids decide the ring, so a test can repeat one.
    pub host_id: Option<uuid::Uuid>,
}

impl Faults {
    /// A correct node.
    pub const NONE: Self = Self([0; WORDS]);

    /// Whether the node has one of these faults. A call outside `plant!` causes a warning.
    #[deprecated = "write a `plant!` statement"]
    #[inline]
    pub(crate) fn has_any(self, faults: &[Fault]) -> bool {
        faults.iter().any(|fault| self.has(*fault))
    }

    #[inline]
    const fn has(self, fault: Fault) -> bool {
        IS_ENABLED && self.0[fault as usize / 64] & (1 << (fault as usize % 64)) != 0
    }

    /// The set with one fault.
    pub const fn only(fault: Fault) -> Self {
        Self::NONE.with(fault)
    }

    const fn with(mut self, fault: Fault) -> Self {
        self.0[fault as usize / 64] |= 1 << (fault as usize % 64);
        self
    }

    /// Logs an error for each fault that can lose data.
    pub fn log(self) {
        for (_, bug) in Fault::BUGS.iter().filter(|(fault, _)| self.has(*fault)) {
            tracing::error!(
                bug,
                "testing.planted: this node has a deliberate bug and may lose writes"
            );
        }
        if self.has(Fault::ForgetRows) {
            tracing::error!("testing.forgets: tests can remove rows from this node's disk");
        }
        if self.has(Fault::ForgetHints) {
            tracing::error!("testing.forget_hints: replicas will miss acknowledged writes");
        }
    }
}

#[cfg(feature = "faults")]
impl From<&TestingConfig> for Faults {
    fn from(config: &TestingConfig) -> Self {
        let faults = [
            config.planted,
            config.forgets.then_some(Fault::ForgetRows),
            config.forget_hints.then_some(Fault::ForgetHints),
            config.insert_hint.then_some(Fault::InsertHint),
            config.wrong_packer.then_some(Fault::WrongPacker),
            config.wrong_unpacker.then_some(Fault::WrongUnpacker),
            config.lose_job.then_some(Fault::LoseJob),
        ];
        faults.into_iter().flatten().fold(Self::NONE, Self::with)
    }
}

#[cfg(all(test, feature = "faults"))]
mod tests {
    use super::*;

    #[test]
    fn a_setting_turns_on_its_bug_and_no_other() {
        for (planted, name) in Fault::BUGS {
            let config: TestingConfig = toml::from_str(&format!("planted = '{name}'")).unwrap();
            let on = Fault::BUGS.iter().filter(|(fault, _)| Faults::from(&config).has(*fault));
            assert_eq!(on.collect::<Vec<_>>(), [&(*planted, *name)]);
        }
        assert_eq!(Faults::from(&TestingConfig::default()), Faults::NONE);
    }
}
