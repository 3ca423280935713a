//! A leaderless counter that never loses an increment (a grow-only counter CRDT).
//!
//! Each writer increments only its own entry in a map. Siblings are merged by taking the larger
//! count for each writer, and the total is the sum of the entries. A writer must always read its
//! own last write, or it would increment a stale count. `CausalSession` guarantees that.
//!
//! With a playground running: `cargo run --release --example counter [HOST]`.

#![expect(clippy::print_stdout, reason = "examples print their results")]

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use starling_driver::{
    CausalSession, Consistency, DeserializeRow, SerializeRow, Session, TableError, resolve,
};
use tokio::task::JoinSet;

const WRITERS: usize = 4;
const VISITS_EACH: i64 = 25;

#[derive(Debug, Default, DeserializeRow, SerializeRow)]
#[scylla(crate = starling_driver::scylla)]
struct Visits {
    #[scylla(default_when_null)]
    by_writer: BTreeMap<String, i64>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    let session = Arc::new(Session::builder().contact(host).connect().await?);
    for statement in [
        "CREATE KEYSPACE IF NOT EXISTS examples WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE IF NOT EXISTS examples.visits (page text PRIMARY KEY, \
         by_writer map<text, bigint>)",
        "DELETE FROM examples.visits WHERE page = '/'",
    ] {
        session.execute(statement).await?;
    }

    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(count(Arc::clone(&session), format!("writer {writer}")));
    }
    for done in writers.join_all().await {
        done?;
    }

    let page = session.table("examples.visits").at(Consistency::All).key(("/",));
    let visits = page.read::<Visits>().await?.resolve(&joined()).unwrap_or_default();
    let sum: i64 = visits.by_writer.values().sum();
    println!("{sum} visits: {:?}", visits.by_writer);
    assert_eq!(sum, i64::try_from(WRITERS)? * VISITS_EACH);
    Ok(())
}

/// Records `VISITS_EACH` visits for one writer.
async fn count(session: Arc<Session>, writer: String) -> Result<(), TableError> {
    let session = CausalSession::new(session);
    let page = session.table("examples.visits").at(Consistency::One).key(("/",));
    for _ in 0..VISITS_EACH {
        let one_more = |visits: &mut Visits| {
            *visits.by_writer.entry(writer.clone()).or_default() += 1;
        };
        page.change(joined(), one_more).await?;
    }
    Ok(())
}

/// Merges two versions of the counter.
fn joined() -> impl resolve::Resolve<Visits> {
    let greatest_of_each = resolve::each_key(resolve::greatest);
    resolve::columns().column(|visits: &mut Visits| &mut visits.by_writer, greatest_of_each)
}
