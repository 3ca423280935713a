//! Converts internal errors to CQL protocol errors: the error code, its counts, and a message.
//!
//! Invariant: drivers repeat any request after `Overloaded`, `Unavailable` and `IsBootstrapping`, and
//! some do after `Server`. A write that may have been applied therefore gets none of these codes.

use std::collections::BTreeSet;
use std::sync::Arc;

use plan::Prepared;
use ring::Unavailable;
use schema::{ChangeError, ColumnKind, RowKey, Table};
use types::{Consistency, ROW_EXISTS};
use wire::{ErrorKind, ErrorReply, FailureReason, WriteType};

use super::Front;
use crate::coord::{BatchError, ClusterView, ReadError, RowError, WriteError};
use crate::register::ProposeFailure;
use crate::serial::SerialError;

fn unavailable(consistency: Consistency, required: u32, alive: u32) -> ErrorReply {
    let text = Unavailable { level: consistency, required, alive }.to_string();
    ErrorReply::new(ErrorKind::Unavailable { consistency, required, alive }, text)
}

/// The progress of a request that writes one or more CQL partitions.
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    /// The requested consistency level.
    pub(super) level: Consistency,
    /// The number of CQL partitions that were written.
    pub(super) done: usize,
    /// The number of CQL partitions in the request.
    pub(super) partitions: usize,
    /// Whether a table of the request has counters, so that drivers must not repeat it.
    pub(super) has_counters: bool,
    /// Whether the client may learn what the rows contain.
    pub(super) may_read: bool,
}

/// Keeps the failure that a write to several CQL partitions reports. That is the first one, unless
/// a later partition may have been written. The error must not imply that nothing was.
pub(super) fn keep_decisive<T>(kept: &mut Option<(WriteError, T)>, failure: (WriteError, T)) {
    if kept.as_ref().is_none_or(|(it, _)| !it.may_have_applied() && failure.0.may_have_applied()) {
        *kept = Some(failure);
    }
}

/// Returns the reply to a failed write. `error` is the one that [`keep_decisive`] has chosen.
pub(super) fn of_write(error: &WriteError, table: &Table, progress: Progress) -> ErrorReply {
    let Progress { level, done, partitions, has_counters, may_read } = progress;
    let write_type = match partitions {
        _ if has_counters => WriteType::Counter,
        0 | 1 => WriteType::Simple,
        _ => WriteType::UnloggedBatch,
    };
    let text = match error {
        WriteError::Invalid(refused) if may_read => of_row(refused, table),
        WriteError::Invalid(refused) => of_withheld_row(refused, table),
        WriteError::TooLarge => format!("{error}: name fewer rows in each statement"),
        error => error.to_string(),
    };
    let kind = match *error {
        WriteError::Timeout { level: consistency, received, required } => {
            ErrorKind::WriteTimeout { consistency, received, required, write_type }
        }
        WriteError::Invalid(_) | WriteError::TooLarge => ErrorKind::Invalid,
        WriteError::Store | WriteError::Paused => {
            ErrorKind::WriteTimeout { consistency: level, received: 0, required: 1, write_type }
        }
        // The error codes below imply that nothing was written, but some partitions were.
        _ if done > 0 => {
            let (received, required) = match *error {
                WriteError::Unavailable { required, alive, .. } => (alive, required),
                _ => (0, 1),
            };
            ErrorKind::WriteTimeout { consistency: level, received, required, write_type }
        }
        WriteError::Unavailable { level, required, alive } => {
            return unavailable(level, required, alive);
        }
        WriteError::KeyReplicaDown { level: consistency, .. } => {
            ErrorKind::Unavailable { consistency, required: 1, alive: 0 }
        }
        WriteError::Overloaded
        | WriteError::Throttled
        | WriteError::NoSpace
        | WriteError::NotReady
        | WriteError::Outdated => ErrorKind::Overloaded,
        WriteError::Damaged => ErrorKind::Server,
    };
    // Drivers recognize a partial write by the last words.
    let progress = match partitions {
        0 | 1 => String::new(),
        // The drivers take the words below for a partly applied request.
        _ if done == 0 && !error.may_have_applied() => " (no partition is written)".to_owned(),
        _ if *error == WriteError::Invalid(RowError::RowExists) => format!(
            "; this CQL partition is unchanged, but other partitions may be written ({done} of \
             {partitions} partitions are written)"
        ),
        _ => format!(" ({done} of {partitions} partitions are written)"),
    };
    ErrorReply::new(kind, format!("{text}{progress}"))
}

/// Returns the reply to a DELETE that failed after its first steps had deleted `rows` rows. Only a
/// write timeout tells drivers that a statement may be partly applied.
pub(super) fn of_unfinished_delete(
    cause: &ErrorReply,
    rows: usize,
    consistency: Consistency,
) -> ErrorReply {
    let write_type = WriteType::UnloggedBatch;
    let text = format!(
        "the DELETE stopped after removing at least {rows} rows: {}; run it again to continue",
        cause.message
    );
    let kind = ErrorKind::WriteTimeout { consistency, received: 0, required: 1, write_type };
    ErrorReply::new(kind, text)
}

/// Returns the reply to a write that may have waited during a pause of this node. It is a timeout,
/// because a driver repeats an `Overloaded` write even if a speculative copy of it has succeeded.
pub(super) fn of_pause(consistency: Consistency) -> ErrorReply {
    let is_conditional = consistency == Consistency::Serial;
    let write_type = if is_conditional { WriteType::Cas } else { WriteType::Simple };
    let kind = ErrorKind::WriteTimeout { consistency, received: 0, required: 1, write_type };
    ErrorReply::new(kind, WriteError::Paused.to_string())
}

/// Returns the reply to a write that was applied, but whose result could not be read or sent.
pub(super) fn of_unread_write(
    cause: &ErrorReply,
    consistency: Consistency,
    has_counters: bool,
) -> ErrorReply {
    let write_type = if has_counters { WriteType::Counter } else { WriteType::Simple };
    let text = format!("the write was applied, but RETURNING failed: {}", cause.message);
    let kind = ErrorKind::WriteTimeout { consistency, received: 0, required: 1, write_type };
    ErrorReply::new(kind, text)
}

/// Returns the cause for a written row that cannot be decoded.
pub(super) fn of_unreadable_row() -> ErrorReply {
    ErrorReply::new(ErrorKind::Server, "the row from the replica is damaged")
}

/// Returns the reply to a write of several tables that has failed after a TRUNCATE had caused another
/// attempt. The first attempt may have changed the other tables.
pub(super) fn of_repeated_write(error: ErrorReply, consistency: Consistency) -> ErrorReply {
    let is_passing = matches!(error.kind, ErrorKind::Overloaded | ErrorKind::Unavailable { .. });
    // The row that exists may be the one that the first attempt has written.
    if !is_passing && !error.message.starts_with(ROW_EXISTS) {
        return error;
    }
    let write_type = WriteType::UnloggedBatch;
    let kind = ErrorKind::WriteTimeout { consistency, received: 0, required: 1, write_type };
    ErrorReply::new(kind, error.message)
}

/// Returns the reply to a failed logged batch at the requested `level`.
///
/// To drivers, the write type `BATCH_LOG` means that nothing was written. `BATCH` means that the
/// batch will be applied. `SIMPLE` means what it does for any atomic write: the outcome is unknown.
pub(super) fn of_batch(error: &BatchError, level: Consistency, may_read: bool) -> ErrorReply {
    let text = error.to_string();
    let kind = match *error {
        BatchError::Refused { ref error, ref table } => {
            let mut reply = of_write(
                error,
                table,
                Progress { level, done: 0, partitions: 1, has_counters: false, may_read },
            );
            if let ErrorKind::WriteTimeout { write_type, .. } = &mut reply.kind {
                *write_type = WriteType::BatchLog;
                reply.message.push_str(": nothing was written");
            }
            return reply;
        }
        BatchError::Paused => return of_pause(level),
        BatchError::Contended => ErrorKind::Overloaded,
        BatchError::NoLogHolder => {
            ErrorKind::Unavailable { consistency: Consistency::Two, required: 2, alive: 1 }
        }
        // The size is that of the stamped rows.
        BatchError::TooLong { .. } if !may_read => {
            return ErrorReply::new(ErrorKind::Invalid, "the batch is too large to log: split it");
        }
        BatchError::TooLong { .. } => ErrorKind::Invalid,
        BatchError::NotLogged { needed } | BatchError::InDoubt { needed } => {
            let consistency = if needed > 1 { Consistency::Two } else { Consistency::One };
            let required = u32::try_from(needed).unwrap_or(u32::MAX);
            let is_certain = matches!(error, BatchError::NotLogged { .. });
            let write_type = if is_certain { WriteType::BatchLog } else { WriteType::Simple };
            ErrorKind::WriteTimeout { consistency, received: 0, required, write_type }
        }
        BatchError::Unfinished { level: consistency, received, required, .. } => {
            let write_type = WriteType::Batch;
            ErrorKind::WriteTimeout { consistency, received, required, write_type }
        }
    };
    ErrorReply::new(kind, text)
}

/// Returns the reply to a failed conditional statement. Drivers may repeat it after `Unavailable`
/// and `Overloaded`, so those are used only if nothing was written.
pub(super) fn of_conditional(error: &SerialError, table: &Table) -> ErrorReply {
    let (consistency, received) = (Consistency::Serial, 0);
    let kind = match *error {
        SerialError::Unavailable { level, required, alive } => {
            return unavailable(level, required, alive);
        }
        SerialError::Row(ref refused) => {
            return ErrorReply::new(ErrorKind::Invalid, of_row(refused, table));
        }
        SerialError::Invalid(_) => ErrorKind::Invalid,
        // Applications catch this in protocol v5 too. Not all drivers know `CasWriteUnknown`.
        SerialError::Unknown { required } | SerialError::NoResponse { required } => {
            ErrorKind::WriteTimeout { consistency, received, required, write_type: WriteType::Cas }
        }
        SerialError::LevelNotMet { level: consistency, received, required } => {
            let write_type = WriteType::Simple;
            ErrorKind::WriteTimeout { consistency, received, required, write_type }
        }
        SerialError::Unfinished { required } => {
            let write_type = WriteType::Batch;
            ErrorKind::WriteTimeout { consistency, received, required, write_type }
        }
        SerialError::Unsupported(_)
        | SerialError::Conflict
        | SerialError::TooManyHolds
        | SerialError::Declined(_)
        | SerialError::Timeout
        | SerialError::QueueFull
        | SerialError::Overloaded
        | SerialError::Late(_)
        | SerialError::TableEnded => {
            return ErrorReply::new(ErrorKind::Overloaded, format!("{error}; nothing was written"));
        }
    };
    ErrorReply::new(kind, error.to_string())
}

/// Returns the reply to a failed SERIAL read.
pub(super) fn of_serial_read(error: &SerialError) -> ErrorReply {
    match *error {
        SerialError::Unavailable { level, required, alive } => unavailable(level, required, alive),
        SerialError::Unknown { required } | SerialError::NoResponse { required } => {
            of_read(&ReadError::Timeout { level: Consistency::Serial, received: 0, required })
        }
        SerialError::Invalid(_) => ErrorReply::new(ErrorKind::Invalid, error.to_string()),
        _ => ErrorReply::new(ErrorKind::Overloaded, format!("cannot read at SERIAL: {error}")),
    }
}

/// Returns the reply to a read whose rounds were answered, but took too long together.
pub(super) fn of_late_page(consistency: Consistency) -> ErrorReply {
    let kind = ErrorKind::ReadTimeout { consistency, received: 0, required: 1, has_data: false };
    ErrorReply::new(kind, "the page was not complete within timeouts.read")
}

/// Formats a [`RowError`] with column names instead of ids.
fn of_row(refused: &RowError, table: &Table) -> String {
    let name = |id: u32| {
        let column = table.columns.iter().find(|column| column.id.0 == id);
        column.map_or("?", |column| column.name.as_str())
    };
    match refused {
        RowError::BasesDiffer { columns } => {
            let names: Vec<&str> = columns.iter().map(|id| name(*id)).collect();
            format!(
                "the versions that the context covers differ in {}: set these columns, or INSERT \
                 the whole row USING CONTEXT",
                names.join(", ")
            )
        }
        RowError::RowExists => of_existing_row(table),
        RowError::Set { column } => {
            format!("cannot add these elements to column {}", name(*column))
        }
        RowError::CounterRange { column } => {
            format!("counter {} would be out of the range of bigint", name(*column))
        }
        refused => refused.to_string(),
    }
}

/// The message for an UPDATE or a DELETE of columns that a guard has refused.
fn of_existing_row(table: &Table) -> String {
    let has_static = table.columns.iter().any(|column| column.kind == ColumnKind::Static);
    let columns = if has_static { " and the columns to change, static ones too" } else { "" };
    format!(
        "{ROW_EXISTS}, and without its context a siblings table would keep the old values beside \
         the new ones: read context(){columns}, then write USING CONTEXT; or use a table WITH \
         conflict = 'merge' (docs/how-to/change-conflict-mode.md)"
    )
}

/// Like [`of_row`], for a client without SELECT. It omits what depends on the stored values. The
/// match has no wildcard, so that a new error cannot reveal one by accident.
fn of_withheld_row(refused: &RowError, table: &Table) -> String {
    let text = match *refused {
        RowError::BasesDiffer { .. } => {
            "the context covers several versions: INSERT the whole row USING CONTEXT"
        }
        RowError::ListIndex { index, .. } => return of_withheld_list(index),
        RowError::TooLong { .. } => "the row would be larger than siblings.bytes_max",
        RowError::TooManyCells { .. } => {
            "the row would have more columns and collection elements than a merge table allows"
        }
        RowError::TooManySiblings { .. }
        | RowError::TooManyValues { .. }
        | RowError::RowExists
        | RowError::Set { .. }
        | RowError::Counter
        | RowError::CounterRange { .. }
        | RowError::Receipt(_) => return of_row(refused, table),
    };
    text.to_owned()
}

/// The message about a list index for a client without SELECT, which omits the list's length.
pub(super) fn of_withheld_list(index: i32) -> String {
    format!("List index {index} out of bound")
}

/// Returns the reply to a failed read.
pub(super) fn of_read(error: &ReadError) -> ErrorReply {
    let kind = match *error {
        ReadError::Unavailable { level, required, alive } => {
            return unavailable(level, required, alive);
        }
        ReadError::Timeout { level: consistency, received, required } => {
            ErrorKind::ReadTimeout { consistency, received, required, has_data: received > 0 }
        }
        ReadError::Building { level: consistency, .. } => {
            ErrorKind::ReadTimeout { consistency, received: 0, required: 1, has_data: false }
        }
        ReadError::Behind { level: consistency, received, required } => {
            let (failures, has_data) = (received.max(1), received > 0);
            let reasons = Vec::new();
            ErrorKind::ReadFailure { consistency, received, required, failures, reasons, has_data }
        }
        ReadError::Outdated | ReadError::Overloaded | ReadError::OverLimit { .. } => {
            ErrorKind::Overloaded
        }
        ReadError::TooLarge { .. } | ReadError::SameViewKey => ErrorKind::Invalid,
        ReadError::Unreadable => ErrorKind::Server,
    };
    ErrorReply::new(kind, error.to_string())
}

impl Front {
    /// Adds the cause to the message of an `Unavailable` error: missing replicas, or down nodes.
    pub(super) fn explain_unavailable(&self, error: &mut ErrorReply, statements: &[Arc<Prepared>]) {
        let ErrorKind::Unavailable { consistency, required, alive } = error.kind else { return };
        let cluster = &self.parts.cluster;
        let Some(snapshot) = cluster.snapshot() else { return };
        let view = ClusterView { snapshot: &snapshot, alive: &cluster.alive(), me: cluster.me() };
        let tables = statements.iter().flat_map(|it| it.table_epochs());
        let tables = tables.filter_map(|(id, _)| snapshot.table_by_id(*id));
        let mut keyspaces: BTreeSet<_> = tables.map(|table| &table.keyspace).collect();
        // The batch log and the change stream report levels that do not count a row's replicas.
        if error.message != unavailable(consistency, required, alive).message {
            keyspaces.clear();
        }
        let members = snapshot.value.members.iter().map(|member| member.host);
        let down = snapshot.node_names(members.filter(|host| !view.alive.contains(host)));
        // Our drivers recognize the words "can never be met", and retry for only 15 seconds.
        if let Some(name) = keyspaces.iter().find(|name| view.can_never_meet(name, consistency)) {
            error.message = format!(
                "{}; this level can never be met for keyspace {name} with the current members: use \
                 a lower level, change the keyspace's replication, or add nodes",
                error.message
            );
        } else if !down.is_empty() {
            error.message = format!("{}; down: {down}", error.message);
        }
    }

    /// If a read failed because no replica covers the client's context, adds the live replicas to
    /// the error's failure reasons. `table` is set only for reads with a context.
    pub(super) fn with_reasons(
        &self,
        mut error: ErrorReply,
        table: Option<&Arc<Table>>,
        key: &RowKey,
    ) -> ErrorReply {
        let (ErrorKind::ReadFailure { reasons, .. }, Some(table)) = (&mut error.kind, table) else {
            return error;
        };
        let cluster = &self.parts.cluster;
        let (Some(snapshot), serving) = (cluster.snapshot(), cluster.serving()) else {
            return error;
        };
        if let Some(entry) = snapshot.keyspaces.get(&table.keyspace) {
            let replicas = entry.placement.replicas(snapshot.ring.partition_of(key.token()));
            let answers = |host| host == cluster.me() || serving.contains(&host);
            let alive = replicas.iter().copied().filter(|host| answers(*host));
            let members = alive.filter_map(|host| snapshot.member(host));
            reasons.extend(members.map(|member| (member.internode.ip(), FailureReason::Unknown)));
        }
        error
    }
}

/// Returns the reply to a failed change of the schema or of roles.
pub(super) fn of_proposal(failure: &ProposeFailure) -> ErrorReply {
    let kind = match failure {
        ProposeFailure::Refused(refused) => of_change(refused),
        ProposeFailure::Overloaded => ErrorKind::Overloaded,
        ProposeFailure::NotFormed => ErrorKind::IsBootstrapping,
        ProposeFailure::NoAgreement { .. } => ErrorKind::Server,
    };
    let advice = match failure {
        ProposeFailure::NoAgreement { may_have_applied: true, .. } => {
            " (the change may still be applied: check before you try again)"
        }
        ProposeFailure::NoAgreement { .. } => " (nothing was changed)",
        _ => "",
    };
    ErrorReply::new(kind, format!("{failure}{advice}"))
}

fn of_change(refused: &ChangeError) -> ErrorKind {
    match refused {
        ChangeError::KeyspaceExists { keyspace } => {
            ErrorKind::AlreadyExists { keyspace: keyspace.clone(), table: String::new() }
        }
        ChangeError::TableExists { keyspace, table } => {
            ErrorKind::AlreadyExists { keyspace: keyspace.clone(), table: table.clone() }
        }
        ChangeError::NotFormed { .. } => ErrorKind::IsBootstrapping,
        ChangeError::NoDatacenter { .. } => ErrorKind::Config,
        ChangeError::Access(error) if error.is_unauthorized() => ErrorKind::Unauthorized,
        _ => ErrorKind::Invalid,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_may_have_been_written_decides_the_error() {
        let level = Consistency::Quorum;
        let unavailable = WriteError::Unavailable { level, required: 2, alive: 1 };
        let timeout = WriteError::Timeout { level, received: 1, required: 2 };
        let reported = |errors: &[&WriteError]| {
            let mut kept = None;
            for (at, error) in errors.iter().enumerate() {
                keep_decisive(&mut kept, ((*error).clone(), at));
            }
            kept.map(|(_, at)| at)
        };
        assert_eq!(reported(&[&unavailable, &WriteError::Overloaded]), Some(0));
        assert_eq!(reported(&[&unavailable, &timeout, &WriteError::Store]), Some(1));
        assert_eq!(reported(&[&WriteError::Store, &unavailable]), Some(0));
    }
}
