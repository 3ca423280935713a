use super::*;
use proptest::prelude::*;

fn names() -> Names {
    let columns = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
    let table = |name: &str, of: &[&str]| (name.to_owned(), columns(of));
    let shop = [table("carts", &["who", "items"]), table("Odd", &["k", "MiXed"])];
    let other = [table("t", &["a"])];
    let keyspaces = [("shop", shop.into()), ("other", other.into())];
    Names {
        keyspace: Some("shop".to_owned()),
        keyspaces: keyspaces.map(|(name, tables)| (name.to_owned(), tables)).into(),
    }
}

/// Returns the candidates at the cursor, which `|` marks.
fn offered(text: &str) -> Vec<String> {
    let at = text.find('|').unwrap();
    complete(&text.replacen('|', "", 1), at, &names()).candidates
}

#[test]
fn keywords_follow_the_grammar_and_the_case_of_the_writer() {
    for (text, first) in [
        ("SEL|", "SELECT"),
        ("sel|", "select"),
        ("INSERT |", "INTO"),
        ("INSERT O|", "OR REPLACE INTO"),
        ("insert or |", "replace into"),
        ("INSERT OR REPLACE |", "INTO"),
        ("INSERT OR REPLACE INTO carts S|", "SELECT"),
        ("INSERT OR REPLACE INTO carts (who) |", "SELECT"),
        ("INSERT INTO carts SELECT * FROM other.t |", "WHERE"),
        ("SELECT who |", "FROM"),
        ("select who f|", "from"),
        ("SELECT * FROM carts WH|", "WHERE"),
        ("SELECT * FROM shop.carts WHERE who = 'a' A|", "AND"),
        ("SELECT * FROM carts WHERE who N|", "NOT IN"),
        ("SELECT * FROM carts WHERE who NOT |", "IN"),
        ("SELECT * FROM carts WHERE who = 'a' AND items L|", "LIKE"),
        ("SELECT * FROM carts WHERE who IS |", "NULL"),
        ("SELECT * FROM carts WHERE who IS NOT |", "NULL"),
        ("SELECT * FROM carts WHERE who IS NULL AL|", "ALLOW FILTERING"),
        ("SELECT * FROM carts ORDER |", "BY"),
        ("SELECT * FROM carts ORDER BY items AN|", "ANN OF"),
        ("SELECT * FROM carts ORDER BY items ANN |", "OF"),
        ("SELECT * FROM carts ORDER BY items ANN OF [1, 2] |", "LIMIT"),
        ("SELECT * FROM carts ALLOW |", "FILTERING"),
        ("INSERT INTO carts (who) VALUES ('a') USING |", "CONTEXT"),
        ("INSERT INTO carts (who) VALUES ('a') USING EX|", "EXPIRY"),
        ("UPDATE carts USING EXPIRY null S|", "SET"),
        ("UPDATE carts S|", "SET"),
        ("UPDATE carts SET items = {'a'} |", "WHERE"),
        ("UPDATE carts SET items = {'a'} WHERE who = 'a' IF |", "EXISTS"),
        ("UPDATE carts SET items = {'a'} WHERE who = 'a' IF it|", "items"),
        ("DELETE FROM carts WHERE who = 'a' IF items CONTAINS 'a' |", "AND"),
        ("DELETE FROM carts WHERE who = 'a' IF items = null AND |", "who"),
        ("INSERT INTO carts (who) VALUES ('a') IF NOT |", "EXISTS"),
        ("SELECT * FROM carts USING CONSISTENCY S|", "SERIAL"),
        ("SELECT * FROM carts USING CH|", "CHANGES"),
        ("SELECT * FROM carts USING CHANGES |", "AFTER"),
        ("DELETE |", "FROM"),
        ("CHE|", "CHECK"),
        ("CHECK carts |", "WHERE"),
        ("CHECK carts WHERE who = 'a' IF N|", "NOT EXISTS"),
        ("BEGIN BATCH CHECK carts WHERE who = 'a' IF it|", "items"),
        ("SELECT check, it| FROM carts", "items"),
        ("BEGIN |", "BATCH"),
        ("BEGIN BATCH UPDATE carts S|", "SET"),
        ("BEGIN BATCH DELETE FROM carts WHERE who = 'a'; AP|", "APPLY BATCH"),
        ("CREATE TABLE t (k int PR|", "PRIMARY KEY"),
        ("CREATE TABLE t (k int PRIMARY KEY) |", "WITH"),
        ("CREATE KEYSPACE |", "IF NOT EXISTS"),
        ("DROP TABLE IF |", "EXISTS"),
        ("CREATE I|", "INDEX"),
        ("create custom |", "index"),
        ("CREATE INDEX IF NOT |", "EXISTS"),
        ("CREATE CUSTOM INDEX IF NOT EXISTS i |", "ON"),
        ("CREATE INDEX ON carts |", "("),
        ("create index on carts (en|", "entries("),
        ("CREATE INDEX ON carts (KEYS(items)) |", "USING"),
        ("CREATE INDEX ON carts (items) USING |", "'sai'"),
        ("CREATE INDEX ON carts (items) USING 'sai' |", "WITH OPTIONS = {"),
        ("CREATE INDEX ON carts (items) USING 'sai' WITH OPTIONS = {|", "'ascii': '"),
        ("CREATE M|", "MATERIALIZED VIEW"),
        ("drop materialized |", "view"),
        ("CREATE MATERIALIZED VIEW v |", "AS SELECT"),
        ("CREATE MATERIALIZED VIEW v AS SELECT * FROM carts WHERE who > 1 P|", "PRIMARY KEY ("),
        ("CREATE MATERIALIZED VIEW v AS SELECT * FROM carts PRIMARY KEY (w|", "who"),
        ("CREATE MATERIALIZED VIEW v AS SELECT * FROM carts PRIMARY KEY (who) |", "WITH"),
        ("ALTER MATERIALIZED VIEW IF EXISTS v |", "WITH"),
        ("DROP IN|", "INDEX"),
        ("DROP INDEX |", "IF EXISTS"),
        ("DESC FULL |", "SCHEMA"),
        ("USE shop; SEL|", "SELECT"),
        ("CREATE R|", "ROLE"),
        ("CREATE ROLE |", "IF NOT EXISTS"),
        ("CREATE ROLE r WITH PASSWORD = 'x' |", "AND"),
        ("ALTER ROLE r WITH L|", "LOGIN ="),
        ("ALTER ROLE r WITH LOGIN = |", "true"),
        ("alter user u |", "with password"),
        ("GRANT SELECT, M|", "MODIFY"),
        ("GRANT SELECT ON ALL T|", "TABLES IN KEYSPACE"),
        ("GRANT SELECT ON KEYSPACE s|", "shop"),
        ("GRANT SELECT ON other.|", "t"),
        ("REVOKE SELECT ON other.t |", "FROM"),
        ("GRANT readers |", "TO"),
        ("LIST |", "ROLES"),
        ("ADD IDENTITY 'x' |", "TO ROLE"),
        ("LIST ALL ON KEYSPACE shop |", "OF"),
    ] {
        assert_eq!(offered(text).first().map(String::as_str), Some(first), "{text}");
    }
}

#[test]
fn names_come_from_the_schema() {
    for (text, all) in [
        ("USE |", &["other", "shop"][..]),
        ("SELECT * FROM ca|", &["carts"]),
        ("SELECT * FROM |", &["\"Odd\"", "carts", "other.", "shop."]),
        ("SELECT * FROM other.|", &["t"]),
        ("SELECT * FROM nosuch.|", &[]),
        ("TRUNCATE o|", &["other."]),
        ("INSERT INTO carts (|", &["who", "items"]),
        ("INSERT INTO carts (who, i|", &["items"]),
        ("INSERT OR REPLACE INTO carts (| SELECT a FROM other.t", &["who", "items"]),
        ("INSERT OR REPLACE INTO carts SELECT * FROM other.t WHERE |", &["a", "token("]),
        ("BEGIN BATCH INSERT O|", &[]),
        ("UPDATE carts SET |", &["who", "items"]),
        ("DELETE FROM carts WHERE w|", &["who"]),
        ("SELECT a, w|", &["who", "writedot()", "writenode()", "writetime("]),
        ("SELECT | FROM other.t", &["a", "*"]),
        ("SELECT \"M| FROM \"Odd\"", &["\"MiXed\""]),
        ("ALTER TABLE carts DROP |", &["who", "items"]),
        ("DROP KEYSPACE IF EXISTS s|", &["shop"]),
        ("CREATE INDEX i ON ca|", &["carts"]),
        ("CREATE INDEX ON other.t (|", &["a", "KEYS("]),
        ("CREATE INDEX ON carts (VALUES(|", &["who", "items"]),
        ("DESCRIBE TABLE ca|", &["carts"]),
        ("SELECT * FROM carts WHERE token(|", &["who", "items"]),
    ] {
        let mut found = offered(text);
        found.truncate(all.len().max(1));
        assert_eq!(found, all, "{text}");
    }
}

#[test]
fn types_and_levels_are_offered_where_they_are_valid() {
    assert_eq!(offered("CREATE TABLE t (k bi|"), ["bigint"]);
    assert_eq!(offered("CREATE TABLE t (k int PRIMARY KEY, s set<in|"), ["inet", "int"]);
    assert_eq!(offered("CREATE TABLE t (k int PRIMARY KEY, s map<int, bl|"), ["blob"]);
    assert_eq!(offered("ALTER TABLE carts ADD n smal|"), ["smallint"]);
    assert_eq!(
        offered("SELECT * FROM carts USING CONSISTENCY LOCAL_|"),
        ["LOCAL_QUORUM", "LOCAL_ONE"]
    );
    assert_eq!(offered("select * from carts using consistency al|"), ["all"]);
}

#[test]
fn nothing_is_offered_inside_constants_and_comments() {
    for text in ["SELECT 'who|", "-- sel|", "SELECT 12|", "/* sel|", "SELECT 0xab|", "SELECT $$a|"]
    {
        assert_eq!(offered(text), [""; 0], "{text}");
    }
}

#[test]
fn the_word_that_is_being_written_is_replaced() {
    let text = "SELECT who FROM ca";
    assert_eq!(complete(text, text.len(), &names()).start, text.len() - 2);
    assert_eq!(complete("USE ", 4, &names()).start, 4);
    assert_eq!(complete("SELECT \"M", 9, &names()).start, 7);
}

#[test]
fn repeatedly_taking_the_first_completion_terminates() {
    for begin in ["", "S", "INSERT INTO carts (", "CREATE TABLE t (k ", "UPDATE carts SET "] {
        let mut text = begin.to_owned();
        let is_at_end = |_| {
            let completion = complete(&text, text.len(), &names());
            let Some(first) = completion.candidates.first() else { return true };
            text.truncate(completion.start);
            text.push_str(first);
            text.push(' ');
            false
        };
        assert!((0..20).any(is_at_end), "{text}");
        assert!(text.len() > begin.len(), "{begin}");
    }
}

#[test]
fn a_long_statement_takes_one_walk() {
    // Rescanning the statement for each word would take minutes.
    let text = format!("SELECT * FROM carts WHERE who IN ({}) A", "a, ".repeat(500_000));
    assert_eq!(complete(&text, text.len(), &names()).candidates, ["AND", "ALLOW FILTERING"]);
}

proptest! {
    #[test]
    fn any_text_is_completed_at_any_place(text in "[a-zA-Z ;'\"$/*().,=<>0-9é\n-]{0,60}", at in 0usize..80) {
        let at = (0..=at.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap();
        let completion = complete(&text, at, &names());
        prop_assert!(completion.start <= at && text.is_char_boundary(completion.start));
        let word = &text[completion.start..at];
        for candidate in completion.candidates {
            prop_assert!(candidate.to_lowercase().starts_with(&word.to_lowercase()));
        }
    }
}
