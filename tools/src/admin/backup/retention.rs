//! `--keep` and `--delete` at a URL: chooses the backups to delete, and reports their deletion.

use std::str::FromStr;

use backup_store::{Backup, Keep, Pruned, Repository, RepositoryError, Surplus};
use shell::common::clock;
use shell::common::screen::note;
use uuid::Uuid;

use super::super::warn;

/// The value of `--keep`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KeepOption {
    keep: Keep,
    /// Set if the value has the unit `m`, which means minutes in some programs and months in others.
    warning: Option<String>,
}

/// The backups that `--keep` applies to.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scope<'a> {
    /// Those of each cluster.
    All,
    /// Those of the cluster of this new backup, which always stays.
    Taken(&'a Backup),
    /// The same, as if that backup had been taken.
    Planned(Uuid),
}

impl FromStr for KeepOption {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Reading `m` as months deletes only what both readings would delete.
        let [months, minutes] = ["months", "min"].map(|unit| with_m_as(text, unit));
        let age = || humantime::parse_duration(&months).ok().filter(|age| !age.is_zero());
        let keep = text.parse().ok().map(Keep::Count).or_else(|| age().map(Keep::Age));
        let keep = keep.ok_or("expected a number of backups, such as 7, or an age, such as 30d")?;
        let warning = (months != text).then(|| {
            format!("--keep {text} is ambiguous, so it keeps {months}: write {minutes} or {months}")
        });
        Ok(Self { keep, warning })
    }
}

impl KeepOption {
    /// Deletes the backups that are not kept.
    pub(super) fn apply(
        &self,
        repository: &Repository,
        scope: Scope<'_>,
        is_dry_run: bool,
    ) -> Result<Pruned, RepositoryError> {
        let (mut backups, mut now_us) = (repository.backups()?.backups, clock::wall_us());
        match scope {
            Scope::All => {}
            Scope::Taken(new) => {
                backups.retain(|backup| backup.cluster_id == new.cluster_id);
                // The clocks of the nodes have dated the backups, and may be behind this one.
                now_us = now_us.min(new.taken_us);
            }
            Scope::Planned(cluster_id) => {
                backups.retain(|backup| backup.cluster_id == cluster_id);
                backups.push(Backup { cluster_id, taken_us: now_us, ..Backup::default() });
            }
        }
        let mut names = self.keep.surplus(&backups, now_us);
        names.retain(|name| !matches!(scope, Scope::Taken(new) if new.name == *name));
        let mut warnings = repository.spare_intact(&backups, &mut names)?;
        warnings.extend(self.warning.clone());
        warn(&warnings);
        let mut pruned = delete(repository, Surplus::Outdated(names), is_dry_run)?;
        pruned.warnings.extend(warnings);
        Ok(pruned)
    }
}

/// Deletes backups and their files, or only says which.
pub(super) fn delete(
    repository: &Repository,
    surplus: Surplus,
    is_dry_run: bool,
) -> Result<Pruned, RepositoryError> {
    let (pruned, verb) = if is_dry_run {
        (repository.plan_prune(surplus)?, "would delete")
    } else {
        (repository.prune(surplus)?, "deleted")
    };
    warn(&pruned.warnings);
    for name in &pruned.backups {
        note(&format!("{verb} backup {name}"));
    }
    if is_dry_run {
        note("dry run: no backup was taken or deleted");
    } else if pruned.is_postponed {
        note(
            "another backup is running, or was interrupted in the last five minutes: the next \
             --keep or --delete removes the unused files",
        );
    } else {
        note(&format!("deleted {} bytes of unused files", pruned.bytes));
    }
    Ok(pruned)
}

/// Replaces each unit `m` in a duration.
fn with_m_as(text: &str, unit: &str) -> String {
    let words = text.split_inclusive(|it: char| !it.is_alphabetic());
    let replace = |word: &str| match word.strip_prefix('m') {
        Some(rest) if !rest.starts_with(char::is_alphabetic) => format!("{unit}{rest}"),
        _ => word.to_owned(),
    };
    words.map(replace).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn keep_is_a_positive_count_or_age() {
        let age = |minutes| Keep::Age(Duration::from_mins(minutes));
        let seven = Keep::Count(7.try_into().unwrap());
        for (text, keep) in [("7", seven), ("30d", age(43_200)), ("6min", age(6))] {
            assert_eq!(text.parse(), Ok(KeepOption { keep, warning: None }));
        }
        assert!(
            ["0", "0d", "-1", "week", "m", ""].iter().all(|it| KeepOption::from_str(it).is_err())
        );
    }

    #[test]
    fn a_bare_m_has_the_longer_meaning_and_a_warning() {
        for pair in [["6m", "6months"], ["6 m", "6M"], ["1y5m7d", "1y 5months 7d"]] {
            let [bare, clear] = pair.map(|text| KeepOption::from_str(text).unwrap());
            assert_eq!((bare.keep, clear.warning), (clear.keep, None));
            assert!(bare.warning.unwrap().contains("min"));
        }
    }
}
