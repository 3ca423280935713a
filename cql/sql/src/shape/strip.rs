//! Replaces the values in a syntax tree by `?`, in place.
//!
//! A collection literal and the list after IN each become one marker, whatever their length.

use crate::{
    Assignment, Attribute, Change, Check, Condition, Delete, InList, Insert, Marker, Name, OrderBy,
    Qualified, Relation, Select, Selection, Selector, Subject, Target, Term, TermKind, Test,
    Update, Using,
};

const MARKER: Marker = Marker { name: None, index: 0 };

pub(super) fn select<'a>(it: &'a mut Select, keyspace: Option<&str>) -> &'a Select {
    qualify(&mut it.table, keyspace);
    selections(&mut it.selections);
    using(&mut it.using);
    relations(&mut it.relations);
    it.group_by.iter_mut().for_each(selector);
    for order in &mut it.order_by {
        if let OrderBy::Nearest { to, .. } = order {
            term(to);
        }
    }
    it.per_partition_limit.iter_mut().chain(&mut it.limit).for_each(term);
    it
}

pub(super) fn insert<'a>(it: &'a mut Insert, keyspace: Option<&str>) -> &'a Insert {
    qualify(&mut it.table, keyspace);
    it.values.iter_mut().for_each(term);
    using(&mut it.using);
    selections(&mut it.returning);
    it
}

pub(super) fn update<'a>(it: &'a mut Update, keyspace: Option<&str>) -> &'a Update {
    qualify(&mut it.table, keyspace);
    using(&mut it.using);
    for Assignment { target: to, change } in &mut it.assignments {
        let (Change::Set(of) | Change::Add(of) | Change::Subtract(of) | Change::Prepend(of)) =
            change;
        target(to);
        term(of);
    }
    relations(&mut it.relations);
    it.condition.iter_mut().for_each(condition);
    selections(&mut it.returning);
    it
}

pub(super) fn delete<'a>(it: &'a mut Delete, keyspace: Option<&str>) -> &'a Delete {
    qualify(&mut it.table, keyspace);
    it.targets.iter_mut().for_each(target);
    using(&mut it.using);
    relations(&mut it.relations);
    it.condition.iter_mut().for_each(condition);
    selections(&mut it.returning);
    it
}

pub(super) fn check<'a>(it: &'a mut Check, keyspace: Option<&str>) -> &'a Check {
    qualify(&mut it.table, keyspace);
    relations(&mut it.relations);
    condition(&mut it.condition);
    it
}

fn qualify(table: &mut Qualified, keyspace: Option<&str>) {
    if table.keyspace.is_none() {
        table.keyspace = keyspace.map(Name::new);
    }
}

fn using(using: &mut Using) {
    for attribute in &mut using.attributes {
        match attribute {
            Attribute::Ttl(it)
            | Attribute::Expiry(it)
            | Attribute::Timestamp(it)
            | Attribute::Context(it)
            | Attribute::ChangesAfter(it)
            | Attribute::IdempotencyKey(it) => term(it),
            Attribute::Consistency(..) => {}
        }
    }
}

fn target(target: &mut Target) {
    match target {
        Target::Element { key, .. } => term(key),
        Target::Column(_) | Target::Field { .. } => {}
    }
}

fn condition(condition: &mut Condition) {
    match condition {
        Condition::All(all) => relations(all),
        Condition::Exists | Condition::NotExists => {}
    }
}

fn relations(relations: &mut [Relation]) {
    for Relation { subject, test, .. } in relations {
        match subject {
            Subject::Element { key, .. } => term(key),
            Subject::Column(_) | Subject::Tuple(_) | Subject::Token(_) | Subject::Field { .. } => {}
        }
        match test {
            Test::Compare(_, it) | Test::Contains(it) | Test::ContainsKey(it) | Test::Like(it) => {
                term(it);
            }
            Test::In(list) | Test::NotIn(list) => *list = InList::Marker(MARKER),
            Test::IsNull | Test::IsNotNull => {}
        }
    }
}

fn selections(selections: &mut [Selection]) {
    for selection in selections {
        selector(&mut selection.selector);
    }
}

fn selector(it: &mut Selector) {
    let is_collection =
        matches!(it, Selector::List(_) | Selector::Set(_) | Selector::Map(_) | Selector::Fields(_));
    if is_collection && !it.has(&|part| matches!(part, Selector::Column(_))) {
        *it = Selector::Term(TermKind::Marker(MARKER).into());
    }
    match it {
        Selector::All | Selector::Column(_) | Selector::CountRows => {}
        Selector::Term(of) => term(of),
        Selector::Call { arguments: of, .. }
        | Selector::List(of)
        | Selector::Set(of)
        | Selector::Tuple(of) => of.iter_mut().for_each(selector),
        Selector::Cast { selector: of, .. }
        | Selector::Hinted { selector: of, .. }
        | Selector::Field { of, .. }
        | Selector::Negated(of) => selector(of),
        Selector::Element { of, key } => {
            selector(of);
            term(key);
        }
        Selector::Slice { of, from, to } => {
            selector(of);
            from.iter_mut().chain(to).for_each(term);
        }
        Selector::Map(pairs) => pairs.iter_mut().flat_map(|(key, of)| [key, of]).for_each(selector),
        Selector::Fields(fields) => fields.iter_mut().map(|(_, of)| of).for_each(selector),
        Selector::Arithmetic { left, right, .. } => {
            selector(left);
            selector(right);
        }
    }
}

fn term(it: &mut Term) {
    match &mut it.kind {
        TermKind::Literal(_)
        | TermKind::Marker(_)
        | TermKind::List(_)
        | TermKind::Set(_)
        | TermKind::Map(_)
        | TermKind::Fields(_) => it.kind = TermKind::Marker(MARKER),
        TermKind::Tuple(of) | TermKind::Call { arguments: of, .. } => of.iter_mut().for_each(term),
        TermKind::Cast { term: of, .. }
        | TermKind::Hinted { term: of, .. }
        | TermKind::Negated(of) => term(of),
        TermKind::Arithmetic { left, right, .. } => {
            term(left);
            term(right);
        }
    }
}
