use super::*;

#[test]
fn commands_are_read_in_any_case_with_or_without_semicolon() {
    let rows = |rows| Command::Paging(Some(Paging::Rows(NonZeroU32::new(rows).unwrap())));
    for (text, command) in [
        ("consistency", Command::Consistency(None)),
        (" Consistency  Local_Quorum ; ", Command::Consistency(Some(Consistency::LocalQuorum))),
        ("consistency serial", Command::Consistency(Some(Consistency::Serial))),
        ("serial consistency", Command::SerialConsistency(None)),
        (
            "SERIAL CONSISTENCY LOCAL_SERIAL",
            Command::SerialConsistency(Some(Consistency::LocalSerial)),
        ),
        ("CAUSAL OFF", Command::Causal(Some(false))),
        ("causal on;", Command::Causal(Some(true))),
        ("CAUSAL AUTO", Command::Causal(Some(true))),
        ("TRACING", Command::Tracing(None)),
        ("tracing on", Command::Tracing(Some(true))),
        ("tracing on -- it's slow", Command::Tracing(Some(true))),
        ("expand off;", Command::Expand(Some(Expand::Off))),
        ("expand", Command::Expand(None)),
        ("\\x", Command::ToggleExpand),
        ("\\x auto", Command::Expand(Some(Expand::Auto))),
        ("PAGING OFF", Command::Paging(Some(Paging::Off))),
        ("paging 20", rows(20)),
        ("PAGING 100000", rows(100_000)),
        ("ELAPSED ON", Command::Timing(Some(true))),
        ("\\timing", Command::Timing(None)),
        ("DESC TABLE \"Odd\";", Command::Describe("DESC TABLE \"Odd\"".to_owned())),
        ("\\d", Command::Describe("DESCRIBE TABLES".to_owned())),
        ("\\d shop.\"Odd\"", Command::Describe("DESCRIBE shop.\"Odd\"".to_owned())),
        ("\\dt", Command::Describe("DESCRIBE TABLES".to_owned())),
        ("\\l", Command::Describe("DESCRIBE KEYSPACES".to_owned())),
        ("\\d shop.*", Command::Find(SearchTarget::Definitions, Pattern::new("shop.*"))),
        ("\\dt Carts;", Command::Find(SearchTarget::Tables, Pattern::new("carts"))),
        ("\\l sh*", Command::Find(SearchTarget::Keyspaces, Pattern::new("sh*"))),
        ("show tables;", Command::Describe("DESCRIBE TABLES".to_owned())),
        ("SHOW KEYSPACES", Command::Describe("DESCRIBE KEYSPACES".to_owned())),
        ("\\? copy", Command::Help("COPY".to_owned())),
        ("SOURCE 'my file.cql'", Command::Source("my file.cql".into())),
        ("capture", Command::Capture(Capture::Say)),
        ("CAPTURE OFF", Command::Capture(Capture::End)),
        ("CAPTURE \"/tmp/Out\"", Command::Capture(Capture::Begin("/tmp/Out".into()))),
        ("show version", Command::Show(Show::Version)),
        ("show statements by p99", Command::Show(Show::Statements(("P99", "p99_ms")))),
        ("show hot keys a.\"B\"", Command::Show(Show::HotKeys(Some("a.\"B\"".to_owned())))),
        ("show staleness", Command::Show(Show::Staleness)),
        ("SHOW HOST", Command::Show(Show::Host)),
        ("SHOW RING", Command::Show(Show::Ring)),
        ("show indexes", Command::Show(Show::Indexes)),
        ("SHOW HINTS", Command::Show(Show::Hints)),
        ("SHOW REPAIR", Command::Show(Show::Repair(None))),
        ("SHOW REPAIR k.T", Command::Show(Show::Repair(Some("k.T".to_owned())))),
        ("SHOW SESSION aBc", Command::Show(Show::Session("aBc".to_owned()))),
        (
            "SHOW REPLICAS carts 'a b', 1",
            Command::Show(Show::RowReplicas { table: "carts".into(), key: "'a b', 1".into() }),
        ),
        ("SHOW REPLICAS -5", Command::Show(Show::Replicas { token: -5, keyspace: None })),
        (
            "SHOW REPLICAS 7 Shop",
            Command::Show(Show::Replicas { token: 7, keyspace: Some("shop".to_owned()) }),
        ),
        (
            "SHOW REPLICAS 7 \"Shop\"",
            Command::Show(Show::Replicas { token: 7, keyspace: Some("Shop".to_owned()) }),
        ),
        (
            "SHOW SIBLINGS shop.carts 'Alice B', 1;",
            Command::Show(Show::Siblings {
                table: "shop.carts".to_owned(),
                key: "'Alice B', 1".to_owned(),
            }),
        ),
        ("\\watch", Command::Watch(Duration::from_secs(2))),
        ("\\watch 0.5", Command::Watch(Duration::from_millis(500))),
        ("LOGIN Ann", Command::Login { role: "ann".to_owned(), password: None }),
        (
            "login \"Ann\" 'it''s A;';",
            Command::Login { role: "Ann".to_owned(), password: Some(Password("it's A;".into())) },
        ),
        ("HISTORY 10", Command::History(Some(10))),
        ("UNICODE", Command::Unicode),
        ("watch shop.\"Carts\";", Command::WatchTable("shop.\"Carts\"".to_owned())),
        ("cls", Command::Clear),
        ("help", Command::Help(String::new())),
        ("? create table", Command::Help("CREATE TABLE".to_owned())),
        ("quit", Command::Exit),
    ] {
        assert_eq!(Command::parse(text), Some(Ok(command)), "{text}");
    }
}

#[test]
fn wrong_commands_say_what_was_expected() {
    let error = |text| Command::parse(text).unwrap().unwrap_err().to_string();
    assert_eq!(error("CAUSAL MAYBE"), "expected CAUSAL [ON|OFF]");
    assert_eq!(error("PAGING 0"), "expected PAGING [ON|OFF|rows]");
    assert_eq!(error("\\watch -1"), "expected \\watch [seconds]");
    assert_eq!(error("SOURCE a b"), "expected SOURCE 'file'");
    assert_eq!(error("LOGIN"), "expected LOGIN user ['password']");
    assert_eq!(
        error("SERIAL CONSISTENCY ONE"),
        "ONE is not a serial consistency level; expected SERIAL or LOCAL_SERIAL"
    );
    assert!(error("\\dt a b").starts_with("expected one name"));
    assert_eq!(error("\\foo 1"), "unknown command \\foo; \\? lists all commands");
    assert!(error("show views").starts_with("expected SHOW VERSION, HOST"));
    assert!(error("SHOW SIBLINGS t").starts_with("expected SHOW VERSION, HOST"));
    assert!(error("SHOW REPLICAS 7 'shop'").starts_with("expected SHOW VERSION, HOST"));
    let levels = error("CONSISTENCY most");
    assert!(
        levels.starts_with("unknown consistency level MOST; expected one of ANY, ONE"),
        "{levels}"
    );
    assert!(levels.contains("SERIAL"), "{levels}");
}

#[test]
fn statements_are_not_commands() {
    for text in ["", "SELECT 1", "USE k", "helpful", "DELETE FROM exit", "LIST ROLES"] {
        assert_eq!(Command::parse(text), None, "{text}");
    }
}
