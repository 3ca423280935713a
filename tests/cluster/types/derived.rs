//! Rows and values of user-defined types as structs of the `scylla` crate, by its derive macros.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use harness::Cluster;
use scylla::client::session::Session;
use scylla::statement::batch::{Batch, BatchType};
use scylla::{DeserializeRow, DeserializeValue, SerializeRow, SerializeValue};

#[derive(Debug, Clone, PartialEq, SerializeValue, DeserializeValue)]
struct Phone {
    country: Option<i32>,
    number: Option<String>,
}

/// The type after it was given a field.
#[derive(Debug, PartialEq, DeserializeValue)]
struct LongPhone {
    country: Option<i32>,
    number: Option<String>,
    extension: Option<i32>,
}

#[derive(Debug, Clone, PartialEq, SerializeValue, DeserializeValue)]
struct Address {
    street: Option<String>,
    phones: Option<BTreeMap<String, Phone>>,
    at: Option<(f64, f64)>,
    near: Option<Vec<f32>>,
}

#[derive(Debug, Clone, PartialEq, SerializeRow, DeserializeRow)]
struct Person {
    town: i32,
    name: String,
    home: Option<Address>,
    work: Option<Address>,
    #[scylla(rename = "Phones")]
    phones: Option<Vec<Phone>>,
    tags: Option<BTreeSet<String>>,
}

const SCHEMA: [&str; 4] = [
    "CREATE KEYSPACE rust WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TYPE rust.phone (country int, number text)",
    "CREATE TYPE rust.\"Address\" (street text, phones frozen<map<text, phone>>, \
     at frozen<tuple<double, double>>, near frozen<vector<float, 3>>)",
    "CREATE TABLE rust.people (town int, name text, home \"Address\", work frozen<\"Address\">, \
     \"Phones\" list<frozen<phone>>, tags set<text> STATIC, PRIMARY KEY (town, name)) \
     WITH conflict = 'lww'",
];

fn people() -> Vec<Person> {
    let phone =
        |country, number: Option<&str>| Phone { country, number: number.map(str::to_owned) };
    let home = Address {
        street: Some("Elm 1".to_owned()),
        phones: Some(BTreeMap::from([("cell".to_owned(), phone(Some(1), Some("555")))])),
        at: Some((1.5, -2.0)),
        near: Some(vec![1.0, 0.0, -1.0]),
    };
    let nowhere = Address { street: None, phones: None, at: None, near: None };
    let tags = Some(BTreeSet::from(["old".to_owned()]));
    let phones = vec![phone(None, Some("")), phone(Some(49), None), phone(None, None)];
    let (town, name) = (1, "ann".to_owned());
    let ann =
        Person { town, name, home: Some(home), work: Some(nowhere), phones: Some(phones), tags };
    let bob =
        Person { name: "bob".to_owned(), home: None, work: None, phones: None, ..ann.clone() };
    vec![ann, bob]
}

async fn read(session: &Session) -> Result<Vec<Person>> {
    let rows = session.query_unpaged("SELECT * FROM rust.people WHERE town = 1", ()).await?;
    Ok(rows.into_rows_result()?.rows::<Person>()?.collect::<Result<_, _>>()?)
}

#[tokio::test]
async fn structs_of_the_scylla_driver_are_rows_and_user_defined_types() -> Result<()> {
    let cluster = Cluster::builder("types_derived").nodes(1).seeds(0).start()?;
    let session = cluster.scylla_session().await?;
    for statement in SCHEMA {
        session.query_unpaged(statement, ()).await.context(statement)?;
    }
    let insert = "INSERT INTO rust.people (name, town, \"Phones\", work, home, tags) \
                  VALUES (:name, :town, :\"Phones\", :work, :home, :tags)";
    let insert = session.prepare(insert).await?;
    let mut batch = Batch::new(BatchType::Logged);
    batch.append_statement(insert.clone());
    batch.append_statement(insert.clone());
    session.batch(&batch, &people()).await?;
    assert_eq!(read(&session).await?, people());

    // A client with the old type definition can keep writing with its prepared statement.
    session.query_unpaged("ALTER TYPE rust.phone ADD extension int", ()).await?;
    session.execute_unpaged(&insert, &people()[0]).await?;
    assert_eq!(read(&session).await?, people());
    let select = "SELECT \"Phones\" FROM rust.people WHERE town = 1 AND name = 'ann'";
    let phones = session.query_unpaged(select, ()).await?.into_rows_result()?;
    let (phones,) = phones.single_row::<(Vec<LongPhone>,)>()?;
    let german = LongPhone { country: Some(49), number: None, extension: None };
    assert_eq!(phones[1], german);
    drop(session);
    cluster.finish()
}
