//! Runs the Java and Go examples. They need two more toolchains, so only `make prove-examples` runs
//! them.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use harness::manual::examples;
use harness::{Cluster, Consistency};

use super::Reader;

/// Runs the Java example with the driver's jars, and with `application.conf` if there is one.
const JAVA: &str = r#"java -cp "$JAVA_DRIVER/*:." Cart.java"#;

/// Runs the Go example with Debian's gocql.
const GO: &str = "GO111MODULE=off GOPATH=/usr/share/gocode go run main.go";

/// The password of the role `shop` in `docs/security.md`.
const PASSWORD: &str = "password of shop";

#[test]
#[ignore = "needs Java, Go and their drivers; run by `make prove-examples`"]
fn java_and_go_merge_siblings() -> Result<()> {
    let cluster = Cluster::builder("examples-drivers").start()?;
    let reader = Reader::new(&cluster)?;
    reader.cql(&examples::readme_statements()?, "")?;
    let mut client = cluster.nodes()[0].client()?;
    for (language, file, command, sibling, merged) in [
        ("java", "Cart.java", JAVA, "jam", &["coffee", "jam", "milk", "tea"][..]),
        ("go", "main.go", GO, "oil", &["coffee", "honey", "jam", "milk", "oil", "tea"]),
    ] {
        let insert =
            format!("INSERT INTO shop.carts (who, items) VALUES ('alice', {{'{sibling}'}})");
        client.run_at(&insert, Consistency::All)?;
        let program = first("docs/from-cassandra.md", language)?;
        reader.write(file, &reader.pointed_here(&program, "127.0.0.1")?)?;
        reader.sh(command)?;
        assert_eq!(carts(&cluster)?, [merged], "{language}");
    }
    cluster.finish()
}

#[test]
#[ignore = "needs Java, Go and their drivers; run by `make prove-examples`"]
fn java_and_go_log_in_with_tls() -> Result<()> {
    let cluster = Cluster::builder("examples-drivers-secured").secured().start()?;
    let reader = Reader::new(&cluster)?;
    reader.cql_as_admin(&first("docs/security.md", "sql")?)?;
    reader.write("ca.pem", &fs::read_to_string(cluster.ca_file())?)?;

    let program = first("docs/from-cassandra.md", "java")?;
    reader.write("Cart.java", &reader.pointed_here(&program, "127.0.0.1")?)?;
    reader.write("application.conf", &first("docs/security.md", "hocon")?)?;
    reader.sh("keytool -importcert -noprompt -file ca.pem -keystore ca.p12 -storepass changeit")?;
    reader.sh(&format!("SHOP_PASSWORD='{PASSWORD}' {JAVA}"))?;

    let connect = reader.pointed_here(&first("docs/security.md", "go")?, "10.0.0.1")?;
    let program = first("docs/from-cassandra.md", "go")?.replace(
        "cluster := gocql.NewCluster(\"127.0.0.1\")",
        &format!("password := \"{PASSWORD}\"\n{connect}"),
    );
    ensure!(program.contains(&connect), "the Go example connects in another way");
    reader.write("main.go", &program)?;
    reader.sh(GO)?;
    assert_eq!(carts(&cluster)?, [["coffee", "honey"]]);
    cluster.finish()
}

fn first(page: &str, language: &str) -> Result<String> {
    let code = examples::code(page, language)?.into_iter().next();
    code.with_context(|| format!("{page} has no {language} example"))
}

/// Returns the items of each version of Alice's cart.
fn carts(cluster: &Cluster) -> Result<Vec<Vec<String>>> {
    let select = "SELECT items FROM shop.carts WHERE who = 'alice'";
    let rows = cluster.nodes()[0].client()?.rows_at(select, Consistency::All)?;
    (0..rows.count()).map(|row| rows.text_set(row, "items")).collect()
}
