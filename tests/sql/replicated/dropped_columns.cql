-- The data of a dropped column is never shown again. A SELECT that stands three times goes to each
-- node.
CREATE TABLE t (k int PRIMARY KEY, v text);
INSERT INTO t (k, v) VALUES (1, 'old');
ALTER TABLE t ADD w int;
UPDATE t USING CONTEXT null SET w = 5 WHERE k = 1;
ALTER TABLE t DROP v;
SELECT v FROM t WHERE k = 1;
--! 2200 v
ALTER TABLE t ADD v int;
SELECT k, v, w FROM t WHERE k = 1;
--> 1 | null | 5
--> 1 | null | null
SELECT k, v, w FROM t WHERE k = 1;
--> 1 | null | 5
--> 1 | null | null
SELECT k, v, w FROM t WHERE k = 1;
--> 1 | null | 5
--> 1 | null | null

-- The siblings differ only in the dropped column and in w, which is set, so the UPDATE works.
SELECT context() FROM t WHERE k = 1;
--@ both
UPDATE t USING CONTEXT $both SET w = 6, v = 7 WHERE k = 1;
ALTER TABLE t RENAME k TO id;
SELECT * FROM t WHERE id = 1;
--> 1 | 7 | 6
SELECT * FROM t WHERE id = 1;
--> 1 | 7 | 6
SELECT * FROM t WHERE id = 1;
--> 1 | 7 | 6

-- The cells of a dropped column keep no row of a last-write-wins table alive.
CREATE TABLE c (k int PRIMARY KEY, v text, w int) WITH conflict = 'lww';
INSERT INTO c (k, v, w) VALUES (1, 'old', 1);
UPDATE c SET v = 'old' WHERE k = 2;
ALTER TABLE c DROP v;
SELECT * FROM c;
--> 1 | 1
SELECT * FROM c;
--> 1 | 1
SELECT * FROM c;
--> 1 | 1
ALTER TABLE c ADD v text;
SELECT k, v, w FROM c;
--> 1 | null | 1
SELECT k, v, w FROM c;
--> 1 | null | 1
SELECT k, v, w FROM c;
--> 1 | null | 1
SELECT k FROM c WHERE k = 2;
-->
SELECT k FROM c WHERE k = 2;
-->
SELECT k FROM c WHERE k = 2;
-->
UPDATE c SET v = 'new' WHERE k = 2;
SELECT v FROM c WHERE k = 2;
--> new
