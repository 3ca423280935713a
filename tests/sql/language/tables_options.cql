-- The options of a table, as system_schema shows them.
CREATE TABLE a (k int PRIMARY KEY, v int) WITH comment = 'it''s a table' AND gc_grace_seconds = 864000 AND bloom_filter_fp_chance = 0.01;
CREATE TABLE b (k int PRIMARY KEY, v int) WITH compaction = {'class': 'SizeTieredCompactionStrategy', 'max_threshold': 32, 'min_threshold': '4'} AND compression = {'class': 'LZ4Compressor', 'chunk_length_in_kb': 16};
CREATE TABLE c (k int PRIMARY KEY, v int) WITH caching = {'keys': 'ALL', 'rows_per_partition': '10'} AND speculative_retry = '99p' AND additional_write_policy = '99p' AND crc_check_chance = 1.0;
CREATE TABLE d (k int PRIMARY KEY, v int) WITH memtable_flush_period_in_ms = 0 AND min_index_interval = 128 AND max_index_interval = 2048 AND read_repair = 'BLOCKING' AND extensions = {};
CREATE TABLE e (k int PRIMARY KEY, v int) WITH compaction = {'class': 'LeveledCompactionStrategy', 'sstable_size_in_mb': 160} AND compression = {'enabled': false};
CREATE TABLE f (k int PRIMARY KEY, v int) WITH default_time_to_live = 100000;
CREATE TABLE g (k int PRIMARY KEY, v int) WITH id = 5a1c395e-b41f-11e5-9f22-ba0be0483c18;
CREATE TABLE h (k int PRIMARY KEY, v int) WITH memtable = 'default' AND allow_auto_snapshot = false AND incremental_backups = false;
SELECT comment, gc_grace_seconds, bloom_filter_fp_chance FROM system_schema.tables WHERE keyspace_name = 'tables_options' AND table_name = 'a';
--> it's a table | 864000 | 0.01
SELECT table_name, default_time_to_live, speculative_retry, caching FROM system_schema.tables WHERE keyspace_name = 'tables_options' AND table_name IN ('c', 'f');
--> c | 0 | 99p | {'keys': 'ALL', 'rows_per_partition': '10'}
--> f | 100000 | 99p | {'keys': 'ALL', 'rows_per_partition': 'NONE'}
SELECT id FROM system_schema.tables WHERE keyspace_name = 'tables_options' AND table_name = 'g';
--> 5a1c395e-b41f-11e5-9f22-ba0be0483c18
ALTER TABLE a WITH comment = 'changed' AND gc_grace_seconds = 10;
SELECT comment FROM system_schema.tables WHERE keyspace_name = 'tables_options' AND table_name = 'a';
--> changed
ALTER TABLE a WITH caching = {'keys': 'NONE'} AND compaction = {'class': 'UnifiedCompactionStrategy'};
ALTER TABLE a WITH default_time_to_live = 0;
ALTER TABLE a WITH nonsense = 1;
--! 2000 Unknown property 'nonsense'
ALTER TABLE a WITH gc_grace_seconds = -1;
--! 2300 gc_grace_seconds must be greater than or equal to 0 (got -1)
ALTER TABLE a WITH gc_grace_seconds = 'long';
--! 2000 Invalid integer value long for 'gc_grace_seconds'
ALTER TABLE a WITH bloom_filter_fp_chance = 2;
--! 2300 bloom_filter_fp_chance must be larger than 6.71E-5 and less than or equal to 1.0 (got 2.0)
ALTER TABLE a WITH compaction = {'class': 'NoSuchStrategy'};
--! 2300 Unable to find compaction strategy class 'org.apache.cassandra.db.compaction.NoSuchStrategy'
ALTER TABLE a WITH compaction = {'min_threshold': 4};
--! 2300 Missing sub-option 'class' for the 'compaction' option
ALTER TABLE a WITH compression = {'class': 'NoSuchCompressor'};
--! 2300 Could not create Compression for type org.apache.cassandra.io.compress.NoSuchCompressor
ALTER TABLE a WITH caching = {'keys': 'SOME'};
--! 2300 Invalid value 'SOME' for caching sub-option 'keys': only 'ALL' and 'NONE' are allowed
ALTER TABLE a WITH speculative_retry = 'often';
--! 2300 speculative_retry must be a percentile like '99p', a time like '50ms', 'ALWAYS' or 'NEVER', not 'oft
ALTER TABLE a WITH read_repair = 'sometimes';
--! 2300 read_repair must be 'BLOCKING' or 'NONE', not 'sometimes'
ALTER TABLE a WITH min_index_interval = 0;
--! 2300 min_index_interval must be greater than or equal to 1 (got 0)
ALTER TABLE a WITH default_time_to_live = 999999999;
--! 2300 default_time_to_live must be less than or equal to 630720000 (got 999999999)
ALTER TABLE a WITH CLUSTERING ORDER BY (v DESC);
--! 2000 line 1:31: expected `=`, found `ORDER`
ALTER TABLE a WITH;
--! 2000 line 1:19: expected an option, found `;`
CREATE TABLE z (k int PRIMARY KEY) WITH comment = 5;
CREATE TABLE z (k int PRIMARY KEY) WITH compaction = 'SizeTieredCompactionStrategy';
--! 2000 Invalid value for property 'compaction'. It should be a map.
CREATE TABLE z (k int PRIMARY KEY) WITH comment = 'a' AND comment = 'b';
--! 2000 line 1:59: expected each option at most once, found `comment`
