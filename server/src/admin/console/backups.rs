//! The state of the cluster's backups, for the overview.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::activity::ActivityReporter;
use crate::cluster::EventKind;
use crate::reports::{Report, Reporter, Reports};

/// The number of events that the overview shows.
const EVENTS_SHOWN: usize = 5;

/// What one node knows about backups and restores, or what all know together.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BackupOverview {
    /// The age of the last complete backup.
    age_s: Option<u64>,
    /// The age of the first attempt after it.
    attempt_age_s: Option<u64>,
    /// Newest first.
    events: Vec<BackupEvent>,
}

#[derive(Debug, Serialize, Deserialize)]
struct BackupEvent {
    time_ms: i64,
    subject: String,
    description: String,
}

impl Report for BackupOverview {
    const NAME: &'static str = "backups/1";

    type Query = ();
}

#[async_trait]
impl Reporter<BackupOverview> for ActivityReporter {
    async fn report(&self, (): ()) -> Result<BackupOverview, String> {
        let events = self.state.cluster.events(EVENTS_SHOWN).into_iter().rev();
        let events = events.filter(|it| it.kind == EventKind::Backup.name()).map(|it| {
            BackupEvent { time_ms: it.time_ms, subject: it.subject, description: it.description }
        });
        Ok(BackupOverview {
            age_s: self.state.backups.last_age().map(|age| age.as_secs()),
            attempt_age_s: self.state.backups.attempt_age().map(|age| age.as_secs()),
            events: events.collect(),
        })
    }
}

impl BackupOverview {
    /// Combines the reports of all members that respond.
    pub(super) async fn gather(reports: &Reports) -> Self {
        let reports = reports.gather::<Self>(&()).await.reports;
        let age_s = reports.iter().filter_map(|(_, it)| it.age_s).min();
        // A node that has missed a complete backup still reports an attempt from before it.
        let attempts = reports.iter().filter_map(|(_, it)| it.attempt_age_s);
        let attempt_age_s = attempts.filter(|it| age_s.is_none_or(|age_s| *it <= age_s)).max();
        let mut events: Vec<_> = reports.into_iter().flat_map(|(_, it)| it.events).collect();
        events.sort_by_key(|event| std::cmp::Reverse(event.time_ms));
        events.truncate(EVENTS_SHOWN);
        Self { age_s, attempt_age_s, events }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_never_changes() {
        let events = vec![BackupEvent { time_ms: 1, subject: "s".into(), description: "d".into() }];
        let report = BackupOverview { age_s: Some(7), attempt_age_s: None, events };
        assert_eq!(postcard::to_stdvec(&report).unwrap(), [1, 7, 0, 1, 2, 1, b's', 1, b'd']);
    }
}
