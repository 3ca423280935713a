//! The HELP topics that explain how the cluster works. Each line of a text is one paragraph.

use super::{Topic, topic};

/// The concepts, each with the commands that show it at work.
pub(crate) const CONCEPTS: &[Topic] = &[
    topic(
        &["BACKUP", "BACK UP", "RESTORE", "SNAPSHOT"],
        "starling backup - | DIRECTORY | --to URL;  starling restore ARCHIVE | --from URL",
        "These commands run in the system's shell, and --host names a node. This example backs up \
         the cluster, and restores one table under another name:\n\
         starling backup - > monday.tar\n\
         starling restore monday.tar --table shop.carts --into shop.before\n\
         Clients can read and write during a backup, but all nodes must be up. A backup can be \
         restored into any cluster. Stop the writes to a table before you restore it. To take \
         back a wrong statement, see HELP UNDO.\n\
         Manual: docs/how-to/back-up.md",
    ),
    topic(
        &["BULK", "ALLOW FILTERING", "INSERT SELECT"],
        "DELETE FROM table [WHERE relations] ALLOW FILTERING;  UPDATE table SET … [WHERE \
         relations] ALLOW FILTERING;  INSERT [OR REPLACE] INTO table (column, …) SELECT …",
        "The shell reads the rows that match, and writes each by its key. At a prompt, it first \
         counts them and asks. An UPDATE can copy a column, as in SET label = name. Rows keep \
         their expiries, unless you give USING TTL. A statement fails if it skips a row, such as \
         one that changes meanwhile. It is not atomic, but it is safe to repeat.\n\
         At a prompt, a DELETE or UPDATE saves the old values, and prints the UNDO command that \
         puts them back. INSERT OR REPLACE replaces the rows of a siblings table, where INSERT \
         adds siblings.",
    ),
    topic(
        &["CHANGES", "CHANGE STREAM", "CDC"],
        "ALTER TABLE table WITH cdc = true;  WATCH table;  SELECT change_position(), … FROM table \
         USING CHANGES AFTER null|position",
        "The change stream lists the writes of a table that has cdc = true. AFTER null returns the \
         current position. AFTER a position returns the events since then, and the next \
         position. WATCH prints events as they arrive. In the system's shell, starling changes \
         writes them as JSON, and stores its position in a file.\n\
         Each write that was acknowledged at QUORUM comes at least once, or the reader gets an \
         error. Events have no global order. To keep a copy of the table, read the row of each \
         event at QUORUM.",
    ),
    topic(
        &["CONDITIONS", "CONDITION", "IF", "LWT"],
        "INSERT … IF NOT EXISTS;  UPDATE … IF column = value AND …;  DELETE … IF EXISTS",
        "A write with IF is applied only if its condition holds, and no other conditional write \
         can come between the check and the write. The column [applied] shows the outcome. If it \
         is false, the other columns show the current values. A majority of the replicas must be \
         up.\n\
         To change several rows together, see HELP TRANSACTIONS.\n\
         After a write timeout, the outcome is unknown. A SELECT at consistency SERIAL shows \
         whether the write was applied so far; a delayed one can still apply while its condition \
         holds. Do not mix conditional and plain writes of one row: a plain write ignores \
         conditions. The shell sends no contexts with a conditional statement.",
    ),
    topic(
        &["COUNTERS", "COUNTER", "IDEMPOTENCY", "IDEMPOTENCY KEY"],
        "UPDATE table [USING IDEMPOTENCY KEY blob] SET n = n + 1 WHERE key;  SELECT \
         idempotency_key() FROM table WHERE partition key",
        "A column of type counter is a 64-bit number that statements add to or subtract from. \
         Concurrent increments all count. A table that is created with a counter is a merge table, \
         and may have ordinary columns too. DELETE removes the increments that it has seen, and \
         the counter can then be used again.\n\
         An increment that times out may or may not have counted, so repeating it may count twice. \
         To make it repeatable, select an idempotency key first, and send the UPDATE with that key \
         until it succeeds. It then counts exactly once. A key is valid for ten minutes by \
         default.",
    ),
    topic(
        &["ERASE", "ERASURE", "ERASING", "GDPR"],
        "starling erase --force [--table keyspace.table]",
        "A DELETE hides a value at once, but its bytes can stay in the nodes' files. To remove \
         them, delete the rows at QUORUM. Then start an erasure in the system's shell, on a \
         node's machine, while all nodes are up:\n\
         DELETE FROM shop.customers WHERE id = 7;\n\
         starling erase --force --table shop.customers --host 10.0.0.1\n\
         An erasure cannot be cancelled. It empties the change logs, and no earlier TRUNCATE or \
         DROP can be undone afterwards. Backups keep their contents, so take a new one and delete \
         the older ones. The primary key of a deleted row stays for ten more days by default.\n\
         Manual: docs/how-to/erase.md",
    ),
    topic(
        &["FAILURES", "GOSSIP", "PARTITION", "NETWORK PARTITION", "FSYNC", "PLAYGROUND"],
        "SHOW EVENTS;  \\node kill n;  \\node cut numbers;  \\node heal",
        "Nodes spread their heartbeats by gossip: each tells a few others what it knows. A node \
         whose heartbeats are late, and that fails a probe, is marked down. A replica acknowledges \
         a write after its fsync, which puts it on the disk, so a crash does not lose it.\n\
         In a network partition, groups of running nodes cannot reach each other. Each side serves \
         the statements for which it has enough nodes; see HELP QUORUM. Afterwards the replicas \
         catch up; see HELP HINTS and HELP REPAIR. A playground is a cluster on one machine, in \
         which \\node causes such failures.",
    ),
    topic(
        &["HINTS", "HINT", "HANDOFF", "HINTED HANDOFF"],
        "SHOW HINTS;  SHOW REPLICAS table key",
        "A hint records that a replica has missed a write, because it was down or did not respond. \
         A node that has the row stores the hint. When the replica is up again, that node sends it \
         the row and deletes the hint. This is called hinted handoff.\n\
         Replicas store no more hints for a node that has been down for longer than hints.window. \
         Anti-entropy repairs whatever hints do not deliver; see HELP REPAIR.",
    ),
    topic(
        &["INDEXES", "INDEX", "ANN", "LIKE"],
        "CREATE INDEX ON table (column) USING 'sai';  SELECT … ORDER BY column ANN OF vector LIMIT \
         n;  SHOW INDEXES",
        "A secondary index finds rows by a column other than the partition key. The query returns \
         what ALLOW FILTERING returns at the same consistency level. It works at once, and scans \
         the table until the nodes have built the index.\n\
         USING 'sai' serves =, IN, CONTAINS, and ranges except on text. On a vector column it \
         serves ANN OF, which returns the most similar rows. LIKE 'prefix%' is served by \
         USING 'org.apache.cassandra.index.sasi.SASIIndex'.\n\
         A query without a partition key searches the whole ring. For a very frequent lookup, use \
         a second table, and write both tables in one BATCH.",
    ),
    topic(
        &["LOCKS", "LOCK"],
        "starling lock NAME [--ttl 30s] [--wait 1m] -- COMMAND",
        "starling lock runs in the system's shell. It takes a lock in the cluster, runs the \
         command, and releases the lock. The lock is a row with a time to live, which the holder \
         renews, so the lock of a crashed holder expires.\n\
         A paused holder may still act after its lock has expired. The command therefore gets a \
         fencing token in STARLING_TOKEN, which grows with each holder. Let the protected \
         resource refuse older tokens. Locks are made of conditional statements; see HELP \
         CONDITIONS.",
    ),
    topic(
        &["MERGE", "MERGE TABLE", "MERGE TABLES"],
        "… WITH conflict = 'merge';  SELECT conflicts(column) …;  SHOW CONFLICTS [table [key]]",
        "A merge table returns one row for each key, and needs no contexts. A write replaces the \
         earlier values of the cells that it sets, whatever the clocks say. Concurrent writes of \
         different columns or elements all take effect. Of concurrent values of one cell, SELECT \
         shows one. conflicts(column) lists the others until the cell is written again.\n\
         A merge table does not make read-modify-write safe: two clients may read the same \
         value and overwrite each other. Use a counter or a collection for that; see HELP \
         COUNTERS.",
    ),
    topic(
        &["MODES", "MODE", "CONFLICT", "CONFLICT MODES", "LWW", "LAST WRITE WINS"],
        "CREATE TABLE … WITH conflict = 'siblings'|'merge'|'lww';",
        "A table's conflict mode says what happens to concurrent writes. 'siblings' keeps every \
         version until a client resolves them; see HELP SIBLINGS. 'merge' merges them into one \
         row, and each write reads the row first; see HELP MERGE. With 'lww' the latest timestamp \
         wins, and the other value is lost. An application written for Cassandra needs 'merge', or \
         'lww' if it writes USING TIMESTAMP.\n\
         The mode of a table cannot be changed. To move the data to another mode, stop the \
         writers, and copy it into a new table with `starling import`, which keeps the TTLs \
         (docs/how-to/change-conflict-mode.md).",
    ),
    topic(
        &["QUORUM", "SLOPPY", "SLOPPY QUORUM", "STAND-IN", "CONSISTENCY LEVEL"],
        "CONSISTENCY [level];  … USING CONSISTENCY level;  SHOW REPLICAS table key",
        "Each row is stored on several nodes, its replicas. The consistency level says how many of \
         them must respond to a statement. QUORUM is a majority: two of three. Two majorities \
         always overlap, so a read at QUORUM sees every write that a quorum of replicas has \
         acknowledged. ONE is faster, but may return stale data.\n\
         With a sloppy quorum, other nodes stand in for replicas that are down. The write succeeds \
         with a warning, and a read may miss it until the stand-ins have handed it off; see HELP \
         HINTS. The table option sloppy_quorum turns this on or off. Stand-ins never count for ALL.",
    ),
    topic(
        &["REPAIR", "ANTI-ENTROPY", "READ REPAIR", "MERKLE", "MERKLE TREE"],
        "SHOW REPAIR [table];  SHOW REPLICAS table key",
        "Replicas differ when one has missed a write or lost its disk. Two mechanisms make them \
         equal again, and neither needs an operator.\n\
         Read repair: if the replicas that respond to a read disagree, the coordinator merges \
         their rows and sends the result to the stale ones.\n\
         Anti-entropy: every repair.interval, replicas exchange hashes of their recent writes, and \
         repair the rows of those that one has missed. Once a day, they also compare \
         Merkle trees, which are trees of hashes over all their rows. The command \
         `starling repair` starts a comparison at once.",
    ),
    topic(
        &["REPLICAS", "REPLICA", "NODE", "COORDINATOR", "KEYSPACE", "LEADERLESS", "DYNAMO"],
        "SHOW REPLICAS table key;  SHOW HOST;  \\connect HOST",
        "A node is one server of the cluster. The nodes that store a row are its replicas; see \
         HELP RING. A keyspace is a group of tables, and its replication factor is the number of \
         replicas of each row.\n\
         Like Amazon's Dynamo, Starling is leaderless: any node takes any statement. That node is \
         its coordinator. It sends the statement to the replicas, and waits for enough of them; \
         see HELP QUORUM.",
    ),
    topic(
        &["RING", "CONSISTENT HASHING", "PARTITION", "PREFERENCE LIST"],
        "SHOW RING [ALL];  SHOW REPLICAS table key",
        "Consistent hashing places each row. The hash of its partition key is its token, and the \
         rows with one such key are a CQL partition. All tokens form a ring, which is divided into \
         equal ring partitions. Each node owns many, and a new node takes only its share.\n\
         The next distinct owners clockwise from a token are its preference list. They store the \
         row; see HELP REPLICAS.",
    ),
    topic(
        &["SIBLINGS", "SIBLING", "CONTEXT", "VERSION VECTOR", "CONCURRENT WRITE"],
        "SELECT context(), …;  … USING CONTEXT blob;  CAUSAL [ON|OFF];  SHOW SIBLINGS table key",
        "Concurrent writes of a row are those whose writers had not read each other's value. A \
         siblings table keeps both versions, called siblings, and SELECT returns each as a row. A \
         version vector in the row records which writes it has seen.\n\
         To resolve siblings, read the row and write it again. The read returns a causal context, \
         and a write with that context replaces exactly the versions that were read. The shell \
         stores and sends contexts for you, unless CAUSAL is OFF.\n\
         A table with conflict = 'merge' or 'lww' has no siblings; see HELP MODES.",
    ),
    topic(
        &["STALENESS", "STALE"],
        "SHOW STALENESS",
        "A read at ONE asks a single replica, which may not have the latest write yet. Each \
         coordinator measures how long the replicas take to acknowledge its writes. From these \
         times, SHOW STALENESS estimates how soon after a write such a read sees it.\n\
         The figures describe recent writes, and are no guarantee. To always read the latest \
         write, use QUORUM for both; see HELP QUORUM.",
    ),
    topic(
        &["TRANSACTIONS", "TRANSACTION", "TRANSACT", "BEGIN TRANSACTION", "COMMIT", "ROLLBACK"],
        "BEGIN BATCH write IF conditions; CHECK … IF conditions; … APPLY BATCH;",
        "A BATCH with IF or CHECK is a transaction on up to 32 partitions of one keyspace. This \
         one moves 30 from Ann to Bob, or changes nothing:\n\
         BEGIN BATCH\n\
         UPDATE accounts SET cash = cash - 30 WHERE name = 'ann' IF cash >= 30;\n\
         UPDATE accounts SET cash = cash + 30 WHERE name = 'bob' IF EXISTS;\n\
         APPLY BATCH;\n\
         There is no COMMIT or ROLLBACK. The column [applied] shows the outcome. If the batch has \
         several partitions, [failed] lists the statements whose conditions were false, counted \
         from 0. After a timeout, the outcome is unknown. To make a retry safe, let the batch also \
         insert an id with IF NOT EXISTS. See also HELP CONDITIONS and HELP UNDO.\n\
         Manual: docs/how-to/transactions.md",
    ),
    topic(
        &["VECTORS", "VECTOR", "VECTOR SEARCH"],
        "column vector<float, n>;  CREATE INDEX ON table (column) USING 'sai';  SELECT … ORDER BY \
         column ANN OF [0.1, …] LIMIT n",
        "A vector is a list of exactly n numbers, such as an embedding. With an index on the \
         column, ANN OF returns the rows whose vectors are most similar to the given one. The \
         search is approximate, so it may miss a near row.\n\
         The index option similarity_function is 'cosine' by default, 'dot_product' or \
         'euclidean'. similarity_cosine(column, vector) and its two relatives return the score. \
         See also HELP INDEXES.",
    ),
];
