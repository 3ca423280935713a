-- Distributed tracing: the steps of each request, and a table for finding slow requests.

CREATE TYPE IF NOT EXISTS peer (
    name    text,
    address inet,
    port    int,
);

CREATE TYPE IF NOT EXISTS note (
    offset  int,    //-- microseconds after the step's start
    details map<text, text>,
);

/* All steps of one request; they are read together. */
CREATE TABLE IF NOT EXISTS steps (
    request  blob,
    began    bigint,    // microseconds, which a timestamp can't hold
    step     int,
    action   text,
    duration bigint,
    callee   Peer,
    notes    list<frozen<note>>,
    PRIMARY KEY (request, began, step)
)
    WITH compaction = {'class': 'TimeWindowCompactionStrategy', 'compaction_window_size': '2'}
    AND default_time_to_live =  345600
    AND speculative_retry = '90percentile'
    AND comment = 'One row for each step; kept for four days';

-- The requests of a service, slowest first. The order names only the first clustering column.
CREATE TABLE IF NOT EXISTS slowest (
    service  text,
    shard    tinyint,
    duration bigint,
    request  blob,
    PRIMARY KEY ((service, shard), duration, request)
)
    WITH CLUSTERING ORDER BY (duration desc)
    AND caching = {'rows_per_partition': 'ALL'}
    AND speculative_retry = 'NONE'
    AND default_time_to_live = 345600;

-- Options of older releases, which Cassandra 5 refuses.
ALTER TABLE slowest WITH read_repair_chance = 0 AND dclocal_read_repair_chance = 0.05;

-- Version 2: steps can fail, and peers are in zones.
ALTER TABLE steps ADD failed boolean;
ALTER TYPE peer ADD zone text;

INSERT INTO steps (request, began, step, action, duration, callee, notes)
    VALUES (0x0a01, 1000, 1, 'GET /cart', 900, {name: 'shop', address: '10.0.0.1', port: 443},
        [{offset: 20, details: {'cache': 'miss'}}]);
INSERT INTO steps (request, began, step, action, duration, callee, failed)
    VALUES (0x0a01, 1100, 2, 'reserve', 700, {name: 'stock', zone: 'west'}, true);
INSERT INTO slowest (service, shard, duration, request) VALUES ('shop', 0, 900, 0x0a01);
INSERT INTO slowest (service, shard, duration, request) VALUES ('shop', 0, 40, 0x0a02);
INSERT INTO slowest (service, shard, duration, request) VALUES ('shop', 0, 2500, 0x0a03);

SELECT request, duration FROM slowest WHERE service = 'shop' AND shard = 0 AND duration > 500;
--> 0x0a03 | 2500
--> 0x0a01 | 900
SELECT action, callee.name, callee.zone, failed FROM steps WHERE request = 0x0a01;
--> GET /cart | shop | null | null
--> reserve | stock | west | true
SELECT notes FROM steps WHERE request = 0x0a01 AND (began, step) = (1000, 1);
--> [{offset: 20, details: {'cache': 'miss'}}]
