//! Collects a statement's bind markers.
//!
//! The response to PREPARE uses them to report the number and names of the statement's values.

use crate::{
    Alteration, Assignment, Attribute, Batch, BatchStatement, Change, Check, Condition, Delete,
    InList, Insert, Marker, OrderBy, Relation, Select, Selection, Selector, Statement, Subject,
    Target, Term, TermKind, Test, Update, Using,
};

impl Statement {
    /// Returns the statement's bind markers in source order.
    pub fn markers(&self) -> Vec<&Marker> {
        let mut found = MarkerCollector(Vec::new());
        match self {
            Self::Select(select) => found.in_select(select),
            Self::Insert(insert) => found.in_insert(insert),
            Self::Update(update) => found.in_update(update),
            Self::Delete(delete) => found.in_delete(delete),
            Self::Check(check) => found.in_check(check),
            Self::Batch(batch) => found.in_batch(batch),
            Self::AlterTable(alter) => {
                if let Alteration::Drop { timestamp, .. } = &alter.alteration {
                    found.in_terms(timestamp);
                }
            }
            Self::CreateView(create) => {
                found.in_selections(&create.selections);
                found.in_relations(&create.relations);
            }
            Self::CreateKeyspace(_)
            | Self::AlterKeyspace(_)
            | Self::DropKeyspace(_)
            | Self::CreateTable(_)
            | Self::DropTable(_)
            | Self::CreateType(_)
            | Self::AlterType(_)
            | Self::DropType(_)
            | Self::CreateIndex(_)
            | Self::DropIndex(_)
            | Self::AlterView(_)
            | Self::DropView(_)
            | Self::Truncate(_)
            | Self::Use(_)
            | Self::Unsupported { .. }
            | Self::Describe(_)
            | Self::Role(_) => {}
        }
        found.0
    }
}

/// The markers found so far.
struct MarkerCollector<'a>(Vec<&'a Marker>);

impl<'a> MarkerCollector<'a> {
    fn in_select(&mut self, select: &'a Select) {
        self.in_selections(&select.selections);
        if !select.is_using_last {
            self.in_using(&select.using);
        }
        self.in_relations(&select.relations);
        for selector in &select.group_by {
            self.in_selector(selector);
        }
        for order in &select.order_by {
            if let OrderBy::Nearest { to, .. } = order {
                self.in_term(to);
            }
        }
        self.in_terms(&select.per_partition_limit);
        self.in_terms(&select.limit);
        if select.is_using_last {
            self.in_using(&select.using);
        }
    }

    fn in_insert(&mut self, insert: &'a Insert) {
        self.in_terms(&insert.values);
        self.in_using(&insert.using);
        self.in_selections(&insert.returning);
    }

    fn in_update(&mut self, update: &'a Update) {
        self.in_using(&update.using);
        self.in_assignments(&update.assignments);
        self.in_relations(&update.relations);
        self.in_condition(update.condition.as_ref());
        self.in_selections(&update.returning);
    }

    fn in_delete(&mut self, delete: &'a Delete) {
        for target in &delete.targets {
            self.in_target(target);
        }
        self.in_using(&delete.using);
        self.in_relations(&delete.relations);
        self.in_condition(delete.condition.as_ref());
        self.in_selections(&delete.returning);
    }

    fn in_check(&mut self, check: &'a Check) {
        self.in_relations(&check.relations);
        self.in_condition(Some(&check.condition));
    }

    fn in_batch(&mut self, batch: &'a Batch) {
        self.in_using(&batch.using);
        for statement in &batch.statements {
            match statement {
                BatchStatement::Insert(insert) => self.in_insert(insert),
                BatchStatement::Update(update) => self.in_update(update),
                BatchStatement::Delete(delete) => self.in_delete(delete),
                BatchStatement::Check(check) => self.in_check(check),
            }
        }
        if batch.is_one_insert {
            // All rows have the same markers for TTL, EXPIRY and TIMESTAMP.
            self.0.sort_by_key(|marker| marker.index);
            self.0.dedup_by_key(|marker| marker.index);
        }
    }

    fn in_using(&mut self, using: &'a Using) {
        for attribute in &using.attributes {
            match attribute {
                Attribute::Ttl(term)
                | Attribute::Expiry(term)
                | Attribute::Timestamp(term)
                | Attribute::Context(term)
                | Attribute::ChangesAfter(term)
                | Attribute::IdempotencyKey(term) => {
                    self.in_term(term);
                }
                Attribute::Consistency(..) => {}
            }
        }
    }

    fn in_selections(&mut self, selections: &'a [Selection]) {
        for selection in selections {
            self.in_selector(&selection.selector);
        }
    }

    fn in_selector(&mut self, selector: &'a Selector) {
        match selector {
            Selector::All | Selector::Column(_) | Selector::CountRows => {}
            Selector::Call { arguments, .. } => {
                for argument in arguments {
                    self.in_selector(argument);
                }
            }
            Selector::Cast { selector: of, .. } | Selector::Field { of, .. } => {
                self.in_selector(of);
            }
            Selector::Element { of, key } => {
                self.in_selector(of);
                self.in_term(key);
            }
            Selector::Term(term) => self.in_term(term),
            Selector::Slice { of, from, to } => {
                self.in_selector(of);
                self.in_terms(from.iter().chain(to));
            }
            Selector::List(of) | Selector::Set(of) | Selector::Tuple(of) => {
                for of in of {
                    self.in_selector(of);
                }
            }
            Selector::Map(pairs) => {
                pairs.iter().flat_map(|(key, of)| [key, of]).for_each(|of| self.in_selector(of));
            }
            Selector::Fields(fields) => fields.iter().for_each(|(_, of)| self.in_selector(of)),
            Selector::Hinted { selector: of, .. } | Selector::Negated(of) => self.in_selector(of),
            Selector::Arithmetic { left, right, .. } => {
                self.in_selector(left);
                self.in_selector(right);
            }
        }
    }

    fn in_assignments(&mut self, assignments: &'a [Assignment]) {
        for Assignment { target, change } in assignments {
            self.in_target(target);
            let (Change::Set(term)
            | Change::Add(term)
            | Change::Subtract(term)
            | Change::Prepend(term)) = change;
            self.in_term(term);
        }
    }

    fn in_target(&mut self, target: &'a Target) {
        if let Target::Element { key, .. } = target {
            self.in_term(key);
        }
    }

    fn in_condition(&mut self, condition: Option<&'a Condition>) {
        if let Some(Condition::All(relations)) = condition {
            self.in_relations(relations);
        }
    }

    fn in_relations(&mut self, relations: &'a [Relation]) {
        for relation in relations {
            if let Subject::Element { key, .. } = &relation.subject {
                self.in_term(key);
            }
            match &relation.test {
                Test::Compare(_, term)
                | Test::Contains(term)
                | Test::ContainsKey(term)
                | Test::Like(term) => self.in_term(term),
                Test::In(InList::Terms(terms)) | Test::NotIn(InList::Terms(terms)) => {
                    self.in_terms(terms);
                }
                Test::In(InList::Marker(marker)) | Test::NotIn(InList::Marker(marker)) => {
                    self.0.push(marker);
                }
                Test::IsNull | Test::IsNotNull => {}
            }
        }
    }

    fn in_terms(&mut self, terms: impl IntoIterator<Item = &'a Term>) {
        for term in terms {
            self.in_term(term);
        }
    }

    fn in_term(&mut self, term: &'a Term) {
        match &term.kind {
            TermKind::Literal(_) => {}
            TermKind::Marker(marker) => self.0.push(marker),
            TermKind::List(terms)
            | TermKind::Set(terms)
            | TermKind::Tuple(terms)
            | TermKind::Call { arguments: terms, .. } => self.in_terms(terms),
            TermKind::Map(pairs) => {
                for (key, value) in pairs {
                    self.in_terms([key, value]);
                }
            }
            TermKind::Fields(fields) => self.in_terms(fields.iter().map(|(_, value)| value)),
            TermKind::Cast { term, .. }
            | TermKind::Hinted { term, .. }
            | TermKind::Negated(term) => self.in_term(term),
            TermKind::Arithmetic { left, right, .. } => self.in_terms([&**left, &**right]),
        }
    }
}
