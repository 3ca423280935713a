//! Supervises the node's background jobs. If any job ends, the node stops.
//!
//! A node that has lost a job would look healthy while, for example, it no longer purges tombstones
//! or repairs replicas. It therefore logs the reason and stops, and the process supervisor restarts
//! it.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// A job has ended although the node still runs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("background job {name} has ended: {why}")]
pub(super) struct JobEnded {
    name: &'static str,
    why: String,
}

/// The background jobs of a node, which run until it stops. Dropping this value aborts them.
#[derive(Debug, Default)]
pub(super) struct Jobs(JoinSet<JobEnded>);

impl Jobs {
    /// Starts a job that should never return.
    pub(super) fn start(
        &mut self,
        name: &'static str,
        job: impl Future<Output = ()> + Send + 'static,
    ) {
        self.start_fallible(name, async move {
            job.await;
            Ok(())
        });
    }

    /// Like [`Self::start`], but on another runtime.
    pub(super) fn start_on(
        &mut self,
        runtime: &Handle,
        name: &'static str,
        job: impl Future<Output = ()> + Send + 'static,
    ) {
        let _within = runtime.enter();
        self.start(name, job);
    }

    /// Starts a job that returns only on an error.
    pub(super) fn start_fallible(
        &mut self,
        name: &'static str,
        job: impl Future<Output = anyhow::Result<()>> + Send + 'static,
    ) {
        self.0.spawn(async move {
            let why = match AssertUnwindSafe(job).catch_unwind().await {
                Ok(Ok(())) => "returned unexpectedly".to_owned(),
                Ok(Err(error)) => format!("{error:#}"),
                Err(panic) => format!("panicked: {}", message(panic.as_ref())),
            };
            JobEnded { name, why }
        });
    }

    /// Waits until a job ends.
    pub(super) async fn ended(&mut self) -> JobEnded {
        match self.0.join_next().await {
            Some(Ok(ended)) => ended,
            // Should not happen: nothing else aborts the jobs, and their panics are caught.
            Some(Err(error)) => JobEnded { name: "unknown", why: error.to_string() },
            None => std::future::pending().await,
        }
    }

    /// Aborts all jobs and waits for them to end.
    pub(super) async fn stop(mut self) {
        self.0.shutdown().await;
    }
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_ended_job_is_reported_with_its_name_and_reason() {
        let mut jobs = Jobs::default();
        jobs.start("purge", std::future::pending());
        jobs.start("handoff", async { panic!("no {}", "hints") });
        assert_eq!(
            jobs.ended().await.to_string(),
            "background job handoff has ended: panicked: no hints"
        );
        jobs.start_fallible("heartbeats", async { anyhow::bail!("nobody listens") });
        assert_eq!(
            jobs.ended().await.to_string(),
            "background job heartbeats has ended: nobody listens"
        );
        jobs.stop().await;
    }
}
