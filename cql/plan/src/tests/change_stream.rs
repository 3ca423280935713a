//! Tests the plans of USING CHANGES AFTER, their positions and their errors.

mod events;

use std::num::NonZeroU32;

use bytes::Bytes;
use repair::changes::{ChangePosition, Cursor};
use ring::{StoreId, Token};
use schema::MetadataChange;
use wire::ErrorKind;

use crate::fixture::{Fixture, NOW_US, Sent, shown, specs};
use crate::{BindContext, ChangeStreamPlan, Plan, PlanError};

const FOLLOW: &str = "SELECT change_position() FROM t USING CHANGES AFTER ?";

/// Executes a statement that sets `cdc = true`, as the server does.
fn define_logged(fixture: &mut Fixture, text: &str) {
    let Ok(Plan::Schema(plan)) = fixture.plan(text) else { panic!("{text}") };
    assert_eq!(plan.warnings, [""; 0]);
    fixture.change(&MetadataChange::WithLog(Box::new(plan.change)));
}

fn logged() -> Fixture {
    let mut fixture = Fixture::new();
    define_logged(&mut fixture, "ALTER TABLE t WITH cdc = true");
    fixture
}

fn stream(plan: Result<Plan, PlanError>) -> ChangeStreamPlan {
    match plan {
        Ok(Plan::ReadChanges(plan)) => *plan,
        other => panic!("{other:?}"),
    }
}

fn progress() -> ChangePosition {
    ChangePosition {
        epoch: 3,
        cursors: [(StoreId(1), Cursor::after(7))].into(),
        ..ChangePosition::default()
    }
}

/// Returns the position that a statement gives after null.
fn position(fixture: &Fixture, text: &str) -> Bytes {
    let plan = stream(fixture.plan_with(text, &[Sent::Null]));
    assert_eq!(plan.read.position, None);
    plan.answer(&[], &progress(), false).unwrap().rows[0][0].clone().unwrap()
}

/// Returns the message of an error of the kind `Invalid`.
fn refusal(plan: Result<Plan, PlanError>) -> String {
    let error = plan.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
    error.to_string()
}

#[test]
fn a_change_position_of_any_age_continues_its_stream_or_a_part_of_it() {
    let fixture = logged();
    let sealed = position(&fixture, FOLLOW);
    let later = BindContext { wall_us: 2 * NOW_US, ..fixture.request() };
    let read = stream(fixture.plan_of(FOLLOW, &[Sent::Bytes(&sealed)], &later)).read;
    assert_eq!((read.position, read.tokens), (Some(progress()), Token::MIN..=Token::MAX));
    assert_eq!(fixture.prepare(FOLLOW).unwrap().table_epochs(), [(read.table.id, 0)]);

    let part = format!("{FOLLOW} WHERE token(k) > 5 AND token(k) <= 9");
    let plan = stream(fixture.plan_with(&part, &[Sent::Bytes(&sealed)]));
    assert_eq!(plan.read.tokens, Token::new(6)..=Token::new(9));
    let narrow = plan.answer(&[], &progress(), false).unwrap().rows[0][0].clone().unwrap();
    assert!(fixture.plan_with(&part, &[Sent::Bytes(&narrow)]).is_ok());
    for wider in [part.replace('5', "4"), part.replace('9', "10")] {
        let error = refusal(fixture.plan_with(&wider, &[Sent::Bytes(&narrow)]));
        assert!(error.starts_with("change position is invalid: it covers only the tokens from 6"));
    }
}

#[test]
fn a_change_position_is_refused_for_any_other_log() {
    let mut fixture = logged();
    let sealed = position(&fixture, FOLLOW);
    let check = |fixture: &Fixture, text: &str, sealed: &[u8], start: &str| {
        let error = refusal(fixture.plan_with(text, &[Sent::Bytes(sealed)]));
        assert!(error.starts_with(&format!("change position is {start}")), "{error}");
    };
    check(&fixture, FOLLOW, &sealed[1..], "invalid: it is damaged");
    check(&fixture, FOLLOW, &[], "invalid: it is damaged");
    let mut foreign = logged();
    foreign.snapshot.value.secrets.current.key = [8; 32];
    check(&foreign, FOLLOW, &sealed, "invalid: it is damaged, from another cluster");
    let of_bags = FOLLOW.replace("FROM t", "FROM bags");
    check(&fixture, &of_bags, &sealed, "invalid: it belongs to another table than app.bags");

    let behind = Fixture::new().plan_with(FOLLOW, &[Sent::Bytes(&sealed)]);
    assert_eq!(behind.unwrap_err().kind(), ErrorKind::Overloaded);

    fixture.change(&MetadataChange::Truncate { keyspace: "app".into(), name: "t".into() });
    check(&fixture, FOLLOW, &sealed, "too old: app.t was truncated");
    let sealed = position(&fixture, FOLLOW);
    fixture.define("ALTER TABLE t WITH cdc = false");
    check(&fixture, FOLLOW, &sealed, "too old: cdc was turned off, and app.t has no change log");
    define_logged(&mut fixture, "ALTER TABLE t WITH cdc = true");
    check(&fixture, FOLLOW, &sealed, "too old: app.t was truncated, or cdc was turned off");
}

#[test]
fn the_cdc_map_of_scylladb_turns_the_log_on_and_off() {
    let mut fixture = Fixture::new();
    let alter = |map: &str| format!("ALTER TABLE t WITH cdc = {{{map}}}");
    for map in ["'enabled': true", "'enabled': 'true', 'preimage': 'false', 'ttl': '86400'"] {
        define_logged(&mut fixture, &alter(map));
        assert!(fixture.plan_with(FOLLOW, &[Sent::Null]).is_ok());
        fixture.define(&alter("'enabled': false"));
        assert!(refusal(fixture.plan_with(FOLLOW, &[Sent::Null])).contains("has no change log"));
    }
    for map in ["", "'enabled': true, 'preimage': true", "'enabled': true, 'ttl': 9", "'on': 1"] {
        assert!(fixture.plan(&alter(map)).unwrap_err().to_string().contains("'enabled'"), "{map}");
    }
}

#[test]
fn a_page_of_changes_is_bounded_by_limit_page_size_and_width() {
    let fixture = logged();
    let wide = ["k"; 500].join(", ");
    for (selections, clause, page_size, limit) in [
        ("k", "", 0, 1_000),
        ("k", "LIMIT 7", 100, 7),
        ("k", "LIMIT 700", 100, 100),
        ("k", "LIMIT 70000", 0, 5_000),
        (wide.as_str(), "", 0, 500),
    ] {
        let text = format!("SELECT {selections} FROM t USING CHANGES AFTER null {clause}");
        let request = BindContext { page_size: NonZeroU32::new(page_size), ..fixture.request() };
        assert_eq!(stream(fixture.plan_of(&text, &[], &request)).read.limit, limit, "{clause}");
    }
}

#[test]
fn the_position_row_has_only_its_kind_and_its_position() {
    let fixture = logged();
    let page = |selections: &str| {
        let text = format!("SELECT {selections} FROM t USING CHANGES AFTER null");
        let rows = stream(fixture.plan(&text)).answer(&[], &progress(), false).unwrap();
        assert_eq!(rows.paging_state, None);
        shown(&rows.columns, |out| rows.write(out))
    };
    let all = page("*");
    let names = "k tags v w change_kind() change_id() change_position() change_is_repair() \
                 change_details()";
    assert_eq!(all.names().join(" "), names);
    let filled: Vec<_> = (0..9).filter(|at| all.rows[0][*at].is_some()).collect();
    assert_eq!((all.rows.len(), filled), (1, vec![4, 6]));
    assert_eq!(page("change_kind(), to_json(v), 5").texts(), ["position | null | null"]);
    assert_eq!(
        page("JSON change_kind() AS kind, token(k) AS t, v").texts(),
        [r#"{"kind": "position", "t": null, "v": null}"#]
    );
    let markers = specs(fixture.prepare(FOLLOW).unwrap().markers());
    assert_eq!(markers, [("[change_position]".to_owned(), types::CqlType::Blob)]);
}

#[test]
fn clauses_that_do_not_apply_to_changes_are_refused() {
    let mut fixture = logged();
    fixture.define("ALTER TABLE pairs WITH cdc = true");
    for (text, message) in [
        ("SELECT * FROM bags @", "no change log: run ALTER TABLE app.bags WITH cdc = true"),
        ("SELECT * FROM pairs @", "while a node ran an earlier release"),
        ("SELECT * FROM t @ WHERE k = 1", "only bounds on token()"),
        ("SELECT * FROM t @ WHERE v = 'x' ALLOW FILTERING", "only bounds on token()"),
        ("SELECT * FROM t @ WHERE token(k) > 5 AND token(k) <= 5", "is empty"),
        ("SELECT * FROM lines @ ORDER BY c", "combined with ORDER BY"),
        ("SELECT * FROM t @ GROUP BY k", "combined with GROUP BY"),
        ("SELECT * FROM t @ PER PARTITION LIMIT 1", "combined with PER PARTITION LIMIT"),
        ("SELECT * FROM t @ LIMIT 0", "LIMIT must be strictly positive"),
        ("SELECT * FROM t @ AND CONTEXT 0x01", "combined with USING CONTEXT"),
        ("SELECT * FROM t @ AND TTL 5", "USING TTL is not allowed in SELECT"),
        ("SELECT DISTINCT k FROM t @", "combined with DISTINCT"),
        ("SELECT max(w) + 1 FROM t @", "combined with an aggregate"),
        ("SELECT context() FROM t @", "combined with context()"),
        ("SELECT change_id(k) FROM t @", "nothing"),
        ("SELECT * FROM system.local @", "not allowed in SELECT from a system table"),
        ("DELETE FROM t @ WHERE k = 1", "USING CHANGES AFTER is not allowed in DELETE"),
        ("BEGIN BATCH @ DELETE FROM t WHERE k = 1; APPLY BATCH", "USING CHANGES AFTER"),
        ("SELECT change_kind() FROM t", "only allowed in a SELECT with USING CHANGES AFTER"),
        ("INSERT INTO t (k) VALUES (1) RETURNING change_id()", "only allowed in a SELECT with"),
        ("UPDATE t SET v = change_kind() WHERE k = 1", "change_kind"),
    ] {
        let error = refusal(fixture.plan(&text.replace('@', "USING CHANGES AFTER null")));
        assert!(error.contains(message), "{text}: {error}");
    }
    assert!(matches!(fixture.plan_with(FOLLOW, &[Sent::Unset]), Err(PlanError::Unset { .. })));
    let paged = BindContext { paging_state: Some(b"end"), ..fixture.request() };
    assert!(refusal(fixture.plan_of(FOLLOW, &[Sent::Null], &paged)).contains("no paging state"));
}
