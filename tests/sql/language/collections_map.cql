-- Maps: entries are set, added and removed individually. A frozen map is a single value.
CREATE TABLE m (k int PRIMARY KEY, m map<text, int>, d map<date, text>, f frozen<map<int, text>>);
INSERT INTO m (k, m, d, f) VALUES (1, {'b': 2, 'a': 1, 'c': 3}, {'2024-01-02': 'x'}, {2: 'two', 1: 'one'});
SELECT * FROM m WHERE k = 1;
--> 1 | {'2024-01-02': 'x'} | {1: 'one', 2: 'two'} | {'a': 1, 'b': 2, 'c': 3}
UPDATE m SET m['d'] = 4, m['a'] = 10 WHERE k = 1;
UPDATE m SET m = m + {'e': 5, 'b': 20} WHERE k = 1;
UPDATE m SET m = m - {'c', 'zzz'} WHERE k = 1;
DELETE m['d'] FROM m WHERE k = 1;
SELECT m FROM m WHERE k = 1;
--siblings> {'a': 10, 'b': 20, 'e': 5}
--siblings> {'a': 10, 'b': 20, 'd': 4, 'e': 5}
--siblings> {'a': 10, 'b': 20, 'c': 3, 'd': 4, 'e': 5}
--siblings> {'a': 10, 'b': 2, 'c': 3, 'd': 4}
--siblings> {'a': 1, 'b': 2, 'c': 3}
--lww> {'a': 10, 'b': 20, 'e': 5}
UPDATE m SET m['a'] = null, d += {'1970-01-01': 'epoch'} WHERE k = 1;
SELECT m, d FROM m WHERE k = 1;
--siblings> {'b': 20, 'e': 5} | {'1970-01-01': 'epoch', '2024-01-02': 'x'}
--siblings> {'a': 10, 'b': 20, 'e': 5} | {'2024-01-02': 'x'}
--siblings> {'a': 10, 'b': 20, 'd': 4, 'e': 5} | {'2024-01-02': 'x'}
--siblings> {'a': 10, 'b': 20, 'c': 3, 'd': 4, 'e': 5} | {'2024-01-02': 'x'}
--siblings> {'a': 10, 'b': 2, 'c': 3, 'd': 4} | {'2024-01-02': 'x'}
--siblings> {'a': 1, 'b': 2, 'c': 3} | {'2024-01-02': 'x'}
--lww> {'b': 20, 'e': 5} | {'1970-01-01': 'epoch', '2024-01-02': 'x'}
SELECT m['b'], m['nope'], f[2], d['1970-01-01'] FROM m WHERE k = 1;
--siblings> 20 | null | two | epoch
--siblings> 20 | null | two | null
--siblings> 20 | null | two | null
--siblings> 20 | null | two | null
--siblings> 2 | null | two | null
--siblings> 2 | null | two | null
--lww> 20 | null | two | epoch
SELECT m['b'..'c'], m['c'..], m[..'c'], f[1..1] FROM m WHERE k = 1;
--siblings> {'b': 20} | {'e': 5} | {'b': 20} | {1: 'one'}
--siblings> {'b': 20} | {'e': 5} | {'a': 10, 'b': 20} | {1: 'one'}
--siblings> {'b': 20} | {'d': 4, 'e': 5} | {'a': 10, 'b': 20} | {1: 'one'}
--siblings> {'b': 20, 'c': 3} | {'c': 3, 'd': 4, 'e': 5} | {'a': 10, 'b': 20, 'c': 3} | {1: 'one'}
--siblings> {'b': 2, 'c': 3} | {'c': 3, 'd': 4} | {'a': 10, 'b': 2, 'c': 3} | {1: 'one'}
--siblings> {'b': 2, 'c': 3} | {'c': 3} | {'a': 1, 'b': 2, 'c': 3} | {1: 'one'}
--lww> {'b': 20} | {'e': 5} | {'b': 20} | {1: 'one'}
INSERT INTO m (k, m, f) VALUES (2, {}, {});
SELECT m, f FROM m WHERE k = 2;
--> null | {}
INSERT INTO m (k, m) VALUES (3, {'same': 1, 'same': 2});
SELECT m FROM m WHERE k = 3;
--> {'same': 2}
INSERT INTO m (k, m) VALUES (4, {'a', 'b'});
--! 2200 Invalid value for m: a set is not a map<text, int>; write {key: value}
INSERT INTO m (k, m) VALUES (4, {1: 1});
--! 2200 Invalid INTEGER constant (1) for "key(m)" of type text: an integer is not a text
INSERT INTO m (k, m) VALUES (4, {'a': 'b'});
--! 2200 Invalid STRING constant (b) for "value(m)" of type int: a text is not an int
INSERT INTO m (k, m) VALUES (4, {'a': null});
--! 2200 Invalid null value for value(m)
INSERT INTO m (k, m) VALUES (4, {null: 1});
--! 2200 Invalid null value for key(m)
UPDATE m SET m[null] = 1 WHERE k = 4;
--! 2200 Invalid null value for key(m)
UPDATE m SET m = m - {'a': 1} WHERE k = 1;
--! 2200 Invalid value for m: a map is not a set<text>; write {a, b}
UPDATE m SET f[1] = 'uno' WHERE k = 1;
--! 2200 Invalid operation (f[…] = …) for column f of type frozen<map<int, text>>
UPDATE m SET m = {'a': 1} + m WHERE k = 1;
--! 2200 Invalid operation (m = … + m) for column m of type map<text, int>
SELECT m[1] FROM m WHERE k = 1;
--! 2200 Invalid INTEGER constant (1) for "key(m)" of type text: an integer is not a text
SELECT k['a'] FROM m WHERE k = 1;
--! 2200 Invalid element selection: k is of type int, which is not a collection
