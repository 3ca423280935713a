//! Tests of nodes that miss heartbeats, cannot receive, have stopped or are flapping.

use schema::testing::host;

use super::*;

const QUICK: Duration = Duration::from_millis(500);
const DOWN: Option<LivenessChange> = Some(LivenessChange::Down { hold: Duration::ZERO });

/// Another node's view of host 1, and the current time.
struct Scene {
    liveness: Liveness,
    now: Instant,
    generation: u64,
}

impl Scene {
    #[expect(clippy::disallowed_methods, reason = "some instant to count from")]
    fn new() -> Self {
        Self { liveness: Liveness::default(), now: Instant::now(), generation: 1 }
    }

    fn up() -> Self {
        let mut scene = Self::new();
        scene.hear();
        assert_eq!(scene.asked(Outcome::Answers), Some(LivenessChange::Up));
        scene
    }

    fn hear(&mut self) {
        let heard = BTreeMap::from([(host(1), self.generation)]);
        self.liveness.hear(&heard, |_| true, self.now);
    }

    fn miss(&mut self) {
        self.liveness.hear(&BTreeMap::new(), |_| true, self.now);
    }

    /// Probes the node with the given result.
    fn asked(&mut self, outcome: Outcome) -> Option<LivenessChange> {
        self.asked_for(outcome, QUICK)
    }

    fn asked_for(&mut self, outcome: Outcome, took: Duration) -> Option<LivenessChange> {
        assert_eq!(self.liveness.ask(self.now), [host(1)]);
        self.now += took;
        self.liveness.on_asked(host(1), outcome, took, self.now)
    }

    fn is_alive(&self) -> bool {
        self.liveness.alive().contains(&host(1))
    }

    /// Marks the node down, resumes its heartbeats and returns its hold-down time.
    fn flap(&mut self) -> Duration {
        self.miss();
        let Some(LivenessChange::Down { hold }) = self.asked(Outcome::Gone) else {
            panic!("it is gone")
        };
        self.hear();
        hold
    }
}

#[test]
fn a_node_is_marked_up_by_a_probe_and_not_by_heartbeats() {
    let mut scene = Scene::new();
    scene.hear();
    assert!(!scene.is_alive());
    assert_eq!(scene.asked(Outcome::NoResponse), None);
    assert!(!scene.is_alive());
    assert_eq!(scene.asked(Outcome::Answers), Some(LivenessChange::Up));
    assert!(scene.is_alive() && scene.liveness.is_heard(host(1)));
    assert!(scene.liveness.ask(scene.now).is_empty(), "no probe is due");
}

#[test]
fn heartbeats_decide_the_liveness_of_a_node_without_a_known_address() {
    let mut scene = Scene::new();
    let heard = BTreeMap::from([(host(1), 1)]);
    scene.liveness.hear(&heard, |_| false, scene.now);
    assert!(scene.is_alive());
    scene.liveness.hear(&BTreeMap::new(), |_| false, scene.now);
    assert!(!scene.is_alive());
}

#[test]
fn a_suspect_node_that_responds_stays_live_and_is_probed_again() {
    let mut scene = Scene::up();
    scene.miss();
    for _ in 0..10 {
        assert!(scene.is_alive() && !scene.liveness.is_heard(host(1)));
        assert_eq!(scene.asked(Outcome::Answers), None);
        assert_eq!(scene.asked(Outcome::NoResponse), None, "one failure is not enough");
    }
    scene.hear();
    assert!(!scene.liveness.is_heard(host(1)), "its last probe failed");
    assert_eq!(scene.asked(Outcome::Answers), None);
    assert!(scene.liveness.is_heard(host(1)));
}

#[test]
fn two_failed_probes_mark_a_suspect_node_down() {
    let mut scene = Scene::up();
    scene.miss();
    assert_eq!(scene.asked(Outcome::NoResponse), None);
    assert!(scene.is_alive());
    assert_eq!(scene.asked(Outcome::NoResponse), DOWN);
    assert!(!scene.is_alive());
}

/// A one-way link failure: the node can send but not receive.
#[test]
fn repeated_failed_probes_mark_a_node_down_despite_heartbeats() {
    let mut scene = Scene::up();
    scene.hear();
    assert!(scene.liveness.ask(scene.now).is_empty(), "it has just answered");
    scene.now += PROOF;
    for _ in 1..FAILURES_OF_HEARD_MAX {
        assert_eq!(scene.asked(Outcome::Gone), None);
        scene.hear();
    }
    assert_eq!(scene.asked(Outcome::NoResponse), DOWN);
    scene.hear();
    assert_eq!(scene.asked(Outcome::NoResponse), None);
    assert!(!scene.is_alive(), "heartbeats alone do not mark it up");
    assert_eq!(scene.asked(Outcome::Answers), Some(LivenessChange::Up));
}

#[test]
fn a_probe_during_which_this_node_was_paused_is_ignored() {
    let mut scene = Scene::up();
    scene.miss();
    for _ in 0..10 {
        assert_eq!(scene.asked_for(Outcome::NoResponse, Duration::from_secs(20)), None);
        assert_eq!(scene.asked_for(Outcome::Gone, Duration::from_secs(20)), None);
    }
    assert!(scene.is_alive());
}

#[test]
fn a_node_has_at_most_one_probe_in_flight() {
    let mut scene = Scene::up();
    scene.miss();
    assert_eq!(scene.liveness.ask(scene.now), [host(1)]);
    assert!(scene.liveness.ask(scene.now).is_empty());
}

#[test]
fn a_flapping_node_is_held_down_longer_each_time() {
    let mut scene = Scene::up();
    for _ in 0..DEATHS_FREE {
        assert_eq!(scene.flap(), Duration::ZERO);
        assert_eq!(scene.asked(Outcome::Answers), Some(LivenessChange::Up));
    }
    for seconds in [1, 2, 4, 8] {
        assert_eq!(scene.flap(), Duration::from_secs(seconds));
        assert!(scene.liveness.ask(scene.now).is_empty(), "it is not probed during the hold-down");
        scene.now += Duration::from_secs(seconds);
        scene.hear();
        assert_eq!(scene.asked(Outcome::Answers), Some(LivenessChange::Up));
    }
}

#[test]
fn the_hold_down_is_capped_and_old_down_events_expire() {
    let mut scene = Scene::up();
    for _ in 0..100 {
        let hold = scene.flap();
        assert!(hold <= HOLD_MAX, "{hold:?}");
        scene.now += hold;
        scene.hear();
        assert_eq!(scene.asked(Outcome::Answers), Some(LivenessChange::Up));
    }
    scene.now += MEMORY;
    assert_eq!(scene.flap(), Duration::ZERO);
}

#[test]
fn a_restart_clears_the_flapping_history() {
    let mut scene = Scene::up();
    for _ in 0..20 {
        scene.miss();
        assert_eq!(scene.asked(Outcome::Gone), DOWN, "one refused connection is enough");
        scene.generation += 1;
        scene.hear();
        assert_eq!(scene.asked(Outcome::Answers), Some(LivenessChange::Up));
    }
}
