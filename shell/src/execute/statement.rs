//! Executes CQL statements, prints their results and tracks their contexts.

use std::num::NonZeroU16;
use std::time::Duration;

use bytes::Bytes;
use driver::{Answer, Coordinator, ExecuteError, Request, Row, ServerErrorKind};
use sql::{BatchStatement, Literal, Qualified, Statement};
use types::Value;

use super::paging::Reader;
use super::write::is_of_existing_row;
use super::{Shell, ShellError};
use crate::causal::{
    Read, RewrittenSelect, RewrittenWrite, add_null_context, context_marker, has_in,
    is_conditional, may_outdate, table_in_batch,
};
use crate::common::clock::{HumanDuration, now};
use crate::common::node_names::NodeNames;
use crate::common::print::{
    Cell, DisplayOptions, Expand, Format, Line, Page, Printer, count_of_rows,
};
use crate::common::screen::note;
use crate::input::has_password;

/// The maximum number of traces shown for one statement. Each page has a separate trace.
const TRACES_MAX: usize = 8;

/// How the rows of a statement are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Showing {
    /// As the shell's settings say.
    Rows,
    /// Vertically, and each version with its time and node, also if it has no siblings.
    Versions,
    /// With names in the columns that hold the addresses of nodes.
    Nodes,
}

/// The outcome of a statement.
#[derive(Debug, Default)]
pub(super) struct Done {
    /// How many rows were printed, if the statement returned a result set.
    rows: Option<u64>,
    /// How many rows had several versions, each of which was printed as a row.
    conflicts: usize,
    /// The trace ids, if the statement was traced.
    traces: Vec<String>,
    /// Whether the condition of a write was false.
    pub(super) is_unapplied: bool,
    /// How to undo the statement.
    advice: Option<String>,
}

impl Done {
    /// Handles a response's metadata: its coordinator, warnings and trace id.
    pub(super) fn take(&mut self, answer: &Answer, home: &mut Option<Coordinator>) {
        report_metadata(answer, home);
        let is_conditional = answer.columns.first().is_some_and(|it| it.name == "[applied]");
        let applied = answer.rows.first().filter(|_| is_conditional).map(|row| row.value(0));
        self.is_unapplied = matches!(applied, Some(Ok(Some(Value::Boolean(false)))));
        if let Some(trace) = answer.trace.filter(|_| self.traces.len() < TRACES_MAX) {
            self.traces.push(trace.to_string());
        }
    }

    /// Adds the number of printed rows.
    pub(super) fn with(self, printer: &Printer) -> Self {
        Self { rows: printer.is_begun().then(|| printer.rows()), ..self }
    }
}

impl Shell {
    /// Executes a statement and prints its result, footer and traces.
    pub(super) async fn statement(&mut self, text: &str) -> Result<(), ShellError> {
        self.last = (!has_password(text)).then(|| text.to_owned());
        self.statement_as(text, Showing::Rows).await
    }

    /// Like [`Self::statement`], with an explicit layout. That is an argument because Ctrl-C can
    /// cancel this future at any point, so temporarily changed fields would not be restored.
    pub(super) async fn statement_as(
        &mut self,
        text: &str,
        showing: Showing,
    ) -> Result<(), ShellError> {
        let begun = now();
        let done = self.dispatch(text, showing).await;
        let done = done.map_err(|error| error.within(text))?;
        self.foot(&done, begun.elapsed())?;
        if let Some(advice) = &done.advice {
            note(advice);
        }
        for trace in &done.traces {
            self.tell_trace(trace).await?;
        }
        Ok(())
    }

    async fn dispatch(&mut self, text: &str, showing: Showing) -> Result<Done, ShellError> {
        let Ok(mut statement) = sql::parse(text) else {
            return match sql::parse_bulk(text) {
                Some(bulk) => self.bulk(text, bulk).await.map(|()| Done::default()),
                // Send it anyway: the server gives a better error.
                None => self.send(text.into()).await,
            };
        };
        let bound = self.bind_context(&mut statement)?.then(|| statement.to_string());
        let text = bound.as_deref().unwrap_or(text);
        if !self.is_causal {
            // A refused write of several rows could be partly applied, so it is not tried.
            let is_single = write_of(&statement).is_some_and(|write| !has_in(&write));
            if self.ignore_contexts(&mut statement).await? {
                return self.send_blind(is_single.then_some(text), &statement).await;
            }
        }
        let is_causal = self.is_causal || showing == Showing::Versions;
        let table = match table_of(&statement) {
            Some(table) if is_causal => self.catalog.siblings_table(&self.session, table).await?,
            _ => None,
        };
        let may_split = match &statement {
            Statement::Batch(batch) => is_causal && batch.statements.iter().any(has_in),
            other => table.is_some() && write_of(other).is_some_and(|it| has_in(&it)),
        };
        if may_split {
            self.fix_calls(&mut statement).await?;
        }
        match (&statement, table) {
            (Statement::Batch(batch), _) if is_causal => self.batch(batch.clone(), text).await,
            (Statement::Select(select), Some(table)) => match RewrittenSelect::of(select, &table) {
                Some(reading) => self.read(text, &reading, showing).await,
                None => self.send(Request::from(text).idempotent()).await,
            },
            _ if showing == Showing::Nodes && self.is_for_people() => {
                let names = self.node_names().await;
                self.send_with(Request::from(text).idempotent(), Some(names)).await
            }
            (Statement::Select(_), None) => self.send(Request::from(text).idempotent()).await,
            (_, Some(table)) if let Some(write) = write_of(&statement) => {
                match RewrittenWrite::of(&write, &table).filter(|_| !is_conditional(&write)) {
                    Some(writing) => self.write(&writing, &table).await,
                    None => self.write_rows(write, &table, text).await,
                }
            }
            _ => self.send_other(text, &statement).await,
        }
    }

    /// Binds the last context that was shown to `USING CONTEXT ?`. Returns whether the statement
    /// had that clause.
    fn bind_context(&self, statement: &mut Statement) -> Result<bool, ShellError> {
        let Some(marker) = context_marker(statement) else { return Ok(false) };
        let context = self.shown_context.clone().ok_or(ShellError::NoContextShown)?;
        *marker = Literal::Blob(context).into();
        Ok(true)
    }

    /// Adds `USING CONTEXT null` to each write that the server may refuse without a context.
    /// Returns whether there was one.
    async fn ignore_contexts(&mut self, statement: &mut Statement) -> Result<bool, ShellError> {
        let mut single = write_of(statement);
        let writes = match statement {
            Statement::Batch(batch) => batch.statements.as_mut_slice(),
            _ => single.as_mut_slice(),
        };
        let takes_contexts = !writes.iter().any(is_conditional);
        let mut is_changed = false;
        for write in writes {
            let table = self.catalog.siblings_table(&self.session, table_in_batch(write)).await?;
            let Some(table) = table else { continue };
            is_changed |= takes_contexts && add_null_context(write);
            if may_outdate(write, &table) {
                self.contexts.doubt(table.name);
            }
        }
        match single {
            Some(BatchStatement::Update(update)) => *statement = Statement::Update(update),
            Some(BatchStatement::Delete(delete)) => *statement = Statement::Delete(delete),
            _ => {}
        }
        Ok(is_changed)
    }

    /// Sends a statement that [`Self::ignore_contexts`] has changed, unless the server accepts its
    /// `original` text.
    async fn send_blind(
        &mut self,
        original: Option<&str>,
        statement: &Statement,
    ) -> Result<Done, ShellError> {
        if let Some(text) = original {
            match self.send(text.into()).await {
                Err(ShellError::Execute(error))
                    if is_of_existing_row(&error) && !error.may_have_applied() => {}
                sent => return sent,
            }
        }
        let sent = self.send(statement.to_string().into()).await;
        // Another client may have created the table again, in another mode.
        if matches!(&sent, Err(ShellError::Execute(error)) if is_invalid(error)) {
            self.catalog.clear();
        }
        sent
    }

    /// Sends a statement that needs no context, and clears the cached data that it invalidates.
    async fn send_other(&mut self, text: &str, statement: &Statement) -> Result<Done, ShellError> {
        let target = self.drop_target(statement);
        let before = match &target {
            Some(target) => self.kept(target).await,
            None => None,
        };
        let sent = self.send(text.into()).await;
        let is_data = table_of(statement).is_some()
            || matches!(statement, Statement::Use(_) | Statement::Batch(_) | Statement::Check(_));
        if !is_data {
            self.catalog.clear();
        }
        let mut done = sent?;
        if let Some(target) = &target {
            self.contexts.forget_tables(|name| target.contains(&name.keyspace, &name.table));
            if let Some(before) = &before {
                done.advice = self.undo_advice(target, before).await;
            }
        }
        Ok(done)
    }

    /// Sends a statement unchanged and prints the result.
    pub(super) async fn send(&mut self, request: Request) -> Result<Done, ShellError> {
        self.send_with(request, None).await
    }

    async fn send_with(
        &mut self,
        request: Request,
        names: Option<NodeNames>,
    ) -> Result<Done, ShellError> {
        let mut pages = self.session.pages(self.with_settings(request));
        let mut printer = Printer::new(self.format, self.look());
        let mut done = Done::default();
        let mut reader = Reader::default();
        let mut timer = self.wait_timer();
        while let Some(answer) = timer.next(&mut pages).await? {
            done.take(&answer, &mut self.home);
            if answer.is_rows {
                let mut page = Page::of(&answer, answer.columns.len());
                if let Some(names) = &names {
                    names.label_columns(&mut page);
                }
                note_context(&page, &mut self.shown_context);
                self.output.data(&reader.page(page, &mut printer))?;
            }
            if pages.has_more()
                && !reader.wants_more(&mut self.pause, self.paging, printer.rows())?
            {
                break;
            }
        }
        reader.end();
        Ok(done.with(&printer))
    }

    /// Sends a rewritten SELECT, stores its contexts, and prints the columns that the user
    /// selected.
    async fn read(
        &mut self,
        text: &str,
        reading: &RewrittenSelect,
        showing: Showing,
    ) -> Result<Done, ShellError> {
        let expand = if showing == Showing::Versions { Expand::On } else { self.expand };
        let request = self.with_settings(Request::from(reading.text.as_str()).idempotent());
        let mut pages = self.session.pages(request);
        let mut printer = Printer::new(self.format, DisplayOptions { expand, ..self.look() });
        let mut done = Done::default();
        let mut reader = Reader::default();
        let mut timer = self.wait_timer();
        loop {
            let answer = match timer.next(&mut pages).await {
                Ok(Some(answer)) => answer,
                Ok(None) => break,
                // The table may have changed. Send the original statement, so that any error refers
                // to what the user typed.
                Err(error) if is_invalid(&error) && printer.rows() == 0 => {
                    self.catalog.clear();
                    return self.send(Request::from(text).idempotent()).await;
                }
                Err(error) => return Err(error.into()),
            };
            done.take(&answer, &mut self.home);
            let mut shown = reading.observe(&answer, &mut self.contexts);
            done.conflicts += shown.iter().filter(|read| read.is_first_sibling()).count();
            if showing == Showing::Versions {
                for read in &mut shown {
                    read.describe_only_version(&answer);
                }
            }
            let page = self.cut(&answer, shown, reading.appended).await;
            note_context(&page, &mut self.shown_context);
            self.output.data(&reader.page(page, &mut printer))?;
            if pages.has_more()
                && !reader.wants_more(&mut self.pause, self.paging, printer.rows())?
            {
                break;
            }
        }
        reader.end();
        Ok(done.with(&printer))
    }

    /// Returns the rows to show, without the appended columns.
    pub(super) async fn cut(&self, answer: &Answer, shown: Vec<Read>, appended: usize) -> Page {
        let width = answer.columns.len().saturating_sub(appended);
        let line = |read: Read| Line::of(&answer.rows[read.place], width, read.sibling);
        let columns = answer.columns.iter().take(width).cloned().collect();
        let mut page = Page { columns, lines: shown.into_iter().map(line).collect() };
        if page.has_siblings() {
            let names = self.node_names().await;
            for sibling in page.lines.iter_mut().filter_map(|line| line.sibling.as_mut()) {
                sibling.writer = sibling.writer.as_deref().map(|address| names.label(address));
            }
        }
        page
    }

    /// Whether the results go to a terminal, in a format for people.
    pub(super) fn is_for_people(&self) -> bool {
        self.output.is_watched() && matches!(self.format, Format::Table | Format::Vertical)
    }

    /// Fetches the names to show. They are not cached, because containers swap addresses.
    pub(super) async fn node_names(&self) -> NodeNames {
        NodeNames::of(&self.nodes().await)
    }

    /// Reads `system_views.nodes`. Returns no rows for a script, or if the role may not read it.
    pub(super) async fn nodes(&self) -> Vec<Row> {
        if !self.is_for_people() {
            return Vec::new();
        }
        let request = Request::from("SELECT * FROM system_views.nodes").idempotent();
        self.session.execute(request).await.map(|answer| answer.rows).unwrap_or_default()
    }

    /// Applies the shell's paging, tracing and serial consistency settings to a request.
    pub(super) fn with_settings(&self, request: Request) -> Request {
        // The driver's page size is capped, but the prompt still follows the requested row count.
        let rows = NonZeroU16::try_from(self.paging.rows).unwrap_or(NonZeroU16::MAX);
        let request = request.page_rows(rows);
        let request = if self.is_traced { request.traced() } else { request };
        match self.serial {
            Some(level) => request.serial_at(level),
            None => request,
        }
    }

    /// Returns the current display settings.
    pub(super) fn look(&self) -> DisplayOptions {
        let screen = self.output.screen;
        let is_watched = self.output.is_watched();
        DisplayOptions {
            is_terminal: is_watched,
            width: screen.width().filter(|_| is_watched),
            has_colours: screen.has_colours() && is_watched,
            expand: self.expand,
        }
    }

    /// Prints the row count and elapsed time. In machine-readable formats, also warns about
    /// siblings, which are indistinguishable from separate rows there.
    pub(super) fn foot(&mut self, done: &Done, took: Duration) -> Result<(), ShellError> {
        if matches!(self.format, Format::Json | Format::Csv) && done.conflicts > 0 {
            let have = if done.conflicts == 1 { "has" } else { "have" };
            note(&format!(
                "warning: {} {have} siblings: each version is printed as a row; select \
                 sibling_count() to tell them apart",
                count_of_rows(done.conflicts as u64)
            ));
        }
        let rows = done.rows.map(count_of_rows);
        let took = HumanDuration(took);
        let text = match (rows, self.timing) {
            (Some(rows), Some(false)) => format!("({rows})"),
            (Some(rows), _) => format!("({rows}, {took})"),
            (None, Some(false)) => "(done)".to_owned(),
            (None, _) => format!("(done, {took})"),
        };
        if self.is_for_people() {
            self.output.data(&format!("{text}\n"))?;
        } else if self.timing == Some(true) {
            note(&text);
        }
        Ok(())
    }
}

/// Prints a response's warnings, and a notice if the coordinator has changed.
pub(super) fn report_metadata(answer: &Answer, home: &mut Option<Coordinator>) {
    let now = answer.coordinator;
    if let Some(before) = home.replace(now).filter(|before| before.host != now.host) {
        let (before, now) = (before.address, now.address);
        note(&format!("lost {before}, connected to {now}"));
    }
    answer.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
}

/// The table that a statement reads or writes.
fn table_of(statement: &Statement) -> Option<&Qualified> {
    match statement {
        Statement::Select(select) => Some(&select.table),
        Statement::Insert(insert) => Some(&insert.table),
        Statement::Update(update) => Some(&update.table),
        Statement::Delete(delete) => Some(&delete.table),
        _ => None,
    }
}

fn write_of(statement: &Statement) -> Option<BatchStatement> {
    match statement {
        Statement::Insert(insert) => Some(BatchStatement::Insert(insert.clone())),
        Statement::Update(update) => Some(BatchStatement::Update(update.clone())),
        Statement::Delete(delete) => Some(BatchStatement::Delete(delete.clone())),
        _ => None,
    }
}

/// Stores the last value of a page's column `context()` in `shown`, if the page has one.
pub(super) fn note_context(page: &Page, shown: &mut Option<Bytes>) {
    let place = page.columns.iter().position(|column| column.name == "context()");
    let cell = place.and_then(|place| page.lines.last()?.cells.get(place));
    if let Some(Cell::Value(Value::Blob(context))) = cell {
        *shown = Some(context.clone());
    }
}

pub(super) fn is_invalid(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.kind == ServerErrorKind::Invalid)
}
