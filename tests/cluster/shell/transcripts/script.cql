-- A script for SOURCE, with multi-line statements and commands.
CREATE KEYSPACE shop WITH replication =
    {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE shop.visits (page text PRIMARY KEY, n int) WITH conflict = 'lww';
CONSISTENCY ONE
INSERT INTO shop.visits (page, n) VALUES ('/', 1);
SELECT * FROM shop.visits;
CONSISTENCY QUORUM
