-- The statements and clauses of docs/reference/cql.md, beyond its examples.

-- Keyspaces
CREATE KEYSPACE market WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1};
ALTER KEYSPACE market WITH conflict = 'siblings';
USE market;

-- Tables
CREATE TABLE carts (who text PRIMARY KEY, items set<text>);
CREATE TABLE orders (
    who text, day date, cents int, notes list<text>, email text STATIC,
    PRIMARY KEY (who, day)
) WITH CLUSTERING ORDER BY (day DESC) AND conflict = 'lww';
ALTER TABLE orders ADD counts map<text, int>;
ALTER TABLE carts WITH sloppy_quorum = false AND comment = 'one row per customer';

-- User-defined types
CREATE TYPE address (street text, city text);
ALTER TYPE address ADD zip int;
CREATE TABLE customers (who text PRIMARY KEY, home address) WITH conflict = 'lww';
INSERT INTO customers (who, home) VALUES ('alice', {street: 'Elm St', city: 'Leeds'});
UPDATE customers SET home.city = 'York' WHERE who = 'alice';
SELECT home.city, home.zip FROM customers WHERE who = 'alice';
--> York | null

-- INSERT
INSERT INTO carts (who, items) VALUES ('alice', {'tea'});
INSERT INTO carts (who, items) VALUES ('alice', {'milk'});
SELECT items, sibling_count() FROM carts WHERE who = 'alice';
--> {milk} | 2
--> {tea} | 2
SELECT context() FROM carts WHERE who = 'alice';
--@ c
INSERT INTO carts (who, items) VALUES ('alice', {'milk', 'tea'}) USING CONTEXT $c;
SELECT items, sibling_count() FROM carts WHERE who = 'alice';
--> {milk, tea} | 1
INSERT INTO orders JSON '{"who": "alice", "day": "2026-01-31", "cents": 450}';

-- UPDATE
SELECT context() FROM carts WHERE who = 'alice';
--@ c
UPDATE carts USING CONTEXT $c SET items = items + {'jam'} WHERE who = 'alice';
SELECT items FROM carts WHERE who = 'alice';
--> {jam, milk, tea}
UPDATE orders SET cents = 300, notes += ['gift'], counts['tea'] = 2 WHERE who = 'alice' AND day = '2026-02-14';
UPDATE orders SET email = 'alice@example.com' WHERE who = 'alice';

-- DELETE
DELETE notes[0] FROM orders WHERE who = 'alice' AND day = '2026-02-14';
DELETE FROM orders WHERE who = 'alice' AND day < '2026-01-01';
DELETE FROM carts WHERE who = 'alice';
SELECT items FROM carts WHERE who = 'alice';
-->

-- BATCH
BEGIN BATCH
    INSERT INTO orders (who, day, cents) VALUES ('bob', '2026-02-01', 990)
    DELETE FROM carts WHERE who = 'bob'
APPLY BATCH;

-- IF
CREATE TABLE seats (seat text PRIMARY KEY, who text, price int);
INSERT INTO seats (seat, who, price) VALUES ('7a', 'alice', 40) IF NOT EXISTS;
--> true
INSERT INTO seats (seat, who, price) VALUES ('7a', 'bob', 45) IF NOT EXISTS;
--> false | 7a | 40 | alice
UPDATE seats SET who = 'bob' WHERE seat = '7a' IF who = null;
--> false | alice
UPDATE seats SET who = 'bob' WHERE seat = '7a' IF who = 'alice' AND price < 50;
--> true
UPDATE seats SET price = price + 5 WHERE seat = '7a' IF price = 40;
--> true
SELECT who, price FROM seats USING CONSISTENCY SERIAL WHERE seat = '7a';
--> bob | 45
DELETE FROM seats WHERE seat = '7b' IF EXISTS;
--> false

-- SELECT
SELECT day, cents, email FROM orders WHERE who = 'alice' AND day >= '2026-01-01' ORDER BY day ASC;
--> 2026-01-31 | 450 | alice@example.com
--> 2026-02-14 | 300 | alice@example.com
SELECT who, count(*), sum(cents) FROM orders WHERE who IN ('alice', 'bob') GROUP BY who;
--> alice | 2 | 750
--> bob | 1 | 990
SELECT JSON who, cents / 100 AS euros FROM orders WHERE cents > 500 ALLOW FILTERING;
--> {"who": "bob", "euros": 9}
SELECT day FROM orders WHERE email LIKE '%@example.%' AND cents != 300 AND notes IS NULL ALLOW FILTERING;
--> 2026-01-31
SELECT counts['tea'] FROM orders WHERE who = 'alice' LIMIT 1;
--> 2

-- USING
INSERT INTO orders (who, day, cents) VALUES ('carol', '2026-03-01', 100) USING TTL 86400 AND TIMESTAMP 42;
SELECT writetime(cents) FROM orders USING CONSISTENCY QUORUM WHERE who = 'carol';
--> 42
INSERT INTO carts (who) VALUES ('carol') USING TIMESTAMP 42;
--! 2200 USING TIMESTAMP is not allowed

-- RETURNING
INSERT INTO carts (who, items) VALUES ('dave', {'tea'}) RETURNING context();
--@ c
UPDATE carts USING CONTEXT $c SET items += {'jam'} WHERE who = 'dave' RETURNING items, sibling_count();
--> {jam, tea} | 1

-- Hidden values
CREATE TABLE users (id int PRIMARY KEY, email text) WITH conflict = 'merge';
INSERT INTO users (id, email) VALUES (1, 'old@x') RETURNING context();
--@ c
UPDATE users USING CONTEXT $c SET email = 'a@x' WHERE id = 1;
UPDATE users USING CONTEXT $c SET email = 'b@x' WHERE id = 1;
SELECT email, conflicts(email), sibling_count(), writedot() FROM users WHERE id = 1;
--> b@x | [a@x] | 1 | null
UPDATE users SET email = 'c@x' WHERE id = 1 RETURNING email, conflicts(email);
--> c@x | []

-- Counters
CREATE TABLE hits (page text PRIMARY KEY, n counter);
UPDATE hits SET n = n + 10 WHERE page = '/';
SELECT idempotency_key() FROM hits WHERE page = '/';
--@ key
UPDATE hits USING IDEMPOTENCY KEY $key SET n += 1 WHERE page = '/';
UPDATE hits USING IDEMPOTENCY KEY $key SET n += 1 WHERE page = '/';
SELECT n FROM hits WHERE page = '/';
--> 11
UPDATE hits SET n = 0 WHERE page = '/';
--! 2200 counters can only be incremented

-- Indexes
CREATE TABLE products (
    id int PRIMARY KEY, name text, cents int, tags set<text>, embedding vector<float, 2>
) WITH conflict = 'lww';
INSERT INTO products (id, name, cents, tags, embedding) VALUES (1, 'pan', 1900, {'Gift'}, [1, 0]);
INSERT INTO products (id, name, cents, tags, embedding) VALUES (2, 'mug', 700, {'gift'}, [0, 1]);
SELECT name FROM products WHERE cents < 1000;
--! 2200 CREATE INDEX ON market.products (cents) USING 'sai'
CREATE INDEX ON products (cents) USING 'sai';
CREATE INDEX ON products (tags) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'};
SELECT name FROM products WHERE tags CONTAINS 'GIFT' AND cents < 1000;
--> mug
CREATE CUSTOM INDEX by_name ON products (name) USING 'org.apache.cassandra.index.sasi.SASIIndex';
SELECT name FROM products WHERE name LIKE 'pa%';
--> pan
DROP INDEX by_name;

-- Vector search
CREATE INDEX ON products (embedding) USING 'sai'
    WITH OPTIONS = {'similarity_function': 'euclidean'};
SELECT name FROM products ORDER BY embedding ANN OF [0.1, 0.9] LIMIT 2;
--> mug
--> pan
SELECT name FROM products WHERE cents > 1000 ORDER BY embedding ANN OF [0.1, 0.9] LIMIT 2;
--> pan

-- Changes
CREATE TABLE stock (shop text, item int, price int, tags set<text>, PRIMARY KEY (shop, item))
    WITH conflict = 'lww' AND cdc = true;
SELECT change_position() FROM stock USING CHANGES AFTER null;
--@ start
UPDATE stock USING TIMESTAMP 1 SET price = 450 WHERE shop = 'soho' AND item = 7;
UPDATE stock USING TIMESTAMP 2 SET price = null, tags -= {'new'} WHERE shop = 'soho' AND item = 7;
DELETE FROM stock USING TIMESTAMP 3 WHERE shop = 'soho' AND item < 5;
SELECT change_kind(), shop, item, price, change_details() FROM stock USING CHANGES AFTER $start;
--> upsert | soho | 7 | 450 | {"timestamp": 1, "written": ["price"]}
--> upsert | soho | 7 | null | {"timestamp": 2, "nulls": ["price"], "removed": {"tags": ["new"]}}
--> range_delete | soho | null | null | {"timestamp": 3, "end": {"clustering": [5], "inclusive": false}}
--> position | null | null | null | null
TRUNCATE stock;
SELECT * FROM stock USING CHANGES AFTER $start;
--! 2200 change position is too old

-- DESCRIBE
DESCRIBE TABLE carts;
DESCRIBE INDEX products_cents_idx;

-- Functions
SELECT collection_count(items), to_json(items), int_as_blob(7) FROM carts WHERE who = 'dave';
--> 2 | ["jam", "tea"] | 0x00000007

-- Not supported
ALTER TABLE orders ALTER cents MASKED WITH DEFAULT;
--! 2200 not supported yet
