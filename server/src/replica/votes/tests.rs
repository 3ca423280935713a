use ring::{HostId, Token};
use schema::{Conflict, RowKey};
use uuid::Uuid;

use super::*;
use crate::fixture::{cell_bytes, open_store, running_replica};
use crate::store::simulated::{MemoryDisk, Room};

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 1, epoch: 2 };
const GROUP: GroupId = GroupId { table: 1, table_epoch: 2, partition: 3 };

fn replica(disk: &MemoryDisk) -> Replica {
    running_replica(open_store(disk, 7))
}

fn ballot(counter: u64) -> Ballot {
    Ballot { since: 4, counter, host: HostId(Uuid::from_u128(5)), store: StoreId(6) }
}

fn key() -> RowKey {
    RowKey::new(TABLE_EPOCH, Token::new(0), b"k", &[])
}

fn accept(counter: u64, commits: bool) -> Vote {
    let rows = RowList::from_iter([(Bytes::from(key()), cell_bytes(1, 1, "v"))]);
    let value = ProposedRows { created_us: 0, rows: rows.into_body() };
    let proposal = Proposal { ballot: ballot(counter), sequence: 0, key: "k".into(), value };
    Vote::Accept { proposal, is_established: true, progress: Progress::default(), commits }
}

#[tokio::test]
async fn a_proposal_reaches_the_row_only_with_a_vote_that_chooses_it() {
    let replica = replica(&MemoryDisk::new());
    let has_row = || replica.reader().fetch(Conflict::Lww, &key()).unwrap().is_some();
    replica.vote(GROUP, accept(2, false), |_| true).await.unwrap();
    let rejected = replica.vote(GROUP, accept(1, true), |_| true).await;
    assert_eq!(rejected, Err(VoteFailure::Rejected(ballot(2))));
    assert_eq!(replica.vote(GROUP, accept(3, true), |_| false).await, Err(VoteFailure::Outdated));
    assert!(!has_row());
    replica.vote(GROUP, accept(3, true), |_| true).await.unwrap();
    assert!(has_row());
}

#[tokio::test]
async fn only_an_old_proposal_delays_purges_and_an_obsolete_group_leaves_no_record() {
    let replica = replica(&MemoryDisk::new());
    replica.vote(GROUP, accept(1, false), |_| true).await.unwrap();
    assert!(!replica.has_old_proposal(GROUP, PURGE_DELAY_AGE_US - 1));
    assert!(replica.has_old_proposal(GROUP, PURGE_DELAY_AGE_US));
    replica.vote(GROUP, Vote::Establish(ballot(2)), |_| true).await.unwrap();
    assert!(!replica.has_old_proposal(GROUP, PURGE_DELAY_AGE_US));
    replica.forget_groups(vec![GROUP], |_| false).await.unwrap();
    assert_eq!(replica.groups().await, Some(vec![GROUP]));
    replica.forget_groups(vec![GROUP], |_| true).await.unwrap();
    assert_eq!(replica.groups().await, Some(Vec::new()));
}

#[tokio::test]
async fn a_term_is_current_until_a_higher_promise_or_the_end_of_its_group() {
    let replica = replica(&MemoryDisk::new());
    for counter in [1, 2] {
        replica.vote(GROUP, Vote::Prepare(ballot(counter)), |_| true).await.unwrap();
        assert_eq!(replica.current_term(GROUP), None);
        replica.vote(GROUP, Vote::Establish(ballot(counter)), |_| true).await.unwrap();
        assert_eq!(replica.current_term(GROUP), Some(ballot(counter)));
    }
    replica.forget_groups(vec![GROUP], |_| true).await.unwrap();
    assert_eq!(replica.current_term(GROUP), None);
}

#[tokio::test]
async fn a_vote_that_the_disk_has_refused_is_not_remembered() {
    let disk = MemoryDisk::new();
    let replica = replica(&disk);
    disk.set_room(Room::None);
    let refused = replica.vote(GROUP, Vote::Establish(ballot(1)), |_| true).await;
    assert_eq!(refused, Err(VoteFailure::Write(WriteFailure::NoSpace)));
    assert_eq!(replica.current_term(GROUP), None);
    disk.set_room(Room::Ample);
    replica.vote(GROUP, Vote::Establish(ballot(1)), |_| true).await.unwrap();
    assert_eq!(replica.group_state(GROUP).unwrap().established(), Some(ballot(1)));
}

#[test]
fn the_record_format_is_stable_and_damage_is_detected() {
    assert_eq!(GROUP.key(), b"serial/\0\0\0\x01\0\0\0\x02\0\x03");
    let value = ProposedRows { created_us: 1, rows: "r".into() };
    let mut state = GroupState::default();
    state
        .accept(Proposal { ballot: ballot(9), sequence: 8, key: "k".into(), value }, true)
        .unwrap();
    let ballot = [&[4, 9, 16][..], &[0; 15], &[5, 6]].concat();
    let body = [&[VERSION, 1][..], &ballot, &[1], &ballot, &[1], &ballot, b"\x08\x01k\x02\x01r"];
    let record = encode(&state);
    assert_eq!(record[..record.len() - 4], body.concat());
    assert_eq!(decode(Some(&record)), Some(state));
    for at in 0..record.len() {
        let mut damaged = record.clone();
        damaged[at] ^= 1;
        assert_eq!(decode(Some(&damaged)), None, "byte {at}");
    }
}
