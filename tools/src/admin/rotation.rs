//! The rules of a secret's rotation: which step comes next, and which one would split the cluster.
//!
//! ```text
//! old  -- add -->  old new  -- use -->  new old  -- remove -->  new
//! ```
//!
//! Invariant: two nodes can connect while each accepts the secret that the other uses. That holds
//! if every node finishes a step before any node begins the next.

use std::collections::BTreeSet;

/// The secrets of a member, by their fingerprints.
#[derive(Debug, Clone)]
pub(super) struct Keys<'a> {
    pub(super) address: String,
    /// Those that it accepts, beginning with the one in use. Empty if they are unknown.
    pub(super) secrets: &'a [String],
    /// Those that its file marks as added.
    pub(super) new: &'a [String],
    /// Those that its file marks as replaced.
    pub(super) old: &'a [String],
}

/// Returns the next step and its nodes, or `None` if all members have one and the same secret.
pub(super) fn next_step(members: &[Keys<'_>]) -> Option<String> {
    let all: BTreeSet<_> = members.iter().flat_map(|it| it.secrets).collect();
    let users = |id: &&String| members.iter().filter(|it| it.secrets.first() == Some(id)).count();
    let is_old = |id: &String| members.iter().any(|it| it.old.contains(id));
    let is_new = |id: &String| members.iter().any(|it| it.new.contains(id));
    let kept: Vec<_> = all.iter().copied().filter(|id| !is_old(id)).collect();
    if let Some(new) = kept.iter().find(|id| kept.len() == 1 || is_new(id)) {
        return step_towards(members, new);
    }
    // A file that was edited by hand has no marks.
    let (spare, used) =
        (all.iter().copied().min_by_key(users)?, all.iter().copied().max_by_key(users)?);
    let (if_new, if_old) = (step_towards(members, spare)?, step_towards(members, used)?);
    Some(format!(
        "the secret files do not say whether {spare} is new or old. If it is new: {if_new}. If it \
         is old: {if_old}"
    ))
}

/// Returns the next step towards the state in which `new` is the only secret.
fn step_towards(members: &[Keys<'_>], new: &String) -> Option<String> {
    if let Some(nodes) = addresses(members, |it| !it.secrets.contains(new)) {
        return Some(format!(
            "the secret {new} is missing on {nodes}: run `starling secret add FILE` with it there"
        ));
    }
    if let Some(nodes) = addresses(members, |it| it.secrets.first() != Some(new)) {
        return Some(format!(
            "make sure that the clients trust both CAs of `starling secret ca`; then run \
             `starling secret use {new}` on {nodes}"
        ));
    }
    let old = members.iter().flat_map(|it| it.secrets).find(|id| *id != new)?;
    let nodes = addresses(members, |it| it.secrets.contains(old))?;
    Some(format!("run `starling secret remove {old}` on {nodes}"))
}

/// Says why a node with `secrets` might be unable to connect to some members.
pub(super) fn objection(members: &[Keys<'_>], secrets: &[String]) -> Option<String> {
    if let Some(nodes) = addresses(members, |it| it.secrets.is_empty()) {
        return Some(format!("the secrets of {nodes} are unknown"));
    }
    let used = secrets.first()?;
    if let Some(nodes) = addresses(members, |it| !it.secrets.contains(used)) {
        return Some(format!("the secret {used} is missing on {nodes}"));
    }
    let nodes = addresses(members, |it| !secrets.contains(&it.secrets[0]))?;
    Some(format!("that secret is still in use on {nodes}"))
}

/// Lists the members to which something applies, if there are any.
fn addresses(members: &[Keys<'_>], applies: impl Fn(&Keys<'_>) -> bool) -> Option<String> {
    let found: Vec<_> = members.iter().filter(|it| applies(it)).map(|it| &*it.address).collect();
    (!found.is_empty()).then(|| found.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_marks_both_readings_are_given() {
        let (one, both) = (["0a".to_owned()], ["0a".to_owned(), "0b".to_owned()]);
        let keys =
            |address: &str, secrets| Keys { address: address.into(), secrets, new: &[], old: &[] };
        let expected = "the secret files do not say whether 0b is new or old. If it is new: the \
                        secret 0b is missing on x: run `starling secret add FILE` with it there. \
                        If it is old: run `starling secret remove 0b` on z";
        assert_eq!(next_step(&[keys("x", &one[..]), keys("z", &both[..])]).unwrap(), expected);
    }

    #[test]
    fn in_every_safe_state_the_step_names_the_nodes_that_are_behind() {
        // The order of the fingerprints must not matter.
        for (old, new) in [("0a", "0b"), ("0b", "0a")] {
            let files = [vec![old], vec![old, new], vec![new, old], vec![new]];
            let files = files.map(|file| file.into_iter().map(str::to_owned).collect::<Vec<_>>());
            let keys = |address: &str, step: usize| {
                let marks = |at| if step == at { &files[step][1..] } else { &[] };
                Keys {
                    address: address.into(),
                    secrets: &files[step],
                    new: marks(1),
                    old: marks(2),
                }
            };
            let commands =
                ["add FILE`".to_owned(), format!("use {new}`"), format!("remove {old}`")];
            for (step, command) in commands.iter().enumerate() {
                for (second, behind) in [(step + 1, "on z"), (step, "on y, z")] {
                    let members = [keys("x", step + 1), keys("y", second), keys("z", step)];
                    let next = next_step(&members).unwrap();
                    assert!(next.contains(command) && next.contains(behind), "{next}");
                    assert_eq!(objection(&members, &files[step + 1]), None);
                    if let Some(early) = files.get(step + 2) {
                        assert!(objection(&members, early).unwrap().ends_with(behind));
                    }
                }
                let next = next_step(&[keys("x", step + 1), keys("y", step + 1)]);
                match commands.get(step + 1) {
                    Some(command) => assert!(next.unwrap().contains(&format!("{command} on x, y"))),
                    None => assert_eq!(next, None),
                }
            }
            let down = Keys { address: "x".into(), secrets: &[], new: &[], old: &[] };
            assert_eq!(objection(&[down], &files[0]).unwrap(), "the secrets of x are unknown");
        }
    }
}
