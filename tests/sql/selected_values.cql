-- Values that selectors and functions compute. The results are Cassandra's.
CREATE TYPE three (a int, b int, c int);
CREATE TABLE t (k int PRIMARY KEY, m map<int, int>, f frozen<map<int, int>>, u three, n int,
  mm map<int, frozen<map<int, int>>>, s set<double>, x double, e decimal, at timestamp, g bigint,
  w text, a ascii, b blob, big varint, id timeuuid) WITH conflict = 'lww';
UPDATE t USING TIMESTAMP 7 SET m = {1: 1}, f = {1: 1}, mm = {1: {1: 1}}, u.b = 1, e = 1, a = 'a',
  s = {1.0, 2.0, 4.0}, at = '9999-12-31', g = 5, x = 1.7e308 WHERE k = 1;
UPDATE t USING TIMESTAMP 8 SET m[2] = 2 WHERE k = 1;

-- An empty slice of a non-frozen column is null.
SELECT m[7..8], m[1..][7..], f[7..8], mm[1][7..], map_keys(m)[7..] FROM t;
--> null | null | {} | {} | {}
SELECT count(m[7..8]), count(f[7..8]) FROM t;
--> 0 | 1
SELECT s[1...3.0] FROM t;
--> {1.0, 2.0}

-- Write times of parts of a column.
SELECT writetime(u), ttl(u), maxwritetime(u), toJson(writetime(u)) FROM t;
--> [null, 7, null] | [null, null, null] | 7 | [null, 7, null]
SELECT collection_max(writetime(u)), collection_count(writetime(u)) FROM t;
--> 7 | 1
SELECT writetime(f[1..]), writetime(f[7..]), writetime(f[1..][1]), writetime(f[7]) FROM t;
--> 7 | null | 7 | null
SELECT writetime(m[1..][2]), writetime(m[2..][1]), writetime(m[1..][2..]), writetime(m[..1][..2]) FROM t;
--> 8 | null | [8] | [7]
SELECT writetime(mm[1][1]), writetime(mm[1][7]), writetime(mm[1][1..]), writetime(mm[1][7..]) FROM t;
--> 7 | null | 7 | null
SELECT maxwritetime(m[..1]), maxwritetime(m[1..]), maxwritetime(m[7..]) FROM t;
--> 7 | 8 | null
CREATE TABLE keyed (k frozen<three> PRIMARY KEY);
SELECT writetime(k.a) FROM keyed;
--! 2200 Cannot use selection function writetime on PRIMARY KEY part k

-- Numbers.
SELECT e + 1, e + 9999999, e + 12345678, e + 3000000000, e * 10000000, e + 0.0001, e + 1e10 FROM t;
--> 2.0 | 10000000.0 | 12345679 | 3000000001 | 1.0E+7 | 1.00010 | 10000000001
SELECT e % 3, e % 0.3, (decimal)10 % (decimal)3.00, (decimal)100 % (decimal)0.5 FROM t;
--> 1 | 0.1 | 1.00 | 0
SELECT exp((decimal)0), exp((decimal)2), log(e), log10((decimal)100) FROM t;
--> 1 | 7.3890560989306502272304274605750 | 0 | 2
SELECT round((float)-0.0), round((double)-0.3) FROM t;
--> 0.0 | 0.0
SELECT collection_avg([x, x]) / x FROM t;
--> 1.0
SELECT CAST((float)3.38 AS decimal), CAST((double)1e10 AS decimal) FROM t;
--> 3.38 | 1.0E+10
SELECT mask_default(id) FROM t;
--> 13814000-1dd2-11b2-8080-808080808080

-- Times.
SELECT g + 1s FROM t;
--> 1005
SELECT toJson(at + 1mo), CAST(at + 1mo AS text) FROM t;
--> "+10000-01-31 00:00:00.000Z" | +10000-01-31T00:00:00.000Z
SELECT toJson((timestamp)9223372036854775807) FROM t;
--> "+292278994-08-17 07:12:55.807Z"
UPDATE t SET at = '2020-01-01' - 10us WHERE k = 1;
--! 1400 The duration must have a millisecond precision. Was: 10us
SELECT floor(at, 1ms10us) FROM t;
--! 2200 floor() takes whole milliseconds

-- Values of types with compatible bytes.
UPDATE t SET at = toUnixTimestamp('2020-01-01'), g = toTimestamp((date)'2020-01-02'), w = (ascii)'x',
  big = (int)5, b = blobAsInt(0x00000001) WHERE k = 2;
SELECT at, g, w, varintAsBlob(big), b, toUnixTimestamp(minTimeuuid(g)) FROM t WHERE k = 2;
--> 1577836800000 | 1577923200000 | x | 0x05 | 0x00000001 | 1577923200000
UPDATE t SET g = token(2) WHERE k = 2;
SELECT g, token(k) FROM t WHERE k = 2;
--> -3248873570005575792 | -3248873570005575792
UPDATE t SET n = (bigint)5 WHERE k = 2;
--! 2200 is not an int

-- Deeply nested types can be written and read.
CREATE TYPE d0 (v int);
CREATE TYPE d1 (v frozen<d0>);
CREATE TYPE d2 (v frozen<d1>);
CREATE TYPE d3 (v frozen<d2>);
CREATE TYPE d4 (v frozen<d3>);
CREATE TYPE d5 (v frozen<d4>);
CREATE TYPE d6 (v frozen<d5>);
CREATE TYPE d7 (v frozen<d6>);
CREATE TYPE d8 (v frozen<d7>);
CREATE TYPE d9 (v frozen<d8>);
CREATE TYPE d10 (v frozen<d9>);
CREATE TYPE d11 (v frozen<d10>);
CREATE TYPE d12 (v frozen<d11>);
CREATE TYPE d13 (v frozen<d12>);
CREATE TYPE d14 (v frozen<d13>);
CREATE TYPE d15 (v frozen<d14>);
CREATE TYPE d16 (v frozen<d15>);
CREATE TYPE d17 (v frozen<d16>);
CREATE TABLE deep (k int, c frozen<d17>, PRIMARY KEY (k, c));
INSERT INTO deep (k, c) VALUES (1, {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: {v: 5}}}}}}}}}}}}}}}}}});
SELECT c.v.v.v.v.v.v.v.v.v.v.v.v.v.v.v.v.v.v FROM deep;
--> 5

CREATE TABLE packed (k int PRIMARY KEY) WITH compression = {'class': 'LZ4Compressor', 'min_compress_ratio': 2};
SELECT compression, conflict, sloppy_quorum FROM system_schema.tables WHERE keyspace_name = 'selected_values' AND table_name = 'packed';
--> {'chunk_length_in_kb': '16', 'class': 'org.apache.cassandra.io.compress.LZ4Compressor', 'min_compress_ratio': '2.0'} | siblings | true
