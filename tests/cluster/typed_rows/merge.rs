//! The client library on merge tables and counters.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use driver::scylla::value::Counter;
use driver::{
    CausalSession, ConflictMode, Context, CqlType, DeserializeRow, IncrementError, SerializeRow,
    Session, TableError, Value, scylla,
};
use harness::{Cluster, Consistency, Node, admin};

use super::{DEFINITIONS, Note, Person, connected, person};

const HITS: &str = "CREATE TABLE app.hits (site text, page text, day int, n counter, note text, \
                    PRIMARY KEY ((site, page), day))";
/// The partition key's markers are not in key order.
const ADD: &str = "UPDATE app.hits USING IDEMPOTENCY KEY ? SET n = n + ? \
                   WHERE day = 1 AND page = ? AND site = ?";

#[derive(Debug, PartialEq, DeserializeRow, SerializeRow)]
struct Hits {
    n: i64,
    note: Option<String>,
}

#[tokio::test]
async fn a_row_of_a_merge_table_has_one_version() -> Result<()> {
    let (cluster, session) = connected("driver-merge").await?;
    let create = "CREATE TABLE merged (who text PRIMARY KEY, \"Name\" text, tags set<text>, \
                  age int) WITH conflict = 'merge'";
    session.execute(create).await?;
    for (table, mode) in [
        ("people", Some(ConflictMode::Siblings)),
        ("latest", Some(ConflictMode::Lww)),
        ("merged", Some(ConflictMode::Merge)),
        ("no'such", None),
    ] {
        assert_eq!(session.conflict_mode("app", table).await?, mode);
    }

    let alice = session.table("merged").at(Consistency::All).key(("alice",));
    ensure!(alice.read::<Person>().await?.is_empty());
    alice.write(&person("Al", "a", 29), &Context::nothing()).await?;
    let seen = alice.write(&person("Al", "b", 30), &Context::nothing()).await?;
    assert_eq!(seen.iter().collect::<Vec<_>>(), [&person("Al", "b", 30)]);

    // Two writes with one context are concurrent.
    alice.write(&person("Al", "c", 31), seen.context()).await?;
    let both = alice.write(&person("Al", "d", 32), seen.context()).await?;
    let tags = ["c", "d"].map(str::to_owned).into();
    assert_eq!(both.iter().collect::<Vec<_>>(), [&Person { tags, ..person("Al", "", 32) }]);
    let hidden = session.rows::<(Vec<i32>,)>("SELECT conflicts(age) FROM merged").all().await?;
    assert_eq!(hidden, [(vec![31],)]);
    assert_eq!(session.table("merged").scan().versions::<Person>().all().await?.len(), 1);
    assert_eq!(alice.delete(seen.context()).await?.left, 1, "unseen values stay");
    assert_eq!(alice.delete_all().await?.left, 0);
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn counters_are_bigints() -> Result<()> {
    let (cluster, session) = connected("driver-counters").await?;
    session.execute(HITS).await?;
    assert_eq!(session.counter_columns("app", "hits"), Some(vec!["n".to_owned()]));
    let plain = "UPDATE hits SET n = n + ? WHERE site = 's' AND page = '/' AND day = 1";
    let plain = session.prepare(plain).await?;
    assert_eq!(plain.markers()[0].kind, Some(CqlType::Bigint));
    session.execute(plain.bind(&[Some(Value::Bigint(1))])?).await?;
    session.execute(plain.bind_values((10_i64,))?).await?;
    session.execute(plain.bind_values((Counter(100),))?).await?;
    let add = session.prepare_increment(ADD).await?;
    session.increment(add.bind_values((1_000_i64, "/", "s"))?).await?;
    let row = session.table("hits").key(("s", "/", 1));
    row.increment("n", -2).await?;
    row.write(&Note { note: "x".to_owned() }, &Context::nothing()).await?;

    let select = "SELECT n FROM hits";
    assert_eq!(session.execute(select).await?.rows[0].find("n")?, Some(Value::Bigint(1_109)));
    assert_eq!(session.rows::<(i64,)>(select).all().await?, [(1_109,)]);
    assert_eq!(session.rows::<(Counter,)>(select).all().await?, [(Counter(1_109),)]);
    let hits = Hits { n: 1_109, note: Some("x".to_owned()) };
    assert_eq!(row.read::<Hits>().await?.newest(), Some(&hits));

    let error = row.write(&hits, &Context::nothing()).await.unwrap_err();
    ensure!(error.to_string().contains("only increment() changes the counter n"), "{error}");
    let error = row.increment("note", 1).await.unwrap_err();
    ensure!(matches!(error, TableError::NoCounter { .. }), "{error}");
    let error = session.prepare_increment(&ADD.replace("USING IDEMPOTENCY KEY ?", "")).await;
    ensure!(error.unwrap_err().to_string().ends_with("needs USING IDEMPOTENCY KEY ?"));
    let error = session.prepare_increment(&ADD.replace("site = ?", "site = 's'")).await;
    ensure!(error.unwrap_err().to_string().ends_with("each column of the partition key"));

    let causal = CausalSession::new(Arc::clone(&session));
    let row = causal.table("hits").at(Consistency::One).key(("s", "/", 2));
    for count in 1..=20 {
        row.increment("n", 1).await?;
        ensure!(!causal.token().is_empty(), "the session has the increment's context");
        assert_eq!(row.read::<Hits>().await?.newest().map(|hits| hits.n), Some(count));
    }
    drop((causal, session));
    cluster.finish()
}

#[tokio::test]
async fn an_increment_counts_once_or_says_whether_it_may_have() -> Result<()> {
    let builder = Cluster::builder("driver-increments").shipped_timeouts();
    let mut cluster = builder.set("timeouts.write=300ms").without_lag().start()?;
    cluster.define(&[DEFINITIONS[0], HITS])?;
    let node = cluster.addresses()[0];
    let session = Session::builder().contact(format!("{node}:9042")).stay().connect().await?;
    let add = session.prepare_increment(ADD).await?;
    session.increment(add.bind_values((1_i64, "/", "s"))?.at(Consistency::All)).await?;

    // While the other replicas are paused, each attempt is applied and times out.
    let others = &cluster.nodes()[1..];
    others.iter().try_for_each(Node::pause)?;
    let plain = "UPDATE app.hits SET n = n + 10 WHERE site = 's' AND page = '/' AND day = 1";
    let brief = add.bind_values((100_i64, "/", "s"))?.within(Duration::from_secs(1));
    let impatient = async {
        let outcomes = futures::join!(session.execute(plain), session.increment(brief));
        others.iter().try_for_each(Node::resume).map(|()| outcomes)
    };
    let patient = session.increment(add.bind_values((1_000_i64, "/", "s"))?);
    let (impatient, patient) = futures::join!(impatient, patient);
    let (plain, brief) = impatient?;
    ensure!(plain.unwrap_err().may_have_applied());
    ensure!(matches!(brief, Err(IncrementError::Unknown(_))), "{brief:?}");
    patient?;
    ensure!(admin::counter(node, "starling_increments_repeated_total")? > 0);

    cluster.take_down(2)?;
    let refused = add.bind_values((10_000_i64, "/", "s"))?.at(Consistency::All);
    let refused = session.increment(refused.within(Duration::from_secs(3))).await;
    // The time limit may end while an attempt awaits its response.
    let cause = refused.unwrap_err();
    ensure!(cause.to_string().contains("Unavailable"), "{cause}");
    let invalid = session.increment(add.bind_values((1_i64, "/", "s"))?.at(Consistency::Any)).await;
    ensure!(matches!(invalid, Err(IncrementError::NotApplied(_))), "{invalid:?}");
    assert_eq!(session.rows::<(i64,)>("SELECT n FROM app.hits").all().await?, [(1_111,)]);
    drop(session);
    cluster.finish()
}
