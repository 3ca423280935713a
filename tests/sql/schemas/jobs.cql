/*
 * Work in the background: plans, the queues that they fill, and the results.
 * A job's row leaves its queue when a result is written; nothing is changed in place.
 */

// What runs again and again.
CREATE TABLE IF NOT EXISTS plans (
  name       text PRIMARY KEY,
  every      duration,
  arguments  list<text>,
  paused     boolean
) WITH caching = {'keys':'ALL', 'rows_per_partition':'1'};

-- Pending jobs, most urgent first.
CREATE TABLE IF NOT EXISTS waiting (
  queue      text,
  priority   tinyint,
  due        timestamp,
  job        int,
  plan       text,
  PRIMARY KEY((queue), priority, due, job)
)
  WITH CLUSTERING ORDER BY (priority DESC, due ASC, job ASC)
   AND compaction = {'class':'LeveledCompactionStrategy', 'tombstone_compaction_interval':'900'}
   AND  gc_grace_seconds = 900;

-- The attempts at a job, latest first.
CREATE TABLE IF NOT EXISTS results (
  job        int,
  attempt    smallint,
  status     text,      // 'done' or 'failed'
  output     blob,
  PRIMARY KEY ((job), attempt)
) WITH CLUSTERING ORDER BY (attempt DESC);

-- Version 2: results are kept for a month, and include the error.
ALTER TABLE results
  WITH default_time_to_live = 2592000
  AND read_repair = 'NONE';
ALTER TABLE results ADD IF NOT EXISTS error text;
ALTER TABLE plans DROP IF EXISTS owner;

INSERT INTO plans (name, every, arguments, paused) VALUES ('backup', 1d12h, ['--all'], false);
INSERT INTO waiting (queue, priority, due, job, plan) VALUES ('night', 1, 1000, 41, 'report');
INSERT INTO waiting (queue, priority, due, job, plan) VALUES ('night', 9, 2000, 42, 'backup');
INSERT INTO results (job, attempt, status, error) VALUES (42, 1, 'failed', 'no space');

SELECT every, arguments FROM plans WHERE name = 'backup';
--> 1d12h | [--all]
SELECT job, plan FROM waiting WHERE queue = 'night' LIMIT 1;
--> 42 | backup
BEGIN BATCH
  INSERT INTO results (job, attempt, status, output) VALUES (42, 2, 'done', 0x6f6b) USING TTL 86400
  DELETE FROM waiting WHERE queue = 'night' AND priority = 9 AND due = 2000 AND job = 42
APPLY BATCH;
SELECT job FROM waiting WHERE queue = 'night';
--> 41
SELECT job, attempt, status, error FROM results WHERE job IN (41, 42) PER PARTITION LIMIT 1;
--> 42 | 2 | done | null
