//! The runs that test secondary indexes. Their seeds start at [`FIRST_SEED`].
//!
//! A run has one table, with indexes on two numbers and on a vector. One client drops and creates
//! these indexes. Each of the others writes its own rows, and queries those of all clients.
//! From [`FIRST_VIEW_SEED`] on, three materialized views replace the indexes.
//!
//! ```text
//! seed mod 3           A siblings table, a last-write-wins table or a merge table.
//! seed mod 4 = 0, 1    Nodes join, leave and lose their disks, and the replication factor changes.
//! seed mod 4 = 2       Deleted rows are purged.
//! seed mod 8 = 3       A disk is full while an index is created again.
//! seed mod 7 = 0       The table has a sloppy quorum, and clients use every level.
//! ```
//!
//! `history` checks the results of queries, and `entries` the entries on the disks.

mod entries;
mod history;
mod query;
mod user;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use futures::future::{join, join_all, try_join_all};
use harness::Consistency;
use server::store::simulated::Room;
use tokio::time::sleep;

use self::history::History;
use self::user::User;
use crate::ledger::Stage;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table, keyspace_definition};
use crate::writer::WRITERS;

/// The first seed of these runs.
pub(crate) const FIRST_SEED: u64 = 2_000_001;

/// The first seed of the runs with materialized views.
pub(crate) const FIRST_VIEW_SEED: u64 = 6_000_001;

/// `id` is unique to each write, and the vector `e` is `[id, 0]`.
const COLUMNS: &str = "k int, c int, id int, a int, b int, e vector<float, 2>, PRIMARY KEY (k, c)";

/// The indexed columns, each with the rest of its CREATE INDEX statement.
const INDEXES: [(&str, &str); 3] = [
    ("a", "USING 'sai'"),
    ("b", ""),
    ("e", "USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}"),
];

/// The views, each with the rest of its CREATE statement.
const VIEWS: [(&str, &str); 3] = [
    ("by_a", "AND a IS NOT NULL PRIMARY KEY (a, k, c)"),
    ("ranked", "AND b IS NOT NULL PRIMARY KEY (c, b, k) WITH CLUSTERING ORDER BY (b DESC, k ASC)"),
    ("swapped", "PRIMARY KEY (c, k)"),
];

/// The strict and the sloppy table of each kind.
const TABLES: [[Table; 2]; 3] =
    [[Table::Flock, Table::Crowd], [Table::Latest, Table::Drift], [Table::Merged, Table::Blend]];

/// How long the clients work.
const WORK_DURATION: Duration = Duration::from_secs(8);

/// The maximum pause before an index is dropped and created again.
const SCHEMA_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The time in which a node applies a schema change to its own indexes.
const FOLLOW_MAX: Duration = Duration::from_millis(1_500);

/// The focus of a run with secondary indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IndexFocus {
    /// Ring partitions do not move.
    Stable,
    /// Deleted rows are purged.
    Purges,
    /// All membership and replication changes.
    Moves,
}

/// The statements that create and drop one index or view.
struct Statements {
    create: String,
    drop: String,
}

impl IndexFocus {
    /// Returns the focus of a seed, or `None` if the seed runs another workload.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        (seed >= FIRST_SEED).then_some(match seed % 4 {
            0 | 1 => Self::Moves,
            2 => Self::Purges,
            _ => Self::Stable,
        })
    }
}

/// Runs all clients: creates the table, works during the faults, and checks the final state.
pub(crate) async fn lead(seed: u64, testbed: Testbed) -> turmoil::Result {
    let table = TABLES[usize::try_from(seed % 3)?][usize::from(seed.is_multiple_of(7))];
    let has_views = seed >= FIRST_VIEW_SEED;
    let indexes = definitions(table, has_views);
    let mut admin = Session::new(0, &testbed);
    admin.define(&keyspace_definition(3)).await?;
    admin.define(&table.definition_with(COLUMNS)).await?;
    let history = Rc::new(RefCell::new(History::new(table)));
    let user = |number| User::new(number, table, has_views, Rc::clone(&history), &testbed);
    let mut users: Vec<_> = (1..WRITERS).map(user).collect();
    join_all(users.iter_mut().map(User::fill)).await;
    create_indexes(&mut admin, &indexes).await?;
    testbed.ledger.stage.set(Stage::Working);
    let work = async {
        join(join_all(users.iter_mut().map(User::work)), rebuild(&mut admin, &indexes, &testbed))
            .await;
        testbed.ledger.done.set(WRITERS);
        testbed.ledger.reach(Stage::Checking).await;
    };
    tokio::select! {
        biased;
        () = work => {}
        () = entries::keep_checking(&testbed) => {}
    }
    // This comes after the random faults, because a restart would create the index in any case.
    if seed % 8 == 3 {
        create_on_full_disk(&mut admin, &indexes, &testbed).await;
    }
    if has_views {
        admin.define(&indexes[0].drop).await?;
        let readers = join_all(users.iter_mut().map(User::read_new_view));
        join(admin.define(&indexes[0].create), readers).await.0?;
    }
    create_indexes(&mut admin, &indexes).await?;
    entries::wait_until_exact(&testbed, indexes.len()).await;
    try_join_all(users.iter_mut().map(User::compare_with_scan)).await?;
    Ok(())
}

/// Returns the statements of each index or view of a run.
fn definitions(table: Table, has_views: bool) -> [Statements; 3] {
    let table = format!("{KEYSPACE}.{}", table.name());
    if has_views {
        return VIEWS.map(|(name, rest)| Statements {
            create: format!(
                "CREATE MATERIALIZED VIEW IF NOT EXISTS {KEYSPACE}.{name} AS SELECT * FROM {table} \
                 WHERE k IS NOT NULL AND c IS NOT NULL {rest}"
            ),
            drop: format!("DROP MATERIALIZED VIEW IF EXISTS {KEYSPACE}.{name}"),
        });
    }
    INDEXES.map(|(column, rest)| Statements {
        create: format!("CREATE INDEX IF NOT EXISTS by_{column} ON {table} ({column}) {rest}"),
        drop: format!("DROP INDEX IF EXISTS {KEYSPACE}.by_{column}"),
    })
}

async fn create_indexes(admin: &mut Session, indexes: &[Statements]) -> Result<()> {
    for index in indexes {
        admin.define(&index.create).await?;
    }
    Ok(())
}

/// Drops and creates indexes. Either statement may fail.
async fn rebuild(admin: &mut Session, indexes: &[Statements], testbed: &Testbed) {
    let until = now() + WORK_DURATION.saturating_sub(SCHEMA_PAUSE_MAX);
    while now() < until {
        sleep(testbed.random.up_to(SCHEMA_PAUSE_MAX)).await;
        let index = &indexes[testbed.random.below(indexes.len())];
        attempt(admin, &index.drop).await;
        attempt(admin, &index.create).await;
    }
}

/// Creates an index again, and fills a disk before its node can store the index's record.
async fn create_on_full_disk(admin: &mut Session, indexes: &[Statements], testbed: &Testbed) {
    let index = &indexes[testbed.random.below(indexes.len())];
    let host = &testbed.hosts[testbed.random.below(testbed.hosts.len())];
    attempt(admin, &index.drop).await;
    sleep(FOLLOW_MAX).await;
    attempt(admin, &index.create).await;
    host.set_room(Room::None);
    sleep(FOLLOW_MAX).await;
    host.set_room(Room::Ample);
}

/// Sends a statement once, whatever its outcome.
async fn attempt(admin: &mut Session, statement: &str) {
    if let Some(node) = admin.connect().await {
        admin.query(node, statement, Consistency::Quorum).await;
    }
}

fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}
