//! Encodes the replies to statements and to PREPARE.

use bytes::BytesMut;
use plan::PlanError;
use wire::{ErrorReply, Prepare, ReplyWriter, RowsHead};

use super::Front;
use super::bind::RecentStatements;
use super::request::{ClientReply, Done, Outcome, RequestContext};

/// The usual size of a result without its rows. Reserving it saves growing the buffer.
const HEAD_BYTES: usize = 256;

/// No more is reserved for a stored row, because the result may show little of it.
const RESERVED_MAX: usize = 4 << 10;

impl Front {
    /// Answers PREPARE.
    pub(super) fn prepare(
        &self,
        prepare: &Prepare,
        context: &RequestContext,
        recent: &mut RecentStatements,
    ) -> ClientReply {
        self.counters.prepares.increment();
        context.note_asked("Preparing CQL3 query", &prepare.text, None);
        let known = self.snapshot().and_then(|snapshot| {
            let keyspace = context.keyspace.as_ref();
            let known =
                self.statements.prepare(&prepare.text, keyspace, &snapshot, &context.actor)?;
            let prepared = known.under(&snapshot)?;
            recent.note_prepared(&known);
            Ok((known.id, prepared))
        });
        let mut reply = ClientReply::default();
        let writer = writer(&mut reply.bytes, context);
        match known {
            Ok((id, prepared)) => writer.prepared(&wire::Prepared {
                id: &id,
                markers: prepared.markers(),
                partition_key: prepared.partition_key(),
                columns: prepared.columns(),
            }),
            Err(error) => {
                self.counters.errors.increment();
                writer.error(&error);
            }
        }
        self.end_trace(context, reply.bytes.len());
        reply
    }

    /// Encodes the result or the error of a request.
    pub(super) fn reply(
        &self,
        done: Result<Done, ErrorReply>,
        context: &RequestContext,
    ) -> ClientReply {
        let mut reply = ClientReply::default();
        let written = done.and_then(|done| {
            if let Outcome::Keyspace(keyspace) = &done.outcome {
                reply.keyspace = Some(keyspace.as_str().into());
            }
            if let Some(table) = &done.collects {
                self.counters.writes_leaving_siblings.increment();
                self.collectors.name(table, self.parts.clock.now());
            }
            write_done(&done, &mut reply.bytes, context).map_err(|error| {
                if let PlanError::Damaged(damage) = &error {
                    tracing::error!(%damage, "a stored key cannot be read");
                }
                error.into()
            })
        });
        reply.rows = written.as_ref().ok().copied();
        if let Err(error) = written {
            self.counters.errors.increment();
            reply.bytes.clear();
            context.note(|| format!("Refused: {}", sql::mask_hashes(&error.message)));
            writer(&mut reply.bytes, context).error(&error);
        }
        self.end_trace(context, reply.bytes.len());
        reply
    }
}

fn writer<'a>(out: &'a mut BytesMut, context: &RequestContext) -> ReplyWriter<'a> {
    ReplyWriter::new(out, context.stream)
        .of_version(context.version)
        .compressed(context.compression)
        .traced(context.tracing_id())
}

/// Encodes a statement's result, and returns the number of its rows.
///
/// In protocol v4, the result columns are always included, even if the client asked to skip them.
/// They may have changed since the PREPARE, and v4 has no other way to say so. In v5, the client
/// sends the id of the columns that it knows, so they can be skipped safely.
///
/// The columns of a conditional statement depend on its outcome. They are always included, and
/// never announced as changed: a driver would keep them, and decode concurrent results with them.
fn write_done(
    done: &Done,
    out: &mut BytesMut,
    context: &RequestContext,
) -> Result<usize, PlanError> {
    match &done.outcome {
        Outcome::Row { row, .. } => out.reserve(HEAD_BYTES + row.bytes().min(RESERVED_MAX)),
        Outcome::Page(page) => out.reserve(HEAD_BYTES + page.bytes()),
        _ => {}
    }
    let has_fixed_columns = !matches!(done.outcome, Outcome::Conditional(_));
    let known_columns = if has_fixed_columns { context.known_columns.as_deref() } else { None };
    let writer = writer(out, context).warned(&done.warnings).with_known_columns(known_columns);
    let skip_metadata = context.may_skip_columns && has_fixed_columns;
    let head = |columns, paging_state| RowsHead { columns, paging_state, skip_metadata };
    let mut count = 0;
    match &done.outcome {
        Outcome::Void => writer.void(),
        Outcome::Keyspace(keyspace) => writer.set_keyspace(keyspace),
        Outcome::Schema(event) => writer.schema_change(event),
        Outcome::Rows(local) | Outcome::Conditional(local) => {
            let mut rows = writer.rows(&head(&local.columns, local.paging_state.as_deref()));
            local.write(&mut rows);
            count = rows.row_count();
            rows.finish();
        }
        Outcome::Row { answer, key, row } => {
            let mut rows = writer.rows(&head(answer.columns(), None));
            answer.write(&mut rows, key, row)?;
            count = rows.row_count();
            rows.finish();
        }
        Outcome::Page(page) => {
            let mut rows = writer.rows(&head(page.columns(), page.paging_state()));
            page.write(&mut rows)?;
            count = rows.row_count();
            rows.finish();
        }
    }
    Ok(count)
}
