/*
 * Measurements over time: raw points for a week, hourly summaries for good.
 */

// The points of one series on one day, newest first.
CREATE TABLE IF NOT EXISTS points (
    series   text,
    day      date,          -- keeps a partition small
    taken_at timestamp,
    value    double,
    unit     text STATIC,   // the same for all of the day's points
    PRIMARY KEY ((series, day), taken_at)
) WITH CLUSTERING ORDER BY (taken_at DESC)
    AND compaction = {
        'class': 'org.apache.cassandra.db.compaction.TimeWindowCompactionStrategy',
        'compaction_window_unit': 'HOURS',
        'compaction_window_size': 6,
        'unchecked_tombstone_compaction': true
    }
    AND compression = {'class': 'ZstdCompressor', 'compression_level': 3}
    AND default_time_to_live = 604800
    AND gc_grace_seconds = 7200;

-- The series of each metric, by label.
CREATE TABLE IF NOT EXISTS series_by_metric (
    metric text,
    labels frozen<map<text, text>>,
    series text,
    PRIMARY KEY((metric), labels)
) WITH caching = {'keys': 'ALL', 'rows_per_partition': '200'};

-- Summaries that remain after the points have expired.
CREATE TABLE IF NOT EXISTS hourly (
    series text, hour timestamp, low double, high double,
    PRIMARY KEY (series, hour)
) WITH compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'T8, T4'};

-- Options of older releases, which Cassandra 5 refuses.
ALTER TABLE hourly WITH compaction = {
    'class': 'DateTieredCompactionStrategy', 'base_time_seconds': '7200'
};

-- Version 2: a summary records how many points it covers.
ALTER TABLE hourly ADD samples int;

INSERT INTO series_by_metric (metric, labels, series) VALUES ('load', {'host': 'b'}, 'load.b');
INSERT INTO series_by_metric (metric, labels, series) VALUES ('load', {'host': 'a'}, 'load.a');
BEGIN UNLOGGED BATCH
    INSERT INTO points (series, day, taken_at, value, unit)
        VALUES ('load.a', '2024-05-01', '2024-05-01 10:00:00+0000', 0.5, 'cores')
    INSERT INTO points (series, day, taken_at, value)
        VALUES ('load.a', '2024-05-01', '2024-05-01 10:30:00+0000', 1.5)
    INSERT INTO points (series, day, taken_at, value)
        VALUES ('load.a', '2024-05-01', '2024-05-01 11:00:00+0000', 4.25)
APPLY BATCH;
INSERT INTO hourly (series, hour, low, high, samples)
    VALUES ('load.a', '2024-05-01T10:00Z', 0.5, 1.5, 2);

SELECT labels, series FROM series_by_metric WHERE metric = 'load';
--> {'host': 'a'} | load.a
--> {'host': 'b'} | load.b
SELECT taken_at, value, unit FROM points WHERE series = 'load.a' AND day = '2024-05-01' LIMIT 1;
--> 1714561200000 | 4.25 | cores
SELECT floor(taken_at, 1h), avg(value), count(*) FROM points
    WHERE series = 'load.a' AND day = '2024-05-01' GROUP BY floor(taken_at, 1h);
--> 1714561200000 | 4.25 | 1
--> 1714557600000 | 1.0 | 2
SELECT low, high, samples FROM hourly
    WHERE series = 'load.a' AND hour >= '2024-05-01T00:00Z' AND hour < '2024-05-02T00:00Z';
--> 0.5 | 1.5 | 2
