-- A beginner's course for PostgreSQL, MySQL and SQLite. Each statement works with its SQL meaning,
-- says what to write instead, or differs as docs/from-sql.md lists.

-- Databases. The conflict mode is the one that the page recommends.
CREATE DATABASE school;
ALTER DATABASE school WITH conflict = 'merge';
CREATE DATABASE IF NOT EXISTS school;
CREATE DATABASE other CHARACTER SET utf8mb4;
--! 2000 hint: omit this clause
SHOW DATABASES;
USE school;
SELECT 1 + 1, 'hello' AS greeting;
--> 2 | hello
SELECT version();
--! 2200 SHOW VERSION
SELECT CURRENT_DATE;
--! 2000 current_date()

-- Tables
CREATE TABLE pupils (id INTEGER NOT NULL PRIMARY KEY, name VARCHAR(3), age INTEGER, active BOOL);
CREATE TABLE marks (pupil INT NOT NULL, term INT NOT NULL, mark REAL, PRIMARY KEY (pupil, term));
CREATE TABLE fees (id INT PRIMARY KEY NOT NULL, due DATETIME, fee NUMERIC(10,2), rate DOUBLE PRECISION, scan BYTEA);
SHOW TABLES;
--> school | table | fees
--> school | table | marks
--> school | table | pupils
SHOW CREATE TABLE fees;
SHOW COLUMNS FROM fees;
--! 2000 DESCRIBE TABLE
PRAGMA table_info(fees);
--! 2000 DESCRIBE TABLE
CREATE TABLE t (id INT, name TEXT);
--! 2200 write PRIMARY KEY after
CREATE TABLE t (id SERIAL PRIMARY KEY);
--! 2200 insert uuid()
CREATE TABLE t (id INT NOT NULL AUTO_INCREMENT, PRIMARY KEY (id));
--! 2000 insert uuid()
CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT);
--! 2000 insert uuid()
CREATE TABLE t (id INT PRIMARY KEY, password TEXT NOT NULL);
--! 2000 there are no constraints
CREATE TABLE t (id INT PRIMARY KEY, age INT DEFAULT 0);
--! 2000 there are no defaults
CREATE TABLE t (id INT PRIMARY KEY, mail TEXT UNIQUE);
--! 2000 IF NOT EXISTS
CREATE TABLE t (id INT PRIMARY KEY, age INT CHECK (age > 0));
--! 2000 there are no constraints
CREATE TABLE t (id INT PRIMARY KEY, p INT REFERENCES pupils (id));
--! 2000 there are no constraints
CREATE TABLE t (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES pupils (id));
--! 2000 there are no constraints
CREATE TABLE t (id INT, CONSTRAINT pk PRIMARY KEY (id));
--! 2000 except PRIMARY KEY
CREATE TABLE t (id INT PRIMARY KEY, grade CHAR(1));
--! 2000 use the type text
CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMPTZ);
--! 2200 use the type timestamp
CREATE TABLE t (id INT PRIMARY KEY, tags TEXT[]);
--! 2000 list<text>
CREATE TABLE t (id INT PRIMARY KEY) ENGINE=InnoDB;
--! 2000 omit this clause
ALTER TABLE pupils ADD COLUMN mail VARCHAR(100);
ALTER TABLE pupils ADD COLUMN city TEXT NOT NULL;
--! 2000 there are no constraints
ALTER TABLE pupils ADD COLUMN a INT, ADD COLUMN b INT;
--! 2000 write ADD a int, b text
ALTER TABLE pupils RENAME COLUMN mail TO email;
--! 2200 UPDATE school.pupils SET email = mail ALLOW FILTERING
ALTER TABLE pupils ALTER COLUMN age TYPE BIGINT;
--! 2000 ADD another
ALTER TABLE pupils RENAME TO students;
--! 2000 create another
ALTER TABLE pupils DROP COLUMN mail;

-- Inserts
INSERT INTO pupils (id, name, age, active) VALUES (1, 'Ada', 12, TRUE), (2, 'Bob', 13, FALSE), (3, 'Cleo', 15, TRUE);
INSERT INTO marks (pupil, term, mark) VALUES (1, 1, 1.5), (1, 2, 2.5), (1, 3, 2), (2, 1, 3);
INSERT INTO fees (id, due, fee) VALUES (1, '2026-01-31 08:30:00', 19.99);
INSERT INTO pupils VALUES (4, 'Dan', 12, TRUE);
--! 2000 name the columns
INSERT INTO pupils (name) VALUES ('Dan');
--! 2200 give the primary key
INSERT INTO pupils (id, name) VALUES (4, "Dan");
--! 2000 single quotes
INSERT INTO fees (id, due) VALUES (2, NOW());
--! 2200 use toTimestamp(now())
INSERT INTO pupils (id) VALUES (1) ON CONFLICT DO NOTHING;
--! 2000 add IF NOT EXISTS
INSERT INTO pupils (id) VALUES (1), (2) ON DUPLICATE KEY UPDATE age = 1;
--! 2000 a plain INSERT
INSERT OR REPLACE INTO pupils (id) VALUES (1);
--! 2000 a plain INSERT
INSERT OR REPLACE INTO fees SELECT * FROM pupils;
--! 2000 only `starling shell` copies rows
INSERT INTO fees (id) SELECT id FROM pupils;
--! 2000 only `starling shell` copies rows
INSERT INTO fees SELECT * FROM pupils;
--! 2000 INSERT INTO t (a, b) SELECT

-- Values
CREATE TABLE cards (id UUID PRIMARY KEY, made TIMEUUID, seen MAP<INT, BOOLEAN>, scans SET<BLOB>);
SELECT * FROM cards WHERE id = '7f3c1b9e-1111-4222-8333-444455556666';
--! 2200 omit the quotes
INSERT INTO cards (id, made) VALUES (uuid(), '7f3c1b9e-1111-1222-8333-444455556666');
--! 2200 omit the quotes
UPDATE cards SET seen = {1: 'true'} WHERE id = uuid();
--! 2200 omit the quotes
UPDATE cards SET scans = scans + {'0xcafe'} WHERE id = uuid();
--! 2200 omit the quotes
UPDATE fees SET fee = '19.99' WHERE id = 1;
--! 2200 omit the quotes
INSERT INTO cards (id) VALUES (gen_random_uuid());
--! 2200 write uuid()
SELECT id FROM fees WHERE due > now() - interval '1 day' ALLOW FILTERING;
--! 2000 current_timestamp() - 1d
SELECT id FROM fees WHERE due > current_timestamp() - 1d ALLOW FILTERING;
SELECT due + INTERVAL 1 DAY FROM fees;
--! 2000 such as 1d

-- Queries
SELECT `name` FROM `pupils` WHERE id IN (1, 3);
--> Ada
--> Cleo
SELECT name FROM pupils WHERE age > 12;
--! 2200 ALLOW FILTERING
SELECT name FROM pupils WHERE age <> 12 AND name LIKE 'B%' ALLOW FILTERING;
--> Bob
SELECT term FROM marks WHERE pupil = 1 AND term BETWEEN 2 AND 3 ORDER BY term DESC;
--> 3
--> 2
SELECT name FROM pupils WHERE id BETWEEN 1 AND 2;
--! 2200 ALLOW FILTERING
SELECT COUNT(*), MIN(age), MAX(age), SUM(age) FROM pupils;
--> 3 | 12 | 15 | 40
SELECT pupil, AVG(mark) FROM marks GROUP BY pupil;
--> 1 | 2.0
--> 2 | 3.0
SELECT name FROM pupils WHERE id = 1 OR id = 2;
--! 2000 write c IN (1, 2)
SELECT name FROM pupils WHERE NOT age = 12;
--! 2000 the opposite test
SELECT name FROM pupils WHERE (id = 1 AND age = 12);
--! 2000 omit the parentheses
SELECT name FROM pupils ORDER BY age;
--! 2200 sort in the application, or sort an export (docs/how-to/duckdb.md)
SELECT name FROM pupils LIMIT 2 OFFSET 1;
--! 2000 use paging
SELECT name FROM pupils LIMIT 1, 2;
--! 2000 use paging
SELECT DISTINCT age FROM pupils;
--! 2200 remove other duplicates
SELECT COUNT(DISTINCT age) FROM pupils;
--! 2000 remove other duplicates
SELECT age, COUNT(*) FROM pupils GROUP BY age;
--! 2200 group in the application, or group an export (docs/how-to/duckdb.md)
SELECT term, COUNT(*) FROM marks GROUP BY term;
--! 2200 docs/how-to/duckdb.md
SELECT pupil FROM marks GROUP BY pupil HAVING COUNT(*) > 1;
--! 2000 filter the groups
SELECT p.name, m.mark FROM pupils p LEFT JOIN marks m ON p.id = m.pupil;
--! 2000 there are no joins
SELECT name, mark FROM pupils, marks WHERE id = pupil;
--! 2000 or join exports (docs/how-to/duckdb.md)
SELECT p.name FROM pupils p;
--! 2000 without their table
SELECT pupils.name FROM pupils;
--! 2200 without their table
SELECT name n FROM pupils;
--! 2000 write AS
SELECT name FROM pupils WHERE id IN (SELECT pupil FROM marks);
--! 2000 there are no subqueries
SELECT name FROM (SELECT * FROM pupils);
--! 2000 docs/how-to/duckdb.md
SELECT id FROM pupils UNION SELECT id FROM fees;
--! 2000 run each SELECT
SELECT UPPER(name) FROM pupils;
--! 2200 compute this in the application
SELECT CASE WHEN age > 12 THEN 'teen' END FROM pupils;
--! 2000 compute this in the application
SELECT name || '!' FROM pupils;
--! 2000 join texts with +
SELECT age::text FROM pupils;
--! 2000 write CAST
EXPLAIN SELECT * FROM pupils;
--! 2000 TRACING ON
CREATE VIEW teens AS SELECT * FROM pupils;
--! 2000 the only view is
CREATE INDEX by_age ON pupils (age);
CREATE UNIQUE INDEX by_name ON pupils (name);
--! 2000 no UNIQUE constraint

-- Valid CQL that differs from SQL
SELECT * FROM pupils WHERE id = 1;
--> 1 | true | 12 | Ada
SELECT AVG(age), 7 / 2, CAST(3.5 AS INTEGER) FROM pupils;
--> 13 | 3 | 3
SELECT SUM(age), AVG(age) FROM pupils WHERE id = 9;
--> 0 | 0
SELECT name FROM pupils WHERE name LIKE 'A_a' ALLOW FILTERING;
-->
INSERT INTO pupils (id, name) VALUES (2, 'Ben');
UPDATE pupils SET name = 'Dan' WHERE id = 4;
SELECT name FROM pupils WHERE id IN (2, 4);
--> Ben
--> Dan

-- Updates, deletes and transactions
UPDATE pupils SET age = age + 1 WHERE id = 1;
--! 2200 IF EXISTS
UPDATE fees SET fee = fee * 1.1 WHERE id = 1;
--! 2000 read it first
UPDATE pupils SET active = FALSE;
--! 2000 SELECT the keys
DELETE FROM pupils WHERE age < 13;
--! 2200 `starling shell` changes the rows that match WHERE … ALLOW FILTERING
DELETE FROM pupils WHERE age <> 13;
--! 2200 `starling shell` changes the rows that match WHERE … ALLOW FILTERING
UPDATE marks SET mark = 1 WHERE term < 3;
--! 2200 add ALLOW FILTERING in `starling shell`
UPDATE marks SET mark = 1 WHERE pupil = 1;
--! 2200 add ALLOW FILTERING in `starling shell`
UPDATE marks SET mark = 1 WHERE term < 3 ALLOW FILTERING;
--! 2000 only `starling shell` runs
DELETE FROM pupils WHERE age < 13 ALLOW FILTERING;
--! 2000 only `starling shell` runs
DELETE FROM pupils WHERE id > 3;
--! 2200 SELECT the keys
DELETE FROM pupils WHERE id = 4;
DELETE FROM pupils;
--! 2000 TRUNCATE
BEGIN;
--! 2000 a transaction is one request
START TRANSACTION;
--! 2000 a transaction is one request
ROLLBACK;
--! 2000 a transaction is one request
TRUNCATE TABLE marks;
DROP TABLE IF EXISTS marks;
DROP DATABASE school;
