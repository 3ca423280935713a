use ring::register::ChangeId;

use super::*;
use crate::testing::{
    after, alter_table, before_upgrade, create_table, drop_table, formed, golden, host, keyspace,
    member,
};
use crate::{Leaving, TableOptions};

fn replicated(replication_factor: u8) -> Strategy {
    Strategy::Simple { replication_factor }
}

fn set_cdc(value: bool) -> MetadataChange {
    let others = BTreeMap::from([(CDC.to_owned(), value.to_string())]);
    let alteration = Alteration::Options(TableOptions { others, ..TableOptions::default() });
    alter_table("t", alteration)
}

fn with_log(change: MetadataChange) -> MetadataChange {
    MetadataChange::WithLog(Box::new(change))
}

fn with_table(strategy: Strategy) -> ClusterMetadata {
    let keyspace = keyspace("app", strategy);
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    after(formed(), &[create, create_table(false)])
}

fn logged() -> ClusterMetadata {
    after(with_table(replicated(3)), &[with_log(set_cdc(true))])
}

fn log(value: &ClusterMetadata) -> ChangeLog {
    *value.change_logs.iter().next().unwrap()
}

fn new_disk(number: u8, store: u128) -> MetadataChange {
    MetadataChange::Join(Member { store: StoreId(store), ..member(number) })
}

fn position(value: &ClusterMetadata) -> ChangePosition {
    ChangePosition { epoch: value.epoch, ..ChangePosition::default() }
}

fn may_have_lost(value: &ClusterMetadata, position: &ChangePosition) -> bool {
    value.change_logs.may_have_lost(&log(value), position)
}

#[test]
fn an_option_from_an_earlier_release_has_no_log_until_it_is_set_again() {
    let silent = after(with_table(replicated(3)), &[set_cdc(true)]);
    assert!(silent.change_logs.is_empty());
    let MetadataChange::CreateTable { mut spec, default_conflict, .. } = create_table(true) else {
        unreachable!()
    };
    spec.options.insert(CDC.to_owned(), "true".to_owned());
    let create = MetadataChange::CreateTable { spec, default_conflict, if_not_exists: true };
    assert!(with_log(create.clone()).apply(&silent, ChangeId(1)).is_err(), "nothing changes");

    let altered = after(silent, &[with_log(set_cdc(true))]);
    assert!(!log(&altered).is_confirmed);
    assert!(
        log(&after(altered.clone(), &[MetadataChange::ConfirmLog(log(&altered).id)])).is_confirmed
    );
    assert!(log(&after(altered, &[drop_table(false), with_log(create)])).is_confirmed);
}

#[test]
fn truncate_begins_another_log_and_the_last_log_takes_the_format_with_it() {
    let truncate = MetadataChange::Truncate { keyspace: "app".to_owned(), name: "t".to_owned() };
    let truncated = after(logged(), &[truncate]);
    assert_eq!(truncated.change_logs.get(log(&logged()).id), None);
    assert_eq!((log(&truncated).id.since, log(&truncated).table_epoch), (truncated.epoch, 1));
    for end in [set_cdc(false), drop_table(false)] {
        let value = after(logged(), &[new_disk(3, 33), end]);
        assert_eq!(value.change_logs, ChangeLogs::default());
        assert!(before_upgrade(value).encode()[0] <= 4);
    }
}

#[test]
fn a_quorum_of_lost_logs_is_refused_unless_the_others_were_read_in_between() {
    let mut position = position(&logged());
    let one = after(logged(), &[new_disk(3, 33)]);
    let two = after(one.clone(), &[new_disk(2, 22)]);
    assert_eq!([&one, &two].map(|it| may_have_lost(it, &position)), [false, true]);
    position.cursors.insert(member(3).store, repair::changes::Cursor::after(5));
    one.forget_ended_stores(&mut position);
    assert!(position.cursors.is_empty() && !may_have_lost(&two, &position));
}

#[test]
fn a_store_that_was_silent_for_a_new_position_counts_as_one_lost_log() {
    let position = ChangePosition { guessed: [member(3).store].into(), ..position(&logged()) };
    let is_lost = |disk| may_have_lost(&after(logged(), &[disk]), &position);
    assert_eq!([new_disk(3, 33), new_disk(2, 22)].map(is_lost), [false, true]);
}

#[test]
fn a_log_that_was_handed_over_is_lost_only_up_to_its_trimmed_entries() {
    let (host, store) = (host(4), member(4).store);
    let leaving = MetadataChange::SetLeaving { host, leaving: Some(Leaving::Decommissioning) };
    let join = [MetadataChange::SetWeight { host, weight: 0 }, MetadataChange::Join(member(4))];
    let before = after(after(logged(), &join), &[leaving, new_disk(3, 33)]);
    let lost = LostEntries::new([(log(&before).id, 100)]);
    let handed = after(before.clone(), &[MetadataChange::LeftWithLogs { host, store, lost }]);
    let gone = after(before, &[MetadataChange::Left { host }]);
    let at = |number| ChangePosition {
        cursors: [(store, repair::changes::Cursor::after(number))].into(),
        ..position(&logged())
    };
    assert_eq!([99, 100].map(|number| may_have_lost(&handed, &at(number))), [true, false]);
    assert!(may_have_lost(&gone, &at(100)));
}

#[test]
fn lost_entries_of_many_logs_are_an_upper_bound() {
    let id = |table| LogId { table: TableId(table), since: 1 };
    let lost = LostEntries::new((1..=20).map(|table| (id(table), table.into())));
    assert_eq!([20, 13, 12, 1].map(|table| lost.until(id(table))), [20, 13, 12, 12]);
}

#[test]
fn a_position_from_before_the_listed_stores_is_refused() {
    let disks: Vec<_> = (200..=264).map(|store| new_disk(3, store)).collect();
    let value = after(logged(), &disks);
    assert_eq!(value.change_logs.ended.len(), ENDED_MAX);
    assert_eq!(value.change_logs.forgotten_epoch, logged().epoch + 1);
    let unlimited = ChangeLog { copies: u16::MAX, ..log(&value) };
    assert!(value.change_logs.may_have_lost(&unlimited, &position(&logged())));
    assert!(!may_have_lost(&value, &position(&value)));
}

#[test]
fn a_write_under_an_earlier_replication_factor_has_fewer_logs() {
    let before = after(with_table(replicated(1)), &[with_log(set_cdc(true))]);
    let mut raised = before.clone();
    raised.schema_mut().keyspaces.get_mut("app").unwrap().strategy = replicated(3);
    let raised = after(raised, &[MetadataChange::ConfirmLog(log(&before).id)]);
    let value = after(raised.clone(), &[new_disk(3, 33)]);
    assert_eq!([&before, &raised].map(|it| may_have_lost(&value, &position(it))), [true, false]);
}

#[test]
fn local_quorum_counts_in_data_centers_with_several_replicas() {
    let copies = |factors: &[u8]| {
        let mut value = logged();
        let factors = (0..).zip(factors).map(|(at, factor)| (format!("dc{at}"), *factor)).collect();
        let keyspace = value.schema_mut().keyspaces.get_mut("app").unwrap();
        keyspace.strategy = Strategy::NetworkTopology(factors);
        value.copies_of("app")
    };
    assert_eq!([&[3, 3][..], &[5, 1], &[1, 1], &[1], &[5, 0]].map(copies), [2, 3, 2, 1, 3]);
}

#[test]
fn format_9_is_stable() {
    let value = after(before_upgrade(logged()), &[new_disk(3, 33)]);
    let bytes = golden(include_str!("../../golden/metadata-9.hex"));
    assert_eq!(value.encode(), bytes);
    assert_eq!(ClusterMetadata::decode(&bytes), Ok(value));
}
