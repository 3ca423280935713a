//! Tests how a batch with conditions is split into the partitions of a transaction.

use std::sync::Arc;

use super::{ACTOR, MODES, Replica, batch};
use crate::fixture::{NOW_US, Sent, values};
use crate::{BindContext, Decision, FoundRows, Plan, PlanError, TransactionPlan, bind_batch};

fn create(key: usize) -> String {
    format!("INSERT INTO x (k, c, w) VALUES ({key}, 1, 50) IF NOT EXISTS")
}

fn update(key: usize, assignment: &str, condition: &str) -> String {
    format!("UPDATE x SET {assignment} WHERE k = {key} AND c = 1 IF {condition}")
}

fn transaction(plan: Result<Plan, PlanError>) -> TransactionPlan {
    match plan {
        Ok(Plan::Transaction(plan)) => *plan,
        other => panic!("{other:?}"),
    }
}

#[test]
fn all_partitions_change_or_none() {
    let transfer = batch(&[&update(1, "w -= 30", "w >= 30"), &update(2, "w += 30", "EXISTS")]);
    for mode in MODES {
        Replica::new(mode).check(&[
            (&transfer, "false | [0, 1]"),
            (&batch(&[&create(1), &create(2)]), "true | []"),
            (&transfer, "true | []"),
            (&transfer, "false | [0]"),
            ("SELECT w FROM x WHERE k = 1 AND c = 1", "20"),
            ("SELECT w FROM x WHERE k = 2 AND c = 1", "80"),
        ]);
    }
}

#[test]
fn the_result_names_each_statement_with_a_false_condition() {
    let on_one_row = batch(&[
        "DELETE FROM x WHERE k = 3",
        &update(1, "v = 'a'", "w = 50 AND v = null"),
        &create(2),
        &update(1, "v = 'b'", "w = 50 AND s = 1"),
        "CHECK x WHERE k = 1 AND c = 1 IF w = 0 AND v = 'c'",
        "CHECK x WHERE k = 2 AND c = 1 IF NOT EXISTS",
        "CHECK x WHERE k = 1 AND c = 1 IF w > 0",
    ]);
    for mode in MODES {
        Replica::new(mode).check(&[
            (&batch(&[&create(1), &create(2)]), "true | []"),
            (&on_one_row, "false | [2, 3, 4, 5]"),
        ]);
    }
}

#[test]
fn a_partition_is_a_table_with_a_partition_key() {
    let replica = Replica::new("lww");
    let plan = |other: &str| replica.plan(&batch(&[other, &create(1)]), &[]);
    assert!(matches!(plan("DELETE FROM x WHERE k = 1 AND c = 2"), Ok(Plan::Conditional(_))));
    for (other, table) in [("DELETE FROM x WHERE k = 2", "x"), ("DELETE FROM t WHERE k = 1", "t")] {
        let plan = transaction(plan(other));
        let [one, two] = plan.partitions() else { panic!("{plan:?}") };
        assert!(one.partition() < two.partition());
        assert_eq!(plan.first().table().name, table);
        assert!(plan.first().conditions.is_empty());
    }
}

#[test]
fn a_transaction_has_at_most_32_partitions_and_one_mebibyte() {
    for mode in MODES {
        let mut replica = Replica::new(mode);
        let creations: Vec<_> = (0..33).map(create).collect();
        let creations: Vec<_> = creations.iter().map(String::as_str).collect();
        assert!(replica.run(&batch(&creations)).contains("at most 32 CQL partitions"));
        let again = "CHECK x WHERE k = 0 AND c = 2 IF NOT EXISTS";
        assert_eq!(replica.run(&batch(&[&creations[..32].join("; "), again])), "true | []");

        let text = batch(&[&update(1, "v = ?", "EXISTS"), &update(2, "v = ?", "EXISTS")]);
        let value = vec![b'a'; 513 << 10];
        assert_eq!(replica.run_with(&text, &[Sent::Bytes(&value[..500 << 10]); 2]), "true | []");
        let refusal = replica.run_with(&text, &[Sent::Bytes(&value); 2]);
        assert!(refusal.ends_with("the limit is 1048576"), "{mode}: {refusal}");
    }
}

#[test]
fn other_keyspaces_counters_and_transfers_to_oneself_are_refused() {
    let mut replica = Replica::new("merge");
    for definition in [
        "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
        "CREATE KEYSPACE far WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE far.t (k int PRIMARY KEY)",
    ] {
        replica.fixture.define(definition);
    }
    let twice = [update(2, "w -= 1", "w > 0"), update(2, "w += 1", "w >= 0")].join("; ");
    for (others, phrase) in [
        ("DELETE FROM far.t WHERE k = 1", "cannot span several keyspaces"),
        ("DELETE FROM hits WHERE k = 1", "not supported on counter tables"),
        (twice.as_str(), "compute w in the same row"),
    ] {
        let text = batch(&[&create(1), others]);
        let refusal = replica.plan(&text, &[]).expect_err(&text);
        assert_eq!(refusal.kind(), wire::ErrorKind::Invalid);
        assert!(refusal.to_string().contains(phrase), "{text}: {refusal}");
    }
}

#[test]
fn every_node_binds_generated_keys_alike() {
    let texts = [
        "INSERT INTO ids (id, other) VALUES (uuid(), uuid()) IF NOT EXISTS",
        "INSERT INTO ids (id, other) VALUES (uuid(), now())",
        "INSERT INTO ids (id) VALUES (now())",
    ];
    let mut fixture = Replica::new("lww").fixture;
    fixture.define("CREATE TABLE app.ids (id uuid PRIMARY KEY, other uuid)");
    let statements = texts.map(|text| (Arc::new(fixture.prepare(text).unwrap()), values(&[])));
    let rows_of = |plan: TransactionPlan| {
        assert_eq!(plan.partitions().len(), texts.len());
        let mut written = Vec::new();
        for partition in plan.partitions() {
            let decision = partition.decide(&FoundRows::default(), NOW_US, NOW_US, ACTOR);
            let Ok(Decision::Applied { rows, .. }) = decision else { panic!("{decision:?}") };
            assert!(rows[0].0.starts_with(partition.partition().as_bytes()));
            written.extend(rows);
        }
        written
    };
    let bound = |request: &BindContext<'_>| {
        let of_text = fixture.plan_of(&batch(&texts), &[], request);
        let of_protocol = bind_batch(wire::BatchKind::Logged, &statements, request);
        [of_text, of_protocol].map(transaction).map(rows_of)
    };
    let request = fixture.request();
    assert_eq!(bound(&request), bound(&BindContext { now_us: 7, ..request }));
    assert_ne!(bound(&request), bound(&BindContext { operation: 1 << 16, ..request }));
}
