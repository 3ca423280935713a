//! Conditional statements and SERIAL reads: passes them to `serial`, and builds the result.
//!
//! If another node is the proposer, it receives the statement's text and values and binds them
//! again. The coordinator has checked the permissions by then.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use plan::{
    BindContext, BindInputs, Budget, ClientDriver, ConditionalPlan, FoundRows, PageOp, Plan,
    Prepared, ReadRowPlan,
};
use schema::access::Rights;
use schema::{Order, PartitionPrefix, RowCopy, RowKey, Snapshot, Table};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use types::Consistency;
use wire::{BatchKind, ErrorKind, ErrorReply, QueryParams, Values};

use super::bind::plan_text;
use super::request::{Done, InFlightRequest, Outcome, StatementRequest};
use super::statement::{KnownStatement, unprepared};
use super::{Front, errors};
use crate::serial::SerialOutcome;

/// The factor by which a SERIAL read asks for more rows if its page was not complete.
const VIEW_GROWTH: u32 = 4;

/// The internode encoding of a request with conditions.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ForwardedRequest {
    statements: Vec<ForwardedStatement>,
    form: Form,
    level: Consistency,
    /// The coordinator's inputs, so that `uuid()` and `now()` give the same key on the proposer.
    wall_us: i64,
    write_time_us: i64,
    operation: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Form {
    Single,
    /// The protocol's BATCH request. With conditions, it does not matter whether it is logged.
    Batch,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ForwardedStatement {
    /// The id of a prepared statement, which usually saves the proposer from parsing the text.
    id: Option<Bytes>,
    keyspace: Option<String>,
    text: String,
    values: Bytes,
    has_named_values: bool,
}

impl Front {
    /// Executes a statement or a batch with conditions.
    pub(super) async fn write_conditional(
        &self,
        plan: Arc<ConditionalPlan>,
        request: &InFlightRequest,
    ) -> Result<Done, ErrorReply> {
        let (context, table) = (&request.context, plan.table());
        let encoded = self.encode_request(&plan, request)?;
        context.note(|| "Sending the statement to the proposer of its key".to_owned());
        let verdict = self.parts.serial.write(Arc::clone(&plan), encoded).await;
        let verdict = verdict.map_err(|it| errors::of_conditional(&it, table))?;
        let mut found = FoundRows::default();
        let (is_applied, now_us, mut warnings) = match verdict {
            SerialOutcome::Applied { warnings } => (true, self.parts.clock.wall_us(), warnings),
            SerialOutcome::NotApplied { rows, now_us } => {
                for (key, row) in rows {
                    let row = RowCopy::decode(table.conflict, &row);
                    let row = row.map_err(|it| ErrorReply::new(ErrorKind::Server, it.to_string()));
                    found.merge(key, &row?);
                }
                (false, now_us, Vec::new())
            }
            _ => return Err(unreadable()),
        };
        context.note(|| format!("The proposer has answered: [applied] = {is_applied}"));
        let (rows, more_warnings) = plan.answer(is_applied, &found, now_us)?;
        warnings.extend(more_warnings);
        Ok(Done { warnings, is_final: is_applied, ..Outcome::Conditional(rows).into() })
    }

    /// Reads a row at SERIAL, together with its static row if the result shows that.
    pub(super) async fn read_row_serially(&self, plan: ReadRowPlan) -> Result<Done, ErrorReply> {
        let ReadRowPlan { table, key, mut answer, .. } = plan;
        let static_row = answer.static_row_of(&key);
        let keys = static_row.iter().chain([&key]).map(|key| key.as_bytes().clone()).collect();
        let rows = self.parts.serial.read_rows(table.conflict, &key.partition(), keys).await;
        let mut rows: BTreeMap<_, _> =
            rows.map_err(|error| errors::of_serial_read(&error))?.into_iter().collect();
        let mut take = |key: &RowKey| {
            rows.remove(key.as_bytes()).unwrap_or_else(|| RowCopy::new(table.conflict))
        };
        let row = take(&key);
        if let Some(static_row) = static_row {
            answer.set_static_row(Some(take(&static_row)));
        }
        let memory = self.memory.share(row.bytes())?;
        Ok(Done { _memory: memory, ..Outcome::Row { answer, key, row }.into() })
    }

    /// Feeds `page` with rows that were all read at one instant. If they do not complete it, the page
    /// starts again with more rows. Only a page of very many ranges or bytes needs another call.
    pub(super) async fn read_page_serially(
        &self,
        partition: (&Table, &PartitionPrefix),
        order: Order,
        page: &mut PageOp,
        deadline: Instant,
    ) -> Result<(), ErrorReply> {
        let mut rows_max = page.rows_wanted();
        loop {
            let ranges = (page.unread_ranges(), order);
            let view = self.parts.serial.read_ranges(partition, ranges, rows_max, deadline).await;
            let view = view.map_err(|error| errors::of_serial_read(&error))?;
            let mut attempt = page.clone();
            while let Some(merged) = attempt.next_round().and_then(|it| view.read(&it.range)) {
                attempt.on_rows(merged.rows, merged.resume_after)?;
            }
            if attempt.next_round().is_none() || !view.can_grow() {
                *page = attempt;
                return Ok(());
            }
            rows_max = rows_max.saturating_mul(VIEW_GROWTH);
        }
    }

    /// Binds a request that its coordinator has forwarded to this node as the proposer.
    ///
    /// # Errors
    /// The message for the client. The schema may have changed since the coordinator bound it.
    pub fn bind_forwarded(&self, encoded: &[u8]) -> Result<Plan, String> {
        self.plan_forwarded(encoded).map_err(|error| error.message)
    }

    fn plan_forwarded(&self, encoded: &[u8]) -> Result<Plan, ErrorReply> {
        let request: ForwardedRequest = postcard::from_bytes(encoded).map_err(|_| unreadable())?;
        let ForwardedRequest { statements, form, level, wall_us, write_time_us, operation } =
            request;
        let snapshot = self.parts.cluster.snapshot().ok_or(ErrorKind::IsBootstrapping)?;
        let texts = Budget::of_plan();
        let planned = statements.iter().map(|it| self.plan_statement(it, &snapshot, &texts));
        let planned = planned.collect::<Result<Vec<_>, _>>()?;
        let params = QueryParams::at(level);
        let rights = Rights::anonymous();
        let own = self.bind_context(&params, ClientDriver::default(), &snapshot, &rights);
        let context = BindContext { wall_us, write_time_us, operation, ..own };
        Ok(match (form, planned.as_slice()) {
            (Form::Single, [(prepared, values)]) => prepared.bind(values, &context)?,
            (Form::Single, _) => return Err(unreadable()),
            (Form::Batch, all) => plan::bind_batch(BatchKind::Unlogged, all, &context)?,
        })
    }

    fn plan_statement(
        &self,
        statement: &ForwardedStatement,
        snapshot: &Snapshot,
        texts: &Budget,
    ) -> Result<(Arc<Prepared>, Values), ErrorReply> {
        let ForwardedStatement { id, keyspace, text, values, has_named_values } = statement;
        let known = id.as_ref().and_then(|id| self.statements.find(id)?.under(snapshot).ok());
        let prepared = match known {
            Some(prepared) => prepared,
            None => plan_text(text, keyspace.as_deref(), snapshot, texts).1?,
        };
        Ok((prepared, Values::decode(values, *has_named_values).map_err(|_| unreadable())?))
    }

    /// Encodes a request for the nodes that bind it again. `plan` is any of its partitions.
    pub(super) fn encode_request(
        &self,
        plan: &ConditionalPlan,
        request: &InFlightRequest,
    ) -> Result<Bytes, ErrorReply> {
        let keyspace = request.context.keyspace.as_deref();
        let of_text = |text: &str, values| ForwardedStatement::new(text, keyspace, values);
        let (form, statements) = match &request.statement {
            StatementRequest::Query(it) => {
                (Form::Single, vec![of_text(&it.text, &it.params.values)])
            }
            StatementRequest::Execute(execute) => {
                let known = request.known.as_ref().ok_or_else(|| unprepared(&execute.id))?;
                (Form::Single, vec![ForwardedStatement::prepared(known, &execute.params.values)])
            }
            StatementRequest::Batch(batch) => {
                let each = batch.statements.iter().map(|it| match &it.statement {
                    wire::Statement::Text(text) => Ok(of_text(text, &it.values)),
                    wire::Statement::Prepared(id) => {
                        let known = self.statements.find(id).ok_or_else(|| unprepared(id))?;
                        Ok(ForwardedStatement::prepared(&known, &it.values))
                    }
                });
                (Form::Batch, each.collect::<Result<_, ErrorReply>>()?)
            }
        };
        let (BindInputs { wall_us, write_time_us, operation }, level) =
            (plan.inputs(), plan.level());
        let request =
            ForwardedRequest { statements, form, level, wall_us, write_time_us, operation };
        Ok(postcard::to_stdvec(&request).expect("serializing to memory cannot fail").into())
    }
}

impl ForwardedStatement {
    fn new(text: &str, keyspace: Option<&str>, values: &Values) -> Self {
        Self {
            id: None,
            keyspace: keyspace.map(str::to_owned),
            text: text.to_owned(),
            values: values.encode(),
            has_named_values: values.is_named(),
        }
    }

    fn prepared(known: &KnownStatement, values: &Values) -> Self {
        let id = Some(Bytes::copy_from_slice(&known.id));
        Self { id, ..Self::new(&known.text, known.keyspace.as_deref(), values) }
    }
}

pub(super) fn unreadable() -> ErrorReply {
    ErrorReply::new(
        ErrorKind::Server,
        "a message between the coordinator and the proposer is damaged",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_of_a_forwarded_request_is_stable() {
        let request = ForwardedRequest {
            statements: vec![ForwardedStatement::new("q", Some("k"), &Values::default())],
            form: Form::Batch,
            level: Consistency::One,
            wall_us: 1,
            write_time_us: 2,
            operation: 3,
        };
        let golden = [1, 0, 1, 1, b'k', 1, b'q', 2, 0, 0, 0, 1, 1, 2, 4, 3];
        assert_eq!(postcard::to_stdvec(&request).unwrap(), golden);
        assert_eq!(postcard::from_bytes(&golden), Ok(request));
    }
}
