//! Tests SELECTs that use secondary indexes, against a model of the server's searches.

mod contexts;
mod equivalence;
mod nearest;
mod planning;
mod pushdown;
mod rounds;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use repair::version::{Minter, SafeRule, Siblings, stamp};
use ring::StoreId;
use schema::{
    Analyzer, Index, IndexClass, IndexId, IndexSearch, IndexTarget, Indexer, ReplicaMutation,
    RowCopy, RowKey, Snapshot, Table,
};

use crate::fixture::{Fixture, Sent, changes_of, shown};
use crate::{BindContext, PageOp, Plan, ReadPartitionPlan, Round};

/// The table `app.x` and its rows.
struct Indexed {
    fixture: Fixture,
    rows: BTreeMap<Bytes, RowCopy>,
    /// Every value that was merged into a row, as a replica's commit loop sees it.
    operands: Vec<(Bytes, Bytes)>,
}

/// How the model of the server answers rounds.
#[derive(Debug, Clone, Copy)]
struct Server {
    /// The number of stored rows that a round examines.
    step: usize,
    /// Selects one of the plan's searches. Without it, all rows are returned.
    search: Option<usize>,
    /// Selects the rows that are returned although they do not match, like a stale entry does.
    stale: u8,
    /// Whether a static row that lies before the round's range is returned too.
    repeats_static: bool,
    /// Whether a round resumes after a key that is not a row.
    stops_between_rows: bool,
    /// Whether the page's pushdown is evaluated on each round.
    evaluates: bool,
}

const PLAIN: Server = Server {
    step: 100,
    search: None,
    stale: 0,
    repeats_static: false,
    stops_between_rows: false,
    evaluates: false,
};
const SEARCHING: Server = Server { search: Some(0), ..PLAIN };

impl Indexed {
    /// Creates the table. Its columns may use the type `pair`.
    fn new(columns: &str, options: &str) -> Self {
        let mut fixture = Fixture::new();
        fixture.define("CREATE TYPE app.pair (a int, b text)");
        fixture.define(&format!("CREATE TABLE app.x ({columns}) {options}"));
        Self { fixture, rows: BTreeMap::new(), operands: Vec::new() }
    }

    fn table(&self) -> &Table {
        self.fixture.snapshot.table("app", "x").unwrap()
    }

    /// Adds an index. `adjust` sets its options. The indexes are numbered from 0.
    fn index_with(&mut self, column: &str, class: IndexClass, adjust: impl FnOnce(&mut Index)) {
        let number = self.table().indexes.len();
        let column = self.table().column(column).unwrap();
        let mut index = Index {
            id: IndexId(number.try_into().unwrap()),
            name: format!("index_{number:02}"),
            column: column.id,
            ty: column.ty.clone(),
            target: IndexTarget::Whole,
            class,
            analyzer: Analyzer::default(),
            similarity: None,
            options: BTreeMap::new(),
        };
        adjust(&mut index);
        let mut value = self.fixture.snapshot.value.clone();
        let keyspace = value.schema_mut().keyspaces.get_mut("app").unwrap();
        keyspace.tables.get_mut("x").unwrap().indexes.push(index);
        self.fixture.snapshot = Snapshot::new(value).unwrap();
    }

    fn index(&mut self, column: &str, class: IndexClass, target: IndexTarget) {
        self.index_with(column, class, |index| index.target = target);
    }

    /// Executes a write that has seen no other write.
    fn write(&mut self, text: &str) {
        self.write_with(text, false);
    }

    /// Executes a write. If `supersedes` is set, it has seen all earlier writes of its rows.
    fn write_with(&mut self, text: &str, supersedes: bool) {
        let number = i64::try_from(self.operands.len()).unwrap();
        let request = self.fixture.request();
        let request = BindContext { write_time_us: request.write_time_us + number, ..request };
        let plan = self.fixture.plan_of(text, &[], &request);
        assert!(plan.is_ok(), "{text}: {plan:?}");
        let conflict = self.table().conflict;
        for change in changes_of(plan).writes.into_iter().flat_map(|write| write.changes) {
            let key = change.change.key().clone();
            let row = self.rows.entry(key.clone()).or_insert_with(|| RowCopy::new(conflict));
            let operand = match change.change {
                ReplicaMutation::Cells { operand, .. } => operand,
                ReplicaMutation::Versioned { mut write, .. } => {
                    // An UPDATE cannot supersede siblings that differ in other columns.
                    let has_one_base =
                        |row: &&Siblings| conflict.is_merge() || row.versions().len() == 1;
                    let local = row.as_siblings().filter(|_| supersedes).filter(has_one_base);
                    write.context = local.map(|row| row.vector().clone()).unwrap_or_default();
                    let store = StoreId(self.operands.len() as u128);
                    let mut minter = Minter { store, epochs: || 1, rule: SafeRule };
                    stamp(local, &write, &mut minter).unwrap().row.encode().into()
                }
            };
            row.merge(&RowCopy::decode(conflict, &operand).unwrap());
            self.operands.push((key, operand));
        }
    }

    fn plan(&self, text: &str) -> ReadPartitionPlan {
        self.plan_of(text, &[], &self.fixture.request())
    }

    fn plan_of(
        &self,
        text: &str,
        values: &[Sent<'_>],
        request: &BindContext<'_>,
    ) -> ReadPartitionPlan {
        match self.fixture.plan_of(text, values, request) {
            Ok(Plan::ReadPartition(plan)) => *plan,
            other => panic!("{text}: {other:?}"),
        }
    }

    fn refusal(&self, text: &str) -> String {
        self.fixture.plan(text).map(drop).expect_err(text).to_string()
    }

    fn terms(&self, index: IndexId, key: &Bytes, value: &Bytes) -> BTreeSet<Vec<u8>> {
        let indexer = Indexer::new(self.table(), self.table().index(index).unwrap()).unwrap();
        let mut terms = BTreeSet::new();
        indexer.terms(key, value, &mut |term| _ = terms.insert(term.to_vec())).unwrap();
        terms
    }

    /// Returns the keys of the rows that have a term of the search.
    fn matches(&self, search: &IndexSearch) -> BTreeSet<Bytes> {
        let is_match = |(key, row): &(&Bytes, &RowCopy)| {
            let terms = self.terms(search.index, key, &row.encode().into());
            terms.iter().any(|term| search.contains(term))
        };
        self.rows.iter().filter(is_match).map(|(key, _)| key.clone()).collect()
    }

    /// Answers a round with the `matches`, or with all rows if there is no search.
    fn answer(
        &self,
        round: &Round,
        matches: Option<&BTreeSet<Bytes>>,
        server: Server,
    ) -> (Vec<(Bytes, RowCopy)>, Option<Bytes>) {
        let static_row = |key: &Bytes| -> Bytes {
            RowKey::read(key.clone()).unwrap().partition().static_row().into()
        };
        let inside = self.rows.keys().enumerate().filter(|(_, key)| round.range.contains(key));
        let inside: Vec<_> = inside.collect();
        let examined = &inside[..inside.len().min(server.step)];
        let matches = matches.filter(|_| !round.is_static());
        let mut keys = BTreeSet::new();
        for (at, key) in examined.iter().copied() {
            let is_match = |all: &BTreeSet<_>| all.contains(key) || all.contains(&static_row(key));
            if matches.is_none_or(is_match) || server.stale >> (at % 8) & 1 == 1 {
                keys.insert(key.clone());
                let is_sent = |key: &Bytes| server.repeats_static || round.range.contains(key);
                keys.extend(Some(static_row(key)).filter(is_sent));
            }
        }
        let last = examined.last().filter(|_| examined.len() < inside.len());
        let end = if server.stops_between_rows { &[0][..] } else { &[] };
        let rows =
            keys.into_iter().filter_map(|key| Some((key.clone(), self.rows.get(&key)?.clone())));
        (rows.collect(), last.map(|(_, key)| [key, end].concat().into()))
    }

    /// Executes the rounds of a page. If `is_late` is set, the page ends as early as it can.
    fn read(&self, plan: ReadPartitionPlan, server: Server, is_late: bool) -> PageOp {
        let ReadPartitionPlan { mut page, searches, table, .. } = plan;
        let search = server.search.and_then(|at| searches.get(at.checked_rem(searches.len())?));
        let matches = search.map(|search| self.matches(search));
        for _ in 0..1_000 {
            let Some(round) = page.next_round() else { return page };
            let (mut rows, resume_after) = self.answer(&round, matches.as_ref(), server);
            if server.evaluates {
                pushdown::evaluate(&table, &mut page, &mut rows);
            }
            page.on_rows(rows, resume_after).unwrap();
            if is_late && page.is_searching() {
                page.on_late();
            }
        }
        panic!("too many rounds");
    }

    /// Returns the rows of all pages as text.
    fn pages(&self, text: &str, size: u32, server: Server, is_late: bool) -> Vec<Vec<String>> {
        let (mut pages, mut state) = (Vec::new(), None::<Vec<u8>>);
        while pages.is_empty() || state.is_some() {
            assert!(pages.len() < 1_000, "too many pages");
            let page = self.read(self.fixture.page(text, size, state.as_deref()), server, is_late);
            state = page.clone().finish().paging_state().map(<[u8]>::to_vec);
            pages.push(texts(page));
        }
        pages
    }

    /// Returns the sorted result of `SELECT k FROM x WHERE …`, which must use an index unless it
    /// has ALLOW FILTERING.
    fn found(&self, relations: &str, values: &[Sent<'_>]) -> String {
        let text = format!("SELECT k FROM x WHERE {relations}");
        let plan = self.plan_of(&text, values, &self.fixture.request());
        assert!(!plan.searches.is_empty() || text.ends_with("ALLOW FILTERING"), "{text}");
        let mut rows = texts(self.read(plan, SEARCHING, false));
        rows.sort();
        rows.join(" ")
    }
}

fn texts(page: PageOp) -> Vec<String> {
    let page = page.finish();
    shown(page.columns(), |out| page.write(out).unwrap()).texts()
}
