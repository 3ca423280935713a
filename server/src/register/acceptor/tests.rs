//! Tests of the acceptor's invariants and of its stored format.

use ring::StoreId;
use ring::register::{Accept, Acceptors, Ballot, Generation, Prepare, Refusal, Stores, Verdict};
use schema::testing::{before_upgrade, founded, golden};

use super::*;
use crate::faults::Faults;
use crate::fixture::{commit_synced, mutation};
use crate::store::commit::Committer;
use crate::store::engine::Engine;
use crate::store::open_in_memory;
use crate::store::simulated::MemoryDisk;

const STORES: [StoreId; 3] = [StoreId(101), StoreId(102), StoreId(103)];

fn seeds() -> SeedList {
    SeedList::new(["a:7000", "b:7000", "c:7000"].map(str::to_owned)).unwrap()
}

/// Opens store 101. The store id is drawn when the directory is new.
fn committer(disk: &MemoryDisk) -> Committer {
    let mut drawn = [1, 101].into_iter();
    let opened = open_in_memory(disk, &mut || drawn.next().unwrap_or(7)).unwrap();
    Committer::new(opened, Faults::NONE).unwrap()
}

fn ballot(counter: u64) -> Ballot {
    Ballot { generation: Generation::FIRST, counter, proposer: StoreId(102), nonce: 5 }
}

fn prepare(counter: u64) -> RegisterRequest<ClusterMetadata> {
    let stores = Stores::new(STORES).unwrap();
    let call = Call::Form { seeds: seeds(), stores };
    RegisterRequest::Prepare(Prepare { ballot: ballot(counter), call })
}

fn accept(counter: u64) -> RegisterRequest<ClusterMetadata> {
    RegisterRequest::Accept(Accept { ballot: ballot(counter), value: before_upgrade(founded(1)) })
}

type Request = RegisterRequest<ClusterMetadata>;

fn try_vote(
    store: &mut Committer,
    request: &Request,
) -> Result<Verdict<EncodedMetadata>, VoteError> {
    let request = postcard::to_stdvec(request).unwrap().into();
    store.run(Vote { request, seeds: seeds(), voter: None }).unwrap().map(|it| it.verdict)
}

fn vote(store: &mut Committer, request: &Request) -> Verdict<EncodedMetadata> {
    try_vote(store, request).unwrap()
}

#[test]
fn promises_and_accepted_values_survive_a_power_cut() {
    let disk = MemoryDisk::new();
    let mut store = committer(&disk);
    assert_eq!(vote(&mut store, &prepare(3)), Verdict::Promise { accepted: None });
    disk.crash(0);
    let mut store = committer(&disk);
    let refused = Verdict::Refused(Refusal::Promised { ballot: ballot(3) });
    assert_eq!(vote(&mut store, &prepare(2)), refused);
    assert_eq!(vote(&mut store, &accept(3)), Verdict::Accepted);
    disk.crash(0);
    let promised = vote(&mut committer(&disk), &prepare(4));
    let Verdict::Promise { accepted: Some(accepted) } = promised else { panic!("{promised:?}") };
    assert_eq!(*accepted.value.acceptors(), Acceptors::formed(Stores::new(STORES).unwrap()));
}

#[test]
fn a_store_that_cannot_read_its_promises_does_not_vote() {
    let mut store = committer(&MemoryDisk::new());
    store.run(mutation(|txn| txn.put(Family::Register, ACCEPTOR, vec![FORMAT, 255]))).unwrap();
    assert_eq!(try_vote(&mut store, &prepare(3)), Err(VoteError::Unreadable));
}

#[test]
fn a_malformed_request_is_rejected() {
    let request = Bytes::from_static(&[255; 9]);
    let outcome =
        committer(&MemoryDisk::new()).run(Vote { request, seeds: seeds(), voter: None }).unwrap();
    assert_eq!(outcome, Err(VoteError::Malformed));
}

#[test]
fn the_stored_format_matches_the_golden_file() {
    let disk = MemoryDisk::new();
    let mut store = committer(&disk);
    vote(&mut store, &prepare(3));
    assert_eq!(vote(&mut store, &accept(3)), Verdict::Accepted);
    drop(store);
    let stored = disk.open().get(Family::Register, ACCEPTOR).unwrap().unwrap();
    let golden = golden(include_str!("../../../golden/acceptor-2.hex"));
    assert_eq!(stored, golden, "a format change needs a new version byte");
}

#[test]
fn format_1_is_still_readable() {
    let forming = decode(&golden(include_str!("../../../golden/acceptor-1.hex"))).unwrap();
    assert_eq!((forming.promised, forming.accepted), (Some(ballot(3)), None));
    // Format 1 embedded the value, in metadata format 1, without its version byte.
    let value = golden(include_str!("../../../../cql/schema/golden/metadata-1.hex"));
    let promised = postcard::to_stdvec(&Some(ballot(4))).unwrap();
    let vote = [&[1][..], &postcard::to_stdvec(&ballot(3)).unwrap(), &value[1..]].concat();
    let state = decode(&[&[1][..], &promised, &vote, &[0]].concat()).unwrap();
    let accepted = state.accepted.unwrap();
    assert_eq!((state.promised, accepted.ballot), (Some(ballot(4)), ballot(3)));
    assert_eq!(ClusterMetadata::decode(accepted.value.bytes()), ClusterMetadata::decode(&value));
}

#[test]
fn a_possibly_rolled_back_store_makes_no_promise_until_confirmed() {
    let disk = MemoryDisk::new();
    let mut store = committer(&disk);
    vote(&mut store, &prepare(3));
    assert_eq!(vote(&mut store, &accept(3)), Verdict::Accepted);
    disk.crash(0);
    commit_synced(&disk.open(), |batch| batch.put(Family::Register, CHOSEN, founded(1).encode()));
    let mut store = committer(&disk);
    let stores = Stores::new(STORES).unwrap();
    let change = Call::Change { known: None, stores: stores.clone() };
    let change = RegisterRequest::Prepare(Prepare { ballot: ballot(4), call: change });
    let mut refusal = |request: &_| try_vote(&mut store, request).err();
    assert_eq!(refusal(&change), Some(VoteError::Unconfirmed));
    assert_eq!(refusal(&accept(4)), Some(VoteError::Unconfirmed));
    assert_eq!(refusal(&accept(3)), None, "the store still has that promise");
    let reform = Call::Reform { known: founded(1).version(), stores };
    let reform = RegisterRequest::Prepare(Prepare { ballot: ballot(5), call: reform });
    assert_eq!(refusal(&reform), None, "a reform does not rely on earlier promises");
    store.confirm();
    assert!(try_vote(&mut store, &change).is_ok());
}
