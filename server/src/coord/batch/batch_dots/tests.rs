//! Tests of when the actors of logged batches are reused.

use super::*;

const NODE: StoreId = StoreId(1);

fn opened(remembered: usize) -> BatchDots {
    let dots = BatchDots::remembering(remembered);
    dots.open(None, NODE, StoreId(7));
    dots
}

/// Starts a batch on a row with these dots, and returns it with the dot that it has minted.
fn batch<'a>(dots: &'a BatchDots, seen: &[Dot], of_all: bool) -> (Reservations<'a>, Dot) {
    batch_after(dots, seen, of_all.then(|| dots.read_start()))
}

fn batch_after<'a>(
    dots: &'a BatchDots,
    seen: &[Dot],
    of_all: Option<ReadStart>,
) -> (Reservations<'a>, Dot) {
    let batch = dots.begin();
    let seen = VersionVector::from_iter(seen.to_vec());
    let lane = batch.reuse(&seen, of_all).unwrap_or_else(|| batch.fresh(|| StoreId(9)));
    let context = MintContext { store: lane.store(), local: Some(&seen), incoming: &seen };
    let dot = lane.mint(context, &mut || 0).unwrap();
    batch.minted(&lane, Some(dot));
    (batch, dot)
}

/// Runs a batch that a quorum acknowledges, and returns its dot.
fn finished(dots: &BatchDots, seen: &[Dot], of_all: bool) -> Dot {
    let (batch, dot) = batch(dots, seen, of_all);
    batch.settle(true);
    dot
}

#[test]
fn an_actor_is_reused_only_by_a_batch_that_has_read_its_last_dot() {
    let dots = opened(BATCH_DOTS_MAX);
    let first = finished(&dots, &[], false);
    let (_in_flight, second) = batch(&dots, &[first], false);
    assert!(second.actor == first.actor && second.counter > first.counter);
    assert_ne!(finished(&dots, &[first], true).actor, first.actor);
    assert_eq!(finished(&dots, &[second], false).actor, first.actor);
}

#[test]
fn rows_keep_their_actors_when_there_are_more_rows_than_remembered_dots() {
    let dots = opened(10);
    let mut rows: Vec<_> = (0..100).map(|_| finished(&dots, &[], false)).collect();
    for _ in 0..10 {
        for row in &mut rows {
            assert!(dots.may_find_actor(&VersionVector::from_iter([*row])));
            let next = finished(&dots, &[*row], true);
            assert_eq!(next.actor, row.actor);
            *row = next;
        }
    }
    assert_eq!(dots.state.lock().last.len(), 10);
}

#[test]
fn a_forgotten_actor_needs_a_read_of_all_replicas_that_began_after_its_last_write() {
    let dots = opened(0);
    let first = finished(&dots, &[], false);
    assert_ne!(finished(&dots, &[first], false).actor, first.actor);
    let early = dots.read_start();
    assert_eq!(finished(&dots, &[first], true).actor, first.actor);
    assert_ne!(batch_after(&dots, &[first], Some(early)).1.actor, first.actor);
}

#[test]
fn a_dot_with_an_unknown_outcome_is_never_forgotten() {
    let dots = opened(0);
    let first = finished(&dots, &[], false);
    let (_, in_doubt) = batch(&dots, &[first], true);
    assert_ne!(finished(&dots, &[first], true).actor, first.actor);
    assert_eq!(finished(&dots, &[in_doubt], false).actor, first.actor);
}

#[test]
fn a_cancelled_batch_frees_its_actor() {
    for remembered in [0, 10] {
        let dots = opened(remembered);
        let first = finished(&dots, &[], false);
        let (batch, cancelled) = batch(&dots, &[first], true);
        batch.cancel();
        let next = finished(&dots, &[first], true);
        assert!(next.actor == first.actor && next.counter > cancelled.counter);
    }
}

#[test]
fn actors_whose_writes_missed_a_quorum_retire_when_the_metadata_changes() {
    for has_quorums in [true, false] {
        let dots = opened(0);
        let (batch, first) = batch(&dots, &[], false);
        batch.settle(has_quorums);
        dots.note_metadata(1, false);
        assert_eq!(finished(&dots, &[first], true).actor == first.actor, has_quorums);
    }
}

#[test]
fn too_many_unknown_outcomes_retire_all_actors() {
    let dots = opened(0);
    let first = finished(&dots, &[], false);
    drop(batch(&dots, &[first], true));
    for _ in 0..UNSETTLED_MAX {
        dots.begin().fresh(|| StoreId(9));
    }
    assert_eq!(dots.state.lock().last.len(), 1);
    assert_ne!(finished(&dots, &[first], true).actor, first.actor);
}

#[test]
fn a_clean_restart_keeps_the_actors_and_the_dots_with_unknown_outcomes() {
    let dots = opened(10);
    let done = finished(&dots, &[], false);
    let before_doubt = finished(&dots, &[], false);
    drop(batch(&dots, &[before_doubt], false));
    let saved = dots.close(NODE).unwrap();
    assert_eq!(saved, [1, 1, 7, 7, 0, 0, 0, 1, 4, 7], "the format is stable");
    assert_eq!(finished(&dots, &[done], true).actor.store, StoreId(9), "saved actors are not used");
    for (node_store, is_kept) in [(NODE, true), (StoreId(2), false)] {
        let restarted = BatchDots::default();
        restarted.open(Some(&saved), node_store, StoreId(8));
        assert_eq!(finished(&restarted, &[done], true).actor == done.actor, is_kept);
        assert_ne!(finished(&restarted, &[before_doubt], true).actor, before_doubt.actor);
    }
}

#[test]
fn a_dot_follows_the_row_even_if_the_sequence_was_rolled_back() {
    let dots = opened(0);
    let ahead = Dot::after(finished(&dots, &[], false).actor, 999).unwrap();
    let batch = dots.begin();
    let row = VersionVector::from_iter([ahead]);
    let lane = batch.reuse(&row, Some(dots.read_start())).unwrap();
    let blind = VersionVector::default();
    let seen = MintContext { store: lane.store(), local: Some(&row), incoming: &blind };
    assert_eq!(lane.mint(seen, &mut || 0).unwrap().counter.get(), 1_001);
}
