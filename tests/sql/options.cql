-- Cassandra's storage options are validated and stored, even those that have no effect in Starling.
-- Schema tools and object mappers therefore read back the options that they set.
CREATE TABLE readings (
    sensor uuid, day date, at timestamp, value double,
    PRIMARY KEY ((sensor, day), at)
) WITH CLUSTERING ORDER BY (at DESC)
    AND comment = 'raw readings'
    AND compaction = {'class': 'TimeWindowCompactionStrategy',
        'compaction_window_unit': 'DAYS', 'compaction_window_size': 1}
    AND default_time_to_live = 7776000
    AND gc_grace_seconds = 10800
    AND cdc = true;
SELECT default_time_to_live, gc_grace_seconds, cdc FROM system_schema.tables
    WHERE keyspace_name = 'options' AND table_name = 'readings';
--> 7776000 | 10800 | true
SELECT compaction FROM system_schema.tables
    WHERE keyspace_name = 'options' AND table_name = 'readings';
--> {'class': 'org.apache.cassandra.db.compaction.TimeWindowCompactionStrategy', 'compaction_window_size': '1', 'compaction_window_unit': 'DAYS', 'max_threshold': '32', 'min_threshold': '4'}

-- ALTER TABLE keeps the options that it does not set.
ALTER TABLE readings WITH gc_grace_seconds = 0 AND caching = {'keys': 'NONE'};
SELECT gc_grace_seconds, cdc, caching FROM system_schema.tables
    WHERE keyspace_name = 'options' AND table_name = 'readings';
--> 0 | true | {'keys': 'NONE', 'rows_per_partition': 'NONE'}

-- A table without explicit options shows Cassandra's defaults.
CREATE TABLE plain (k int PRIMARY KEY);
SELECT default_time_to_live, gc_grace_seconds, bloom_filter_fp_chance, read_repair, cdc
    FROM system_schema.tables WHERE keyspace_name = 'options' AND table_name = 'plain';
--> 0 | 864000 | 0.01 | BLOCKING | null

-- Options that Cassandra refuses are refused too.
ALTER TABLE plain WITH nonsense = 1;
--! 2000 Unknown property 'nonsense'
ALTER TABLE plain WITH gc_grace_seconds = -1;
--! 2300 gc_grace_seconds must be greater than or equal to 0
ALTER TABLE plain WITH compaction = {'class': 'NoSuchStrategy'};
--! 2300 Unable to find compaction strategy class
ALTER TABLE plain ALTER k TYPE bigint;
--! 2200 Altering column types is no longer supported
CREATE FUNCTION twice (x int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS 'return 2 * x;';
--! 2200 there are no user-defined functions
