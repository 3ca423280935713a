//! The HELP texts for commands and statements.

mod concepts;

use std::fmt::Write as _;

use sql::{FUNCTIONS, Form, Function};

pub(crate) use concepts::CONCEPTS;

/// A help topic.
pub(crate) struct Topic {
    /// Its names. The overview lists the first one.
    pub(crate) names: &'static [&'static str],
    /// Its syntax.
    pub(crate) form: &'static str,
    /// What it does.
    text: &'static str,
}

const fn topic(names: &'static [&'static str], form: &'static str, text: &'static str) -> Topic {
    Topic { names, form, text }
}

/// The shell's commands. They end at the end of the line and need no semicolon, except for COPY,
/// which may span lines.
pub(crate) const COMMANDS: &[Topic] = &[
    topic(
        &["CAPTURE"],
        "CAPTURE ['file'|OFF]",
        "appends results to a file instead of printing them, until CAPTURE OFF",
    ),
    topic(
        &["CAUSAL"],
        "CAUSAL [ON|OFF]",
        "shows or sets whether writes replace the versions of a row that you have seen; with ON \
         (or AUTO), the default, an UPDATE first reads a row that you have not seen; with OFF, \
         an UPDATE that changes a row adds a sibling, as an INSERT does",
    ),
    topic(&["CLEAR", "CLS"], "CLEAR", "clears the screen"),
    topic(
        &["CONSISTENCY"],
        "CONSISTENCY [level]",
        "shows or sets the consistency level (how many replicas a statement waits for): ANY, ONE, \
         TWO, THREE, QUORUM, ALL, LOCAL_ONE, LOCAL_QUORUM, EACH_QUORUM, and for reads SERIAL and \
         LOCAL_SERIAL; to set it for one statement, add USING CONSISTENCY",
    ),
    topic(
        &["COPY"],
        "COPY table [(columns)] TO|FROM 'file' [WITH option = value AND …];",
        "exports a table to a file (TO), or imports a file into a table (FROM)",
    ),
    topic(
        &["DESCRIBE", "DESC"],
        "DESCRIBE CLUSTER | [FULL] SCHEMA | KEYSPACES | [ONLY] KEYSPACE [name] | TABLES | TABLE name \
         | INDEX name | MATERIALIZED VIEW name | TYPES | TYPE name | FUNCTIONS | FUNCTION name | \
         AGGREGATES | AGGREGATE name | name [WITH INTERNALS]",
        "lists schema objects, or shows their CREATE statements",
    ),
    topic(
        &["ELAPSED", "\\TIMING"],
        "ELAPSED [ON|OFF]",
        "turns the display of each statement's elapsed time on or off, or toggles it; by default \
         it is shown on a terminal; \\timing is an alias",
    ),
    topic(&["EXIT", "QUIT", "\\Q"], "EXIT", "exits the shell, as do QUIT and Ctrl-D"),
    topic(
        &["EXPAND", "\\X"],
        "EXPAND [ON|OFF|AUTO]",
        "shows or sets whether rows are printed one column per line; AUTO does so for rows that \
         are too wide for the screen; \\x alone toggles it",
    ),
    topic(
        &["HELP", "?", "\\?"],
        "HELP [topic]",
        "lists the help topics, or explains a command or statement",
    ),
    topic(&["HISTORY"], "HISTORY [n]", "lists recent input; Ctrl-R searches the history"),
    topic(
        &["LOGIN"],
        "LOGIN user ['password']",
        "switches to another role, and prompts for the password if it is omitted; the keyspace and \
         the settings are kept",
    ),
    topic(
        &["PAGING"],
        "PAGING [ON|OFF|n]",
        "shows or sets the page size; the shell pauses after each page: Enter shows the next one, \
         /text searches, q stops",
    ),
    topic(
        &["SERIAL CONSISTENCY", "SERIAL"],
        "SERIAL CONSISTENCY [SERIAL|LOCAL_SERIAL]",
        "shows or sets the consistency level of conditional statements; both levels mean a \
         majority of all replicas; see HELP CONDITIONS",
    ),
    topic(
        &["SHOW"],
        "SHOW TABLES | KEYSPACES | VERSION | HOST | SESSION id | REPLICAS table key | REPLICAS \
         token [keyspace] | SIBLINGS table key | CONFLICTS [table [key]] | RING [ALL] | HINTS | \
         REPAIR [table] | STALENESS | INDEXES | STATEMENTS [BY TIME | P99 | CALLS | ERRORS | ROWS] \
         | TABLE STATS | HOT KEYS [table] | EVENTS [kind] | CREATE TABLE name",
        "shows, respectively: the tables, the keyspaces, the software versions, the coordinator, \
         a request trace, what each replica stores of a row, the replicas of a token, all versions \
         of a row with their dots, the rows with conflicts (with a key, the concurrent values of \
         that row), each node's share of the ring (with ALL, the owner of each ring \
         partition), the pending hints of all nodes, whether the replicas agree, how soon reads \
         at ONE see a write, how far each node has built each index, the most expensive statements \
         of the last five minutes, the requests per table, the busiest partition keys, what has \
         recently happened in the cluster, or the definition of a table",
    ),
    topic(&["SOURCE", "\\I"], "SOURCE 'file'", "runs the statements and commands in a file"),
    topic(
        &["TRACING"],
        "TRACING [ON|OFF]",
        "shows or sets whether each statement is followed by a trace of the steps that the nodes \
         took to execute it",
    ),
    topic(
        &["UNDO"],
        "UNDO 'file'",
        "puts back the values that an UPDATE or DELETE with ALLOW FILTERING has changed, except in \
         rows that changed again; at a prompt, such a statement prints this command, which works \
         for a day\n\
         The nodes keep the rows of a TRUNCATE or DROP for a day. To get them back, stop the \
         writes to the table, and run this in the system's shell:\n\
         starling restore --dropped --table shop.carts --host 10.0.0.1\n\
         To undo any other UPDATE or DELETE, you need an earlier backup; see HELP BACKUP. If the \
         table has cdc = true, you can restore it as it was just before the mistake.\n\
         Manual: docs/how-to/undo.md",
    ),
    topic(&["UNICODE"], "UNICODE", "shows the text encoding"),
    topic(
        &["WATCH"],
        "WATCH table",
        "prints each change of a table from now on, until Ctrl-C; the table needs the option cdc = \
         true; see HELP CHANGES",
    ),
    topic(
        &["\\CONNECT", "\\C"],
        "\\connect [HOST[:PORT]]",
        "connects to another node, in a playground also by its number; the keyspace and the \
         settings are kept, and the causal contexts are forgotten",
    ),
    topic(
        &["\\D", "\\DT", "\\L"],
        "\\d [name]",
        "lists the tables, or describes one; \\dt lists tables and \\l lists keyspaces, \
         optionally filtered by name; in names, * matches any text and ? matches one character",
    ),
    topic(
        &["\\E"],
        "\\e",
        "opens what you are entering, or the last statement, in $EDITOR, and runs what you save",
    ),
    topic(
        &["\\NODE"],
        "\\node [add|heal|roots | cut numbers | stop|kill|pause|resume|start|wipe n]",
        "in a playground, lists the nodes or controls one, and waits until the cluster has \
         noticed\n\
         stop shuts a node down, kill crashes it, and start starts it again with its data. pause \
         freezes a node with its connections open, until resume. wipe erases a node's data and \
         restarts it, so that anti-entropy refills it. add starts a new node, which joins the \
         ring.\n\
         cut 4 5 makes a network partition between these nodes and the rest, until heal. roots \
         lists the Merkle roots that differ, even across a cut.",
    ),
    topic(
        &["\\WATCH"],
        "\\watch [seconds]",
        "repeats the last statement every 2 (or the given number of) seconds until Ctrl-C",
    ),
];

/// The statements. They end with a semicolon and may span lines.
pub(crate) const STATEMENTS: &[Topic] = &[
    topic(
        &["ADD IDENTITY"],
        "ADD IDENTITY [IF NOT EXISTS] 'spiffe://…' TO ROLE name;",
        "lets client certificates with this identity log in as the role",
    ),
    topic(
        &["ALTER KEYSPACE"],
        "ALTER KEYSPACE name WITH option = value [AND …];",
        "changes the replication of a keyspace, and the defaults of its tables",
    ),
    topic(
        &["ALTER MATERIALIZED VIEW"],
        "ALTER MATERIALIZED VIEW [IF EXISTS] name WITH option = value [AND …];",
        "changes the options of a materialized view",
    ),
    topic(
        &["ALTER ROLE", "ALTER USER"],
        "ALTER ROLE name WITH PASSWORD = 'text' [AND LOGIN = true|false] [AND SUPERUSER = \
         true|false];",
        "changes some options of a role; every role may change its own password",
    ),
    topic(
        &["ALTER TABLE"],
        "ALTER TABLE name ADD column type | DROP column | RENAME column TO column | WITH option = \
         value [AND …] | DROP COMPACT STORAGE;",
        "changes the columns or options of a table",
    ),
    topic(
        &["ALTER TYPE"],
        "ALTER TYPE name ADD field type | RENAME field TO field [AND …];",
        "changes the fields of a user-defined type; a new field is null in existing values",
    ),
    topic(
        &["BATCH", "BEGIN", "APPLY"],
        "BEGIN [UNLOGGED|COUNTER] BATCH insert; update; delete; check; … APPLY BATCH;",
        "sends several writes at once; unless the batch is UNLOGGED or COUNTER, either all of \
         them are applied or none, and it cannot have increments; a batch returns no contexts, so \
         the shell forgets those of the rows that it writes; for IF, see HELP TRANSACTIONS",
    ),
    topic(
        &["CHECK"],
        "CHECK table WHERE primary key IF conditions | IF EXISTS | IF NOT EXISTS;",
        "tests a row without writing it; a batch with a CHECK is applied only if the test holds; \
         see HELP TRANSACTIONS",
    ),
    topic(
        &["CREATE INDEX", "CREATE CUSTOM INDEX"],
        "CREATE [CUSTOM] INDEX [IF NOT EXISTS] [name] ON table (column | KEYS(column) | \
         VALUES(column) | ENTRIES(column) | FULL(column)) [USING 'sai'] [WITH OPTIONS = {…}];",
        "creates a secondary index, which finds rows by the value of a column; see HELP INDEXES",
    ),
    topic(
        &["CREATE KEYSPACE"],
        "CREATE KEYSPACE [IF NOT EXISTS] name WITH replication = {'class': 'SimpleStrategy', \
         'replication_factor': n} [AND conflict = 'siblings'|'merge'|'lww'] [AND sloppy_quorum = \
         true|false];",
        "creates a keyspace with n replicas of each row",
    ),
    topic(
        &["CREATE MATERIALIZED VIEW", "MATERIALIZED VIEW", "VIEW", "VIEWS"],
        "CREATE MATERIALIZED VIEW [IF NOT EXISTS] name AS SELECT * | columns FROM table WHERE \
         column IS NOT NULL [AND …] PRIMARY KEY (…) [WITH CLUSTERING ORDER BY (…)];",
        "shows a table under another primary key, which has the table's key columns and at most \
         one more; a query of a view asks most nodes, so use a second table for a very frequent \
         lookup; a view has no contexts, so read a row of a siblings table from the table before \
         you overwrite it",
    ),
    topic(
        &["CREATE ROLE", "CREATE USER"],
        "CREATE ROLE [IF NOT EXISTS] name [WITH PASSWORD = 'text' AND LOGIN = true AND SUPERUSER = \
         true|false];",
        "creates a role without permissions; a role without LOGIN serves as a group; the history \
         does not keep statements that have a password",
    ),
    topic(
        &["CREATE TABLE"],
        "CREATE TABLE [IF NOT EXISTS] name (column type [STATIC], …, PRIMARY KEY ((partition key), \
         clustering key)) [WITH conflict = 'siblings'|'merge'|'lww' AND CLUSTERING ORDER BY \
         (column DESC) AND …];",
        "creates a table; conflict says how it handles concurrent writes, and cannot be changed \
         later; see HELP MODES",
    ),
    topic(
        &["CREATE TYPE"],
        "CREATE TYPE [IF NOT EXISTS] name (field type, …);",
        "creates a user-defined type, whose values are written {field: value, …}",
    ),
    topic(
        &["DELETE"],
        "DELETE [column, …] FROM table [USING CONTEXT blob AND …] WHERE relations [IF EXISTS | IF \
         conditions] [RETURNING *];",
        "deletes rows or columns; with a context, deletes only the versions that the context \
         covers; see also HELP BULK",
    ),
    topic(
        &["DROP IDENTITY"],
        "DROP IDENTITY [IF EXISTS] 'spiffe://…';",
        "ends the login by certificates with this identity, and closes their connections",
    ),
    topic(&["DROP INDEX"], "DROP INDEX [IF EXISTS] name;", "removes a secondary index"),
    topic(
        &["DROP KEYSPACE"],
        "DROP KEYSPACE [IF EXISTS] name;",
        "removes a keyspace and all its tables",
    ),
    topic(
        &["DROP MATERIALIZED VIEW"],
        "DROP MATERIALIZED VIEW [IF EXISTS] name;",
        "removes a materialized view; its table keeps all rows",
    ),
    topic(
        &["DROP ROLE", "DROP USER"],
        "DROP ROLE [IF EXISTS] name;",
        "removes a role and its permissions, and closes its connections",
    ),
    topic(&["DROP TABLE"], "DROP TABLE [IF EXISTS] name;", "removes a table and all its rows"),
    topic(
        &["DROP TYPE"],
        "DROP TYPE [IF EXISTS] name;",
        "removes a user-defined type that no table and no other type uses",
    ),
    topic(
        &["GRANT"],
        "GRANT permission ON ALL KEYSPACES | KEYSPACE name | TABLE name | ALL ROLES | ROLE name TO \
         role;  GRANT role TO role;",
        "gives a role a permission (ALL, SELECT, MODIFY, CREATE, ALTER, DROP, AUTHORIZE, DESCRIBE, \
         BACKUP), or all permissions of another role",
    ),
    topic(
        &["INSERT"],
        "INSERT INTO table (column, …) VALUES (value, …) | JSON 'text' [IF NOT EXISTS] [USING \
         CONTEXT blob AND TTL n | EXPIRY timestamp AND …] [RETURNING *];",
        "writes a new version of a row, which replaces the versions that the context covers; see \
         also HELP BULK",
    ),
    topic(
        &["LIST", "LIST ROLES", "LIST USERS", "LIST PERMISSIONS"],
        "LIST ROLES [OF role] [NORECURSIVE];  LIST USERS;  LIST ALL PERMISSIONS [ON resource] [OF \
         role] [NORECURSIVE];",
        "lists roles or permissions; NORECURSIVE omits those that are inherited",
    ),
    topic(
        &["REVOKE"],
        "REVOKE permission ON resource FROM role;  REVOKE role FROM role;",
        "undoes a GRANT, for open connections too",
    ),
    topic(
        &["SELECT"],
        "SELECT [JSON] [DISTINCT] columns FROM table [WHERE relations] [GROUP BY …] [ORDER BY …] \
         [PER PARTITION LIMIT n] [LIMIT n] [ALLOW FILTERING] [USING CONSISTENCY level AND CONTEXT \
         blob];",
        "reads rows, returning one result row for each live version; context(), sibling_count(), \
         expiry(), writetime() and writenode() can be selected, and conflicts(column) on a merge \
         table",
    ),
    topic(
        &["TRUNCATE"],
        "TRUNCATE [TABLE] name;",
        "removes all rows of a table; needs every node to be up; see also HELP UNDO",
    ),
    topic(
        &["UPDATE"],
        "UPDATE table [USING CONTEXT blob AND TTL n | EXPIRY timestamp AND IDEMPOTENCY KEY blob \
         AND …] SET column = value, counter = counter + n, … WHERE relations [IF EXISTS | IF \
         conditions] [RETURNING *];",
        "writes some columns of a row; the others keep their values from the version that the \
         write replaces; see also HELP COUNTERS and HELP BULK",
    ),
    topic(&["USE"], "USE keyspace;", "sets the keyspace for unqualified table names"),
];

/// Topics that are neither commands nor statements.
const OTHERS: &[Topic] = &[
    topic(
        &["TYPES"],
        "ascii bigint blob boolean counter date decimal double duration float inet int list<t> \
         map<t, u> set<t> smallint text time timestamp timeuuid tinyint tuple<t, …> uuid varchar \
         varint vector<t, n> frozen<t>",
        "the built-in column types; CREATE TYPE adds user-defined types",
    ),
    topic(
        &["KEYS", "EDITING"],
        "Tab  Ctrl-R  Ctrl-C  Ctrl-D  Up  Right",
        "Tab completes a word; Ctrl-R searches the history; Ctrl-C cancels the line or the \
         running statement; Ctrl-D exits; Up recalls earlier input; Right accepts the suggestion",
    ),
];

/// Returns the help for an upper-case topic or its plural, or the overview if `asked` is empty.
/// Returns `None` if there is no such topic.
pub(crate) fn help(asked: &str) -> Option<String> {
    if asked.is_empty() {
        return Some(overview());
    }
    topics(asked).or_else(|| functions(asked)).or_else(|| topics(asked.strip_suffix('S')?))
}

/// Returns the topics that have this name, or else those whose name begins with this word.
fn topics(asked: &str) -> Option<String> {
    let all = || COMMANDS.iter().chain(STATEMENTS).chain(CONCEPTS).chain(OTHERS);
    let named: Vec<&Topic> = all().filter(|topic| topic.names.contains(&asked)).collect();
    let begun = || all().filter(|topic| topic.names[0].split(' ').next() == Some(asked));
    let found = if named.is_empty() { begun().collect() } else { named };
    let shown: Vec<String> = found
        .iter()
        .map(|topic| format!("{}\n{}", wrapped(topic.form, 0, 4), wrapped(topic.text, 2, 2)))
        .collect();
    (!shown.is_empty()).then(|| shown.join("\n\n"))
}

/// Returns the help for FUNCTIONS, or for the function with this upper-case name.
fn functions(asked: &str) -> Option<String> {
    if asked == "FUNCTIONS" {
        let mut text = String::from("Functions (type HELP and a name for its arguments):\n");
        list(&mut text, FUNCTIONS.iter().map(|function| function.name));
        return Some(text.trim_end().to_owned());
    }
    let function = Function::find(&asked.to_ascii_lowercase())?;
    let form = |form: &Form| wrapped(&format!("{}{form}", function.name), 0, 4);
    let forms: Vec<String> = function.forms.iter().map(form).collect();
    Some(format!("{}\n{}", forms.join("\n"), wrapped(function.text, 2, 2)))
}

fn overview() -> String {
    let mut text = String::from("Shell commands (no semicolon needed, except for COPY):\n");
    let is_of_psql = |name: &&str| name.starts_with('\\');
    list(&mut text, COMMANDS.iter().map(|topic| topic.names[0]).filter(|name| !is_of_psql(name)));
    text.push_str("psql-style commands:\n");
    let names = COMMANDS.iter().flat_map(|topic| topic.names.iter().copied());
    let mut names: Vec<String> = names.filter(is_of_psql).map(str::to_ascii_lowercase).collect();
    names.sort();
    list(&mut text, names.iter().map(String::as_str));
    text.push_str("CQL statements (end with a semicolon, may span lines):\n");
    list(&mut text, STATEMENTS.iter().map(|topic| topic.names[0]));
    text.push_str("Concepts:\n");
    list(&mut text, CONCEPTS.iter().map(|topic| topic.names[0]));
    text.push_str("Type HELP and a name for details. Also: TYPES, FUNCTIONS, KEYS.");
    text
}

/// The width of help text.
const WIDTH: usize = 78;

/// Wraps each paragraph of a text to `WIDTH`, indenting its first line by `first` and the rest by
/// `others`.
fn wrapped(text: &str, first: usize, others: usize) -> String {
    let wrap = |paragraph| crate::common::print::wrapped(paragraph, WIDTH, first, others);
    text.lines().map(wrap).collect::<Vec<_>>().join("\n\n")
}

fn list<'a>(text: &mut String, names: impl Iterator<Item = &'a str>) {
    let mut line = String::from(" ");
    for name in names {
        if line.len() + name.len() + 2 > WIDTH {
            writeln!(text, "{}", line.trim_end_matches(' '))
                .expect("writing to a String cannot fail");
            line = String::from(" ");
        }
        write!(line, " {name} ").expect("writing to a String cannot fail");
    }
    writeln!(text, "{}", line.trim_end()).expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use types::native::{NATIVES, OTHER_NAMES};

    use super::*;
    use crate::command::Command;

    #[test]
    fn every_command_and_every_statement_has_a_topic() {
        for topic in COMMANDS.iter().filter(|topic| topic.names[0] != "COPY") {
            for name in topic.names {
                let is_command = Command::parse(name).is_some();
                assert!(is_command, "{name} is not a command");
                assert!(help(name).is_some(), "{name}");
            }
        }
        for verb in ["ALTER", "BEGIN", "CREATE", "DELETE", "DROP", "INSERT", "SELECT", "USE"] {
            assert!(help(verb).is_some(), "{verb}");
        }
    }

    #[test]
    fn topics_are_found_by_all_their_names_and_their_first_word() {
        assert_eq!(help("QUIT"), help("EXIT"));
        let create = help("CREATE").unwrap();
        assert!(create.contains("CREATE KEYSPACE") && create.contains("CREATE TABLE"), "{create}");
        assert!(!help("CREATE TABLE").unwrap().contains("KEYSPACE"));
        assert_eq!(help("NOSUCH"), None);
    }

    #[test]
    fn each_task_has_an_example_and_a_page_of_the_manual() {
        let tasks = [
            ("TRANSACTION,TRANSACTIONS,COMMIT,ROLLBACK", "IF cash >= 30;", "transactions"),
            ("BACKUP,BACKUPS,BACK UP,RESTORE,SNAPSHOTS", "backup - > monday.tar", "back-up"),
            ("UNDO", "restore --dropped --table shop.carts", "undo"),
            ("ERASE,ERASURE,ERASURES", "erase --force --table shop.customers", "erase"),
        ];
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for (names, example, page) in tasks {
            let page = format!("docs/how-to/{page}.md");
            assert!(root.join(&page).is_file(), "{page}");
            for name in names.split(',') {
                let text = help(name).unwrap_or_default();
                assert!(text.contains(example), "{name}: {text}");
                assert!(text.ends_with(&page), "{name}: {text}");
            }
        }
    }

    #[test]
    fn the_terms_of_the_readmes_first_screen_are_explained() {
        let screen = include_str!("../../README.md").split("```").next().unwrap();
        let links = screen.split('[').skip(1).filter_map(|rest| rest.split(']').next());
        let others = "Dynamo,leaderless,node,replicas,network partitions,fsync,siblings,gossip,\
                      concurrent writes,hinted handoff,read repair,Merkle trees,ring,stand-ins";
        // A link of more words is a phrase.
        for term in links.filter(|link| link.split(' ').count() <= 2).chain(others.split(',')) {
            let term = term.to_uppercase();
            let text = help(&term).unwrap_or_default().to_uppercase();
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(text.contains(term.trim_end_matches('S')), "{term}: {text}");
        }
    }

    #[test]
    fn every_type_is_named() {
        let text = help("TYPES").unwrap();
        let words: Vec<_> = text.split_inclusive([' ', '\n', '<']).map(str::trim).collect();
        for name in NATIVES.iter().map(|native| native.name).chain(OTHER_NAMES) {
            assert!(words.contains(&name), "{name}");
        }
    }

    #[test]
    fn functions_are_found_by_all_their_names() {
        let all = help("FUNCTIONS").unwrap();
        for function in FUNCTIONS {
            assert!(all.contains(function.name), "{}", function.name);
            let text = help(&function.name.to_ascii_uppercase()).unwrap();
            assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
        }
        let wanted = "abs(number)\n  the absolute value of a number";
        assert_eq!(help("ABS").as_deref(), Some(wanted));
        assert_eq!(help("TOJSON"), help("TO_JSON"));
    }

    #[test]
    fn each_topic_fits_a_screen() {
        for topic in COMMANDS.iter().chain(STATEMENTS).chain(CONCEPTS).chain(OTHERS) {
            let text = help(topic.names[0]).unwrap();
            assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
        }
        assert_eq!(wrapped("a bb", 2, 4), "  a bb");
    }

    #[test]
    fn the_overview_names_everything_and_fits_a_screen() {
        let overview = help("").unwrap();
        for topic in COMMANDS.iter().chain(STATEMENTS) {
            let is_of_psql = topic.names[0].starts_with('\\');
            let name = topic.names[0].to_owned();
            let name = if is_of_psql { name.to_ascii_lowercase() } else { name };
            assert!(overview.contains(&name), "{name}");
        }
        assert!(overview.lines().all(|line| line.len() <= 80), "{overview}");
    }
}
