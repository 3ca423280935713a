use proptest::prelude::*;

use crate::{RoleStatement, Statement, parse};

/// Statements, and how they are printed. An empty text means that they are printed as they are.
const PRINTED: &[(&str, &str)] = &[
    ("create role Mixed", "CREATE ROLE mixed"),
    ("CREATE ROLE IF NOT EXISTS 'Str ing'", "CREATE ROLE IF NOT EXISTS \"Str ing\""),
    ("CREATE ROLE $$$$", "CREATE ROLE ''"),
    (
        "CREATE ROLE r WITH SUPERUSER = TRUE AND LOGIN = false AND PASSWORD = 'x'",
        "CREATE ROLE r WITH PASSWORD = '*****' AND LOGIN = false AND SUPERUSER = true",
    ),
    ("ALTER ROLE IF EXISTS user WITH HASHED PASSWORD = '*****' AND OPTIONS = {'a': 1}", ""),
    ("ALTER ROLE r WITH ACCESS TO ALL DATACENTERS AND ACCESS FROM CIDRS {'a', 'b'}", ""),
    ("ALTER ROLE r WITH ACCESS TO DATACENTERS {'a'} AND ACCESS FROM ALL CIDRS", ""),
    ("CREATE USER Mixed NOSUPERUSER", "CREATE USER 'Mixed' NOSUPERUSER"),
    ("ALTER USER 'u' WITH HASHED PASSWORD '*****' SUPERUSER", ""),
    ("DROP USER IF EXISTS \"select\"", "DROP USER IF EXISTS 'select'"),
    ("DROP ROLE r", ""),
    ("GRANT all TO login", ""),
    ("REVOKE 'A' FROM unmask", "REVOKE \"A\" FROM unmask"),
    ("GRANT ALL ON k.t TO r", "GRANT ALL PERMISSIONS ON TABLE k.t TO r"),
    (
        "GRANT select PERMISSION, UNMASK ON COLUMNFAMILY t TO r",
        "GRANT SELECT, UNMASK ON TABLE t TO r",
    ),
    ("REVOKE MODIFY ON role FROM r", "REVOKE MODIFY ON TABLE role FROM r"),
    ("REVOKE MODIFY ON all.roles FROM r", "REVOKE MODIFY ON TABLE all.roles FROM r"),
    ("GRANT CREATE ON ALL KEYSPACES TO r", ""),
    ("GRANT BACKUP ON ALL KEYSPACES TO backup", ""),
    ("GRANT backup TO r", ""),
    ("GRANT CREATE ON KEYSPACE k TO r", ""),
    ("GRANT CREATE ON ALL TABLES IN KEYSPACE k TO r", ""),
    ("GRANT DESCRIBE ON ALL ROLES TO r", ""),
    ("GRANT AUTHORIZE ON ROLE \"R\" TO r", ""),
    ("GRANT EXECUTE ON ALL FUNCTIONS TO r", ""),
    ("GRANT EXECUTE ON ALL FUNCTIONS IN KEYSPACE k TO r", ""),
    ("GRANT EXECUTE ON FUNCTION k.f(int, text) TO r", ""),
    ("GRANT SELECT ON ALL MBEANS TO r", ""),
    ("GRANT SELECT ON MBEAN 'a' TO r", "GRANT SELECT ON MBEANS 'a' TO r"),
    ("add identity 'spiffe://a/b' to role 'R'", "ADD IDENTITY 'spiffe://a/b' TO ROLE \"R\""),
    ("ADD IDENTITY IF NOT EXISTS 'it''s' TO ROLE r", ""),
    ("DROP IDENTITY IF EXISTS 'spiffe://a/b'", ""),
    ("list users;", "LIST USERS"),
    ("LIST ROLES OF r NORECURSIVE", ""),
    ("LIST ALL", "LIST ALL PERMISSIONS"),
    ("LIST SELECT ON TABLE t OF r NORECURSIVE", ""),
];

#[test]
fn role_statements_are_printed_in_canonical_form() {
    for (text, printed) in PRINTED {
        let printed = if printed.is_empty() { text } else { printed };
        for text in [text, printed] {
            let statement = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert!(matches!(statement, Statement::Role(_)), "{text}");
            assert_eq!(statement.to_string(), *printed);
        }
    }
}

#[test]
fn the_tree_has_the_password() {
    let parsed = parse("CREATE USER u WITH PASSWORD 'it''s'");
    let Ok(Statement::Role(RoleStatement::Create(user))) = parsed else { panic!("{parsed:?}") };
    assert_eq!(user.options.password.unwrap().reveal(), "it's");
}

#[test]
fn refusals_say_what_was_expected() {
    for (text, expected) in [
        ("CREATE ROLE select", "a role"),
        ("CREATE ROLE r WITH PASSWORD 'x'", "`=`"),
        ("CREATE ROLE r WITH PASSWORD = ?", "a password in single quotes"),
        ("CREATE USER u WITH PASSWORD = 'x'", "a password in single quotes"),
        ("CREATE ROLE r WITH LOGIN = 'true'", "true or false"),
        ("CREATE ROLE r WITH LOGIN = true AND LOGIN = true", "each option"),
        ("CREATE ROLE r WITH PASSWORD = 'x' AND HASHED PASSWORD = 'y'", "each option"),
        ("CREATE ROLE r WITH NOSUPERUSER", "PASSWORD, HASHED PASSWORD, LOGIN"),
        ("DROP ROLE r WITH LOGIN = true", "the end of the statement"),
        ("GRANT READ ON t TO r", "ALL or a permission (CREATE, ALTER"),
        ("GRANT SELECT ON t FROM r", "TO"),
        ("GRANT SELECT ON ALL THINGS TO r", "KEYSPACES, TABLES IN KEYSPACE"),
        ("GRANT ROLE a TO b", "TO"),
        ("LIST PERMISSIONS", "ROLES, USERS, ALL or a permission"),
    ] {
        let error = parse(text).unwrap_err();
        assert!(error.expected.starts_with(expected), "{text}: {error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5_000))]

    /// Replaces, inserts or removes a word of a valid statement.
    #[test]
    fn a_changed_statement_is_refused_or_read_back(
        texts in prop::array::uniform2(prop::sample::select(PRINTED.to_vec())),
        places in any::<[prop::sample::Index; 2]>(),
        (removed, inserted) in (0_usize..2, 0_usize..2),
    ) {
        let [mut words, others] = texts.map(|(text, _)| text.split(' ').collect::<Vec<_>>());
        let at = places[0].index(words.len());
        words.splice(at..at + removed, vec![*places[1].get(&others); inserted]);
        if let Ok(statement) = parse(&words.join(" ")) {
            let printed = statement.to_string();
            let read = parse(&printed).unwrap();
            prop_assert_eq!(read.to_string(), printed.as_str());
            prop_assert!(read == statement || printed.contains("PASSWORD"));
        }
    }
}
