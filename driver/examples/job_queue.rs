//! A leaderless job queue in which each job is run by one worker.
//!
//! A worker adds its claim to the job at QUORUM and then reads the job at QUORUM. If it sees no
//! other claim, it owns the job: a worker that claims later will see this claim and back off. Two
//! workers that see each other both back off and retry after a random delay. Claims are a mergeable
//! set, so one worker never overwrites another's claim.
//!
//! Claims expire, so that a job is not lost when its worker crashes. If a worker outlives its
//! claim, a second worker may take the job. Jobs therefore run *at least* once, and normally
//! exactly once.
//!
//! With a playground running: `cargo run --release --example job_queue [HOST]`.

#![expect(clippy::print_stdout, reason = "examples print their results")]

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use starling_driver::resolve::{self, CausalSet};
use starling_driver::{
    Consistency, DeserializeRow, RowRef, SerializeRow, Session, TableError, Value,
};
use tokio::task::JoinSet;
use uuid::Uuid;

const JOBS: i32 = 20;
/// How long a claim lasts.
const CLAIM_MS: i64 = 10_000;
/// The longest that a worker sleeps when there is nothing to claim.
const REST_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, Default, DeserializeRow, SerializeRow)]
#[scylla(crate = starling_driver::scylla)]
struct Job {
    #[scylla(default_when_null)]
    is_done: bool,
    claims: CausalSet<Claim>,
}

/// The expiry time in milliseconds since the Unix epoch, and a unique id.
type Claim = (i64, Uuid);

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Outcome<()> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    let builder = Session::builder().contact(host).consistency(Consistency::Quorum);
    let session = Arc::new(builder.connect().await?);
    for statement in [
        "CREATE KEYSPACE IF NOT EXISTS examples WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        // Strict quorums always overlap; sloppy quorums may not.
        "CREATE TABLE IF NOT EXISTS examples.jobs (queue text, id int, is_done boolean, \
         claims map<frozen<tuple<bigint, uuid>>, int>, PRIMARY KEY (queue, id)) \
         WITH sloppy_quorum = false",
        "DELETE FROM examples.jobs WHERE queue = 'mail'",
    ] {
        session.execute(statement).await?;
    }
    for id in 0..JOBS {
        job(&session, id).change(|_: &mut Job| ()).await?;
    }

    let mut workers = JoinSet::new();
    for name in ["Ada", "Ben", "Cleo"] {
        workers.spawn(work(Arc::clone(&session), name));
    }
    let mut done = 0;
    for jobs in workers.join_all().await {
        done += jobs?;
    }
    println!("{JOBS} jobs were done {done} times");
    assert_eq!(done, JOBS, "each job runs once, because no claim expired");
    Ok(())
}

/// Runs jobs until none are left, and returns how many it ran.
async fn work(session: Arc<Session>, me: &str) -> Outcome<i32> {
    let mut done = 0;
    loop {
        let mut open = 0;
        let mut is_idle = true;
        for id in ids(&session).await? {
            match claim(&job(&session, id)).await? {
                Claimed::Done => {}
                Claimed::ByOthers => open += 1,
                Claimed::ByMe => {
                    println!("{me} does job {id}");
                    job(&session, id).change(|job: &mut Job| job.is_done = true).await?;
                    (done, is_idle) = (done + 1, false);
                }
            }
        }
        if open == 0 {
            return Ok(done);
        }
        if is_idle {
            let [drawn, ..] = Uuid::new_v4().into_bytes();
            tokio::time::sleep(REST_MAX * u32::from(drawn) / u32::from(u8::MAX)).await;
        }
    }
}

enum Claimed {
    ByMe,
    ByOthers,
    Done,
}

/// Tries to claim a job.
async fn claim(job: &RowRef<'_, (&str, i32)>) -> Result<Claimed, TableError> {
    let now_ms = now_ms();
    let mine = (now_ms + CLAIM_MS, Uuid::new_v4());
    let is_foreign = |claim: &Claim| claim.0 > now_ms && *claim != mine;
    let read = async || {
        let job = job.get::<Job>().await?.unwrap_or_default();
        Ok::<_, TableError>(if job.is_done {
            Claimed::Done
        } else if job.claims.iter().any(is_foreign) {
            Claimed::ByOthers
        } else {
            Claimed::ByMe
        })
    };
    match read().await? {
        Claimed::ByMe => {}
        others => return Ok(others),
    }
    job.change(|job: &mut Job| job.claims.insert(mine)).await?;
    let claimed = read().await?;
    if !matches!(claimed, Claimed::ByMe) {
        job.change(|job: &mut Job| job.claims.remove(&mine)).await?;
    }
    Ok(claimed)
}

fn job(session: &Session, id: i32) -> RowRef<'_, (&'static str, i32)> {
    session.table("examples.jobs").rules(joined()).key(("mail", id))
}

/// Merges two versions of a job.
fn joined() -> resolve::Columns<Job> {
    resolve::columns()
        .column(|job: &mut Job| &mut job.is_done, resolve::greatest)
        .column(|job: &mut Job| &mut job.claims, resolve::union)
}

/// Returns the ids of all jobs. The query returns one row per sibling, so a set removes duplicates.
async fn ids(session: &Session) -> Outcome<BTreeSet<i32>> {
    let answer = session.execute("SELECT id FROM examples.jobs WHERE queue = 'mail'").await?;
    let mut ids = BTreeSet::new();
    for row in &answer.rows {
        if let Some(Value::Int(id)) = row.find("id")? {
            ids.insert(id);
        }
    }
    Ok(ids)
}

#[expect(clippy::disallowed_methods, reason = "claims expire by wall-clock time")]
fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
