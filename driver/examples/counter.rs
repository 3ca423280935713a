//! A counter that loses no increment and counts none twice.
//!
//! Four writers increment one counter column concurrently. `increment` retries with an idempotency
//! key, so each visit counts once even if a node restarts meanwhile.
//!
//! With a playground running: `cargo run --release --example counter [HOST]`.

#![expect(clippy::print_stdout, reason = "examples print their results")]

use std::error::Error;
use std::sync::Arc;

use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
use tokio::task::JoinSet;

const WRITERS: i64 = 4;
const VISITS_EACH: i64 = 25;

#[derive(Debug, DeserializeRow, SerializeRow)]
#[scylla(crate = starling_driver::scylla)]
struct Page {
    visits: i64,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    let session = Arc::new(Session::builder().contact(host).connect().await?);
    for statement in [
        "CREATE KEYSPACE IF NOT EXISTS examples WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE IF NOT EXISTS examples.pages (path text PRIMARY KEY, visits counter)",
        // A deleted counter starts again from zero.
        "DELETE FROM examples.pages WHERE path = '/'",
    ] {
        session.execute(statement).await?;
    }

    let mut writers = JoinSet::new();
    for _ in 0..WRITERS {
        writers.spawn(count(Arc::clone(&session)));
    }
    for done in writers.join_all().await {
        done?;
    }

    let page = session.table("examples.pages").key(("/",)).get::<Page>().await?;
    let visits = page.map_or(0, |page| page.visits);
    println!("{visits} visits");
    assert_eq!(visits, WRITERS * VISITS_EACH);
    Ok(())
}

/// Records `VISITS_EACH` visits.
async fn count(session: Arc<Session>) -> Result<(), TableError> {
    let page = session.table("examples.pages").key(("/",));
    for _ in 0..VISITS_EACH {
        page.increment("visits", 1).await?;
    }
    Ok(())
}
