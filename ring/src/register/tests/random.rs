//! Random schedules for registers with five acceptors. Messages are delayed, lost and duplicated,
//! and stores are wiped and replaced. The register must still work at the end.

use std::collections::BTreeSet;

use super::super::flaw::{Flaw, plant};
use super::super::{ChangeId, RegisterValue};
use super::laws::Violation;
use super::value::{Task, Value, first, id, stores};
use super::world::{Action, Breakage, Faults, Hearing, World};
use crate::StoreId;

const SEEDS: u64 = 400;
const STEPS: u32 = 400;
const ATTEMPTS_MAX: u32 = 6;

/// One run: the world, and a record of the requests that the schedule has handled.
struct Run {
    world: World,
    random: fastrand::Rng,
    handled: BTreeSet<u64>,
    changes: u128,
    /// Whether clients also change the number of acceptors.
    resizes: bool,
}

impl Run {
    fn new(world: World, seed: u64) -> Self {
        Self {
            world,
            random: fastrand::Rng::with_seed(seed),
            handled: BTreeSet::new(),
            changes: 1_000,
            resizes: false,
        }
    }

    /// Random steps, with faults.
    fn disturb(&mut self) -> Result<(), Violation> {
        for _ in 0..STEPS {
            let action = match self.random.u8(..100) {
                0..55 => self.fresh(),
                55..65 => self.any_sent(),
                65..75 => self.any_late(),
                75..83 => self.any_client(Action::Wake),
                83..95 => self.any_client(Action::Start),
                95..97 => self.any_crash(),
                97..99 => self.any_spread(),
                _ => self.any_wipe(),
            };
            if let Some(action) = action {
                self.world.act(action)?;
            }
            self.give_work();
        }
        Ok(())
    }

    /// Delivers every request and gossips every chosen value until all clients are idle.
    fn settle(&mut self) -> Result<(), Violation> {
        for _ in 0..10_000 {
            if self.world.clients.iter().all(|client| client.is_idle()) {
                return Ok(());
            }
            while let Some(sent) = self.next_unhandled() {
                self.world.act(Action::Deliver { sent, hearing: Hearing::Now })?;
            }
            self.spread_all()?;
            let client = self.random.usize(..self.world.clients.len());
            let action = match self.world.clients[client].proposer {
                Some(_) => Action::Wake(client),
                None => Action::Start(client),
            };
            self.world.act(action)?;
        }
        Err("the clients never became idle".into())
    }

    /// The first client does `task` and must succeed.
    fn must_do(&mut self, task: &Task) -> Result<Value, Violation> {
        for _ in 0..20 {
            self.world.clients[0].change(|client| client.give(task.clone()));
            self.settle()?;
            if self.world.clients[0].last_error.is_none() {
                let newest = self.world.chosen.newest().cloned();
                return newest.ok_or_else(|| "nothing was chosen".into());
            }
        }
        Err(format!("{task:?} failed: {:?}", self.world.clients[0].last_error))
    }

    /// Replaces each lost acceptor with a store that now runs on one of the seeds.
    fn replace_the_lost(&mut self) -> Result<(), Violation> {
        loop {
            let value = self.must_do(&Task::Read)?;
            let voters = value.acceptors().now();
            let lost = voters.as_slice().iter().find(|store| !self.world.seats.contains(store));
            let new = self.world.seats.iter().find(|store| !voters.contains(**store));
            let (Some(&lost), Some(&new)) = (lost, new) else { return Ok(()) };
            let task = Task::Replace(self.fresh_change(), lost, new);
            self.must_do(&task)?;
        }
    }

    fn give_work(&mut self) {
        let client = self.random.usize(..self.world.clients.len());
        if !self.world.clients[client].is_idle() {
            return;
        }
        let change = self.fresh_change();
        let task = match self.random.u8(..8) {
            _ if self.world.clients[client].known.is_none() => Task::Form(change),
            0..4 => Task::Add(change),
            4 => Task::AddUnless(change, id(change.0 - 3)),
            5 => Task::Read,
            _ if self.resizes => {
                let count = 1 + 2 * self.random.usize(..3);
                Task::Set(change, stores(&self.random.choose_multiple(1..=7, count)))
            }
            _ => match self.any_replacement() {
                Some((old, new)) => Task::Replace(change, old, new),
                None => Task::Add(change),
            },
        };
        self.world.clients[client].change(|client| client.give(task));
    }

    /// Picks a random acceptor and a random store that is not an acceptor.
    fn any_replacement(&mut self) -> Option<(StoreId, StoreId)> {
        let voters = self.world.chosen.newest()?.acceptors().now().clone();
        let old = voters.as_slice()[self.random.usize(..voters.as_slice().len())];
        let outside: Vec<_> =
            self.world.stores.keys().filter(|store| !voters.contains(**store)).collect();
        (!outside.is_empty()).then(|| (old, *outside[self.random.usize(..outside.len())]))
    }

    fn fresh_change(&mut self) -> ChangeId {
        self.changes += 1;
        id(self.changes)
    }

    fn next_unhandled(&mut self) -> Option<u64> {
        let sent = self.world.sent.keys().find(|sent| !self.handled.contains(sent)).copied()?;
        self.handled.insert(sent);
        Some(sent)
    }

    /// Picks an undelivered request, and either delivers or drops it.
    fn fresh(&mut self) -> Option<Action> {
        let fresh: Vec<_> =
            self.world.sent.keys().filter(|sent| !self.handled.contains(sent)).copied().collect();
        let sent = *fresh.get(self.random.usize(..fresh.len().max(1)))?;
        self.handled.insert(sent);
        let hearing = match self.random.u8(..20) {
            0..13 => Hearing::Now,
            13..17 => Hearing::Late,
            17..19 => Hearing::Never,
            _ => return None,
        };
        Some(Action::Deliver { sent, hearing })
    }

    fn any_sent(&mut self) -> Option<Action> {
        let nth = self.random.usize(..self.world.sent.len().max(1));
        let sent = *self.world.sent.keys().nth(nth)?;
        Some(Action::Deliver { sent, hearing: Hearing::Now })
    }

    fn any_late(&mut self) -> Option<Action> {
        let nth = self.random.usize(..self.world.late.len().max(1));
        self.world.late.keys().nth(nth).map(|late| Action::Hear { late: *late })
    }

    fn any_client(&mut self, action: fn(usize) -> Action) -> Option<Action> {
        let client = self.random.usize(..self.world.clients.len());
        let is_busy = self.world.clients[client].proposer.is_some();
        let action = action(client);
        (is_busy == matches!(action, Action::Wake(_))).then_some(action)
    }

    fn any_crash(&mut self) -> Option<Action> {
        let again = self.random.bool();
        let client = self.random.usize(..self.world.clients.len());
        let may = self.world.faults.crashes > 0 && self.world.clients[client].proposer.is_some();
        may.then_some(Action::Crash { client, again })
    }

    fn any_wipe(&mut self) -> Option<Action> {
        let seat = self.random.usize(..self.world.seats.len().max(1));
        (self.world.faults.wipes > 0).then_some(Action::Wipe(seat))
    }

    fn any_spread(&mut self) -> Option<Action> {
        self.world.chosen.newest()?;
        let nth = self.random.usize(..self.world.stores.len());
        self.world.faults.spreads += 1;
        self.world.stores.keys().nth(nth).map(|store| Action::Spread(*store))
    }

    fn spread_all(&mut self) -> Result<(), Violation> {
        let Some(newest) = self.world.chosen.newest().cloned() else { return Ok(()) };
        let names: Vec<_> = self.world.stores.keys().copied().collect();
        for store in names {
            self.world.faults.spreads += 1;
            self.world.act(Action::Spread(store))?;
        }
        for number in 0..self.world.clients.len() {
            self.world.gossip(number, &newest)?;
        }
        Ok(())
    }
}

fn formed() -> World {
    let value = first(id(1), &stores(&[1, 2, 3, 4, 5]));
    let mut world = World::blank(1..=7, 5).holding(&value, &[1, 2, 3]);
    for _ in 0..4 {
        world = world.client(ATTEMPTS_MAX, []);
    }
    world.faults(Faults { crashes: 20, ..Faults::default() })
}

fn blank() -> World {
    let mut world = World::blank(1..=5, 5);
    for _ in 0..3 {
        world = world.client(ATTEMPTS_MAX, []);
    }
    world
}

/// Runs `story` with many seeds. Returns the first invariant violation, with its seed.
fn run_seeds(seeds: u64, story: impl Fn(u64) -> Result<(), Violation>) -> Result<(), Violation> {
    (1..=seeds).try_for_each(|seed| story(seed).map_err(|law| format!("SEED={seed}: {law}")))
}

/// Changes, replacements, reads and crashes on a formed register, then one more change.
fn change_at_random(world: World, seed: u64) -> Result<(), Violation> {
    let mut run = Run::new(world, seed);
    run.disturb()?;
    run.settle()?;
    let last = run.fresh_change();
    run.must_do(&Task::Add(last)).map(|_| ())
}

/// Runs formation while up to `wipes` seeds lose their disks. The register must then form, and the
/// lost stores must be replaced. After one more wipe, replacement must work again.
fn form_at_random(wipes: u32, seed: u64) -> Result<(), Violation> {
    let faults = Faults { wipes, crashes: 20, ..Faults::default() };
    let mut run = Run::new(blank().faults(faults), seed);
    run.disturb()?;
    run.settle()?;
    if run.world.chosen.newest().is_none() {
        let change = run.fresh_change();
        run.must_do(&Task::Form(change))?;
    }
    run.spread_all()?;
    run.replace_the_lost()?;
    run.world.faults.wipes = 1;
    run.disturb()?;
    run.settle()?;
    run.replace_the_lost()
}

#[test]
fn five_acceptors_keep_every_invariant_in_random_schedules() {
    run_seeds(SEEDS, |seed| change_at_random(formed(), seed)).unwrap();
}

#[test]
fn any_set_of_acceptors_may_follow_any_other() {
    let resize = |seed| {
        let mut run = Run { resizes: true, ..Run::new(formed(), seed) };
        run.disturb()?;
        run.settle()?;
        run.must_do(&Task::Read).map(drop)
    };
    run_seeds(SEEDS, resize).unwrap();
}

#[test]
fn five_seeds_form_one_register_and_replace_what_is_lost() {
    run_seeds(SEEDS, |seed| form_at_random(2, seed)).unwrap();
}

#[test]
fn random_schedules_detect_planted_bugs() {
    for flaw in [
        Flaw::NewMajorityAlone,
        Flaw::NewerAcceptorsIgnored,
        Flaw::AppliesTwice,
        Flaw::RejectsByUnchosen,
        Flaw::BreaksPromise,
    ] {
        let noticed =
            plant(flaw, || run_seeds(10 * SEEDS, |seed| change_at_random(formed(), seed)));
        println!("{flaw:?}: {}", noticed.expect_err("the injected bug was not detected"));
    }
}

#[test]
fn random_schedules_notice_a_blank_store_under_its_old_name() {
    let faults = Faults { wipes: 2, ..Faults::default() };
    let world = formed().faults(faults).broken_by(Breakage::WipedKeepsName);
    run_seeds(SEEDS, |seed| change_at_random(world.clone(), seed)).unwrap_err();
}
