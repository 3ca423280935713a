-- Chat rooms, their members and their messages. All options are explicit, as in a schema dump.

CREATE TYPE attachment (
    name text,
    size int
);

-- The messages of a room, newest first.
CREATE TABLE messages (
    room text,
    id timeuuid,
    topic text static,
    body text,
    files list<frozen<attachment>>,
    user text,
    PRIMARY KEY (room, id)
) WITH CLUSTERING ORDER BY (id DESC)
    AND additional_write_policy = '99p'
    AND bloom_filter_fp_chance = 0.05
    AND caching = {'keys': 'ALL', 'rows_per_partition': '50'}
    AND cdc = false
    AND comment = ''
    AND compaction = {'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy',
        'max_threshold': '24', 'min_threshold': '6'}
    AND compression = {'chunk_length_in_kb': '32',
        'class': 'org.apache.cassandra.io.compress.LZ4Compressor'}
    AND memtable = 'default'
    AND crc_check_chance = 1.0
    AND default_time_to_live = 0
    AND extensions = {}
    AND gc_grace_seconds = 864000
    AND max_index_interval = 2048
    AND memtable_flush_period_in_ms = 0
    AND min_index_interval = 128
    AND read_repair = 'BLOCKING'
    AND speculative_retry = '99PERCENTILE';

/* The rooms of a user, and how far each has been read. */
CREATE TABLE rooms_by_user (
    user text,
    room text,
    role ascii,         // 'owner' or 'guest'
    read_up_to timeuuid,
    muted boolean,
    PRIMARY KEY (user, room)
) WITH comment = $$A user's rooms; one row for each$$;

-- Version 2: messages get reactions, and muting moves to the clients.
ALTER TABLE messages ADD reactions map<text, frozen<set<text>>>;
ALTER TABLE rooms_by_user DROP muted;

INSERT INTO messages (room, topic) VALUES ('kitchen', 'Lunch');
INSERT INTO messages (room, id, user, body, reactions)
    VALUES ('kitchen', 5f000000-07a0-11ef-8000-000000000001, 'ida', 'Who''s in?',
        {'👍': {'omar'}});
INSERT INTO messages (room, id, user, body, files)
    VALUES ('kitchen', 6f000000-07a0-11ef-8000-000000000002, 'omar', 'Me; see the menu -- page 2',
        [{name: 'menu.pdf', size: 2048}]);
INSERT INTO rooms_by_user (user, room, role, read_up_to)
    VALUES ('ida', 'kitchen', 'owner', 5f000000-07a0-11ef-8000-000000000001);

SELECT * FROM rooms_by_user WHERE user = 'ida';
--> ida | kitchen | 5f000000-07a0-11ef-8000-000000000001 | owner
SELECT topic, user, body, reactions FROM messages WHERE room = 'kitchen' LIMIT 20;
--> Lunch | omar | Me; see the menu -- page 2 | null
--> Lunch | ida | Who's in? | {'👍': {'omar'}}
SELECT files FROM messages WHERE room = 'kitchen' AND id > 5f000000-07a0-11ef-8000-000000000001;
--> [{name: 'menu.pdf', size: 2048}]
DELETE FROM messages WHERE room = 'kitchen' AND id = 6f000000-07a0-11ef-8000-000000000002;
SELECT user FROM messages WHERE room = 'kitchen' AND id > minTimeuuid('2024-01-01 00:00Z');
--> ida
