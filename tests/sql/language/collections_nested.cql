-- Nested collections are frozen: each is a single value that is written as a whole.
CREATE TABLE n (k int PRIMARY KEY, ll list<frozen<list<int>>>, ms map<text, frozen<set<int>>>, sl set<frozen<list<text>>>, deep frozen<map<int, map<text, list<int>>>>);
INSERT INTO n (k, ll, ms, sl, deep) VALUES (1, [[1, 2], [], [3]], {'x': {2, 1}}, {['b'], ['a', 'z'], []}, {1: {'a': [1, 2]}, 0: {}});
SELECT * FROM n;
--> 1 | {0: {}, 1: {'a': [1, 2]}} | [[1, 2], [], [3]] | {'x': {1, 2}} | {[], [a, z], [b]}
UPDATE n SET ll = ll + [[4]], ms['y'] = {5}, sl = sl - {['b']} WHERE k = 1;
SELECT ll, ms, sl FROM n WHERE k = 1;
--siblings> [[1, 2], [], [3], [4]] | {'x': {1, 2}, 'y': {5}} | {[], [a, z]}
--siblings> [[1, 2], [], [3]] | {'x': {1, 2}} | {[], [a, z], [b]}
--lww> [[1, 2], [], [3], [4]] | {'x': {1, 2}, 'y': {5}} | {[], [a, z]}
SELECT deep[1], deep[1]['a'], ms['x'][1] FROM n WHERE k = 1;
--siblings> {'a': [1, 2]} | [1, 2] | 1
--siblings> {'a': [1, 2]} | [1, 2] | 1
--lww> {'a': [1, 2]} | [1, 2] | 1
UPDATE n SET ms['x'] = ms['x'] + {3} WHERE k = 1;
--! 2000 line 1:24: expected a value, found `ms`
CREATE TABLE unfrozen (k int PRIMARY KEY, l list<list<int>>);
--! 2200 Non-frozen collections are not allowed inside collections: list<list<int>>
CREATE TABLE keyed (k frozen<list<int>>, c frozen<map<text, int>>, v int, PRIMARY KEY (k, c));
INSERT INTO keyed (k, c, v) VALUES ([1, 2], {'b': 1}, 1);
INSERT INTO keyed (k, c, v) VALUES ([1, 2], {'a': 2, 'b': 1}, 2);
INSERT INTO keyed (k, c, v) VALUES ([1, 2], {}, 3);
INSERT INTO keyed (k, c, v) VALUES ([1, 2], {'a': 1, 'b': 1}, 4);
SELECT * FROM keyed WHERE k = [1, 2];
--> [1, 2] | {} | 3
--> [1, 2] | {'a': 1, 'b': 1} | 4
--> [1, 2] | {'a': 2, 'b': 1} | 2
--> [1, 2] | {'b': 1} | 1
SELECT v FROM keyed WHERE k = [1, 2] AND c = {'b': 1, 'a': 1};
--> 4
SELECT v FROM keyed WHERE k = [1, 2] AND c > {'a': 1, 'b': 1};
--> 2
--> 1
SELECT v FROM keyed WHERE k = [2, 1];
-->
CREATE TABLE bad (k list<int> PRIMARY KEY);
--! 2200 Invalid non-frozen collection type list<int> for PRIMARY KEY column 'k'
CREATE TABLE bad (k int, c set<int>, PRIMARY KEY (k, c));
--! 2200 Invalid non-frozen collection type set<int> for PRIMARY KEY column 'c'
CREATE TABLE bad (k int PRIMARY KEY, f frozen<int>);
--! 2000 frozen<> is only allowed on collections and tuples (got int)
CREATE TABLE bad (k int PRIMARY KEY, m map<int>);
--! 2200 Unknown type map<int>
CREATE TABLE bad (k int PRIMARY KEY, l list<counter>);
--! 2200 Counters are not allowed inside collections, tuples or user-defined types: list<counter>
