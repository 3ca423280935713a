--- Long-running workflows: their state, their history and their timers ---

CREATE TYPE retry_rule (
  attempts  int,
  pause     duration,   -- doubled after each attempt
  give_up   set<text>,-- errors that aren't worth another attempt
);

CREATE TYPE stage (
  type   text,  -- one of {call, wait, fork}
  input  blob,
  retry  frozen<retry_rule>
);

-- One row per run. The worker that owns a shard is stored once for all runs of that shard.
CREATE TABLE runs
(
  shard   smallint,
  process text,
  run     int,
  holder  text static,
  state   text,
  pending map<int, frozen<stage>>,  // by the number of the event that began the stage
  PRIMARY KEY  (shard, process, run )
) WITH COMPACTION = {
    'class': 'org.apache.cassandra.db.compaction.LeveledCompactionStrategy',
    'sstable_size_in_mb': '96'
  };

/* The events of a run; they are appended and never changed. */
CREATE TABLE journal (
  process text,
  run     int,
  number  bigint,
  event   text,
  PRIMARY KEY ((process, run), number))
  WITH gc_grace_seconds =432000
  AND compaction = {'class' : 'SizeTieredCompactionStrategy', 'enabled' : true,
    'bucket_low' : 0.6, 'bucket_high' : 1.4, 'tombstone_threshold' : 0.1};

-- Sleeping runs, ordered by wake-up time.
CREATE TABLE alarms (shard smallint, due timestamp, process text, PRIMARY KEY (shard, due));

-- Version 2: stages have limits, and runs have parents.
ALTER TYPE stage ADD limits map<text, int>;
ALTER TABLE runs ADD (parent frozen<tuple<text, int>>, labels set<text>);

BEGIN BATCH
  INSERT INTO runs (shard, process, run, holder, state, pending, parent)
    VALUES (3, 'refund', 1, 'worker-a', 'waiting',
      {2: {type: 'call', retry: {attempts: 5, pause: 30s}, limits: {'seconds': 9}}}, ('order', 7))
  INSERT INTO journal (process, run, number, event) VALUES ('refund', 1, 1, 'started')
  INSERT INTO journal (process, run, number, event) VALUES ('refund', 1, 2, 'called the bank')
APPLY BATCH;
INSERT INTO alarms (shard, due, process) VALUES (3, '2024-05-01 08:00Z', 'invoice');
INSERT INTO alarms (shard, due, process) VALUES (3, '2024-05-01 09:00Z', 'refund');

SELECT holder, state, parent FROM runs WHERE shard = 3 AND process = 'refund';
--> worker-a | waiting | ('order', 7)
SELECT pending[2].retry.attempts, pending[2].limits FROM runs WHERE shard = 3;
--> 5 | {'seconds': 9}
SELECT number, event FROM journal WHERE process = 'refund' AND run = 1 ORDER BY number DESC;
--> 2 | called the bank
--> 1 | started
DELETE FROM alarms WHERE shard = 3 AND due <= '2024-05-01 08:30Z';
SELECT process FROM alarms WHERE shard = 3;
--> refund
