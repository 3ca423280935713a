"""Tests of the installed package `starling` on a real node.

usage: package.py NODE PROGRAM CLASS

Prints the number of tests that have passed.
"""

import contextlib
import itertools
import math
import os
import socket
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from cassandra.cluster import Cluster
from cassandra.query import dict_factory
from timeouts import TIMEOUTS

import starling
from starling import CausalSet, Row

NODE, PROGRAM = sys.argv[1:3]
MODES = ["siblings", "merge", "lww"]
CART = "who text PRIMARY KEY, items map<text, int>, tags set<text>, note text, n int"
NUMBERS = itertools.count()


def connect(**options):
    return starling.connect(NODE, keyspace="app", timeout=30, retry_for=60, **TIMEOUTS, **options)


def create(columns=CART, mode="siblings"):
    name = f"t{os.getpid()}_{next(NUMBERS)}"
    db.execute(f"CREATE TABLE {name} ({columns}) WITH conflict = '{mode}' AND cdc = true")
    return name


def assign(**values):
    return lambda row: vars(row).update(values)


def race(table, key, first, second):
    """Makes two changes that both read before either writes."""
    table.change(key, lambda row: (table.change(key, first), second(row)))


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


class Rows(unittest.TestCase):
    def test_a_removal_and_a_concurrent_addition_both_stay(self):
        removals = [lambda c: c.items.remove("tea"), assign(items={"jam"})]
        for mode, remove in itertools.product(MODES, removals):
            name = create(mode=mode)
            carts = db.table(name, items=CausalSet)
            self.assertIsNone(carts.get("a"))
            carts.change("a", lambda c: c.items.update(["tea", "jam"]))
            race(carts, "a", remove, lambda c: c.items.add("milk"))
            self.assertEqual(len(carts.versions("a")), 2 if mode == "siblings" else 1)
            self.assertEqual(carts.get("a").items, {"jam", "milk"})
            carts.change("a", lambda c: c.items.add("tea"))
            [stored] = db.execute(f"SELECT items FROM {name}")
            tea = 1 if mode == "merge" else 3
            self.assertEqual(stored.items, {"jam": 1, "milk": 1, "tea": tea})
            carts.delete("a")
            self.assertEqual((carts.versions("a"), list(carts.find(who="a"))), ([], []))
            self.assertEqual(carts.change("a", lambda c: c.items.add("egg")), carts.get("a"))

    def test_an_emptied_causal_set_keeps_its_row(self):
        for mode, causal in [*((mode, False) for mode in MODES), ("merge", True)]:
            carts = db.table(create(mode=mode), items=CausalSet).using(causal=causal)
            carts.change("a", lambda c: c.items.add("tea"))
            carts.update("b", items={"tea", "jam"}, note="stays")
            for key, items, note in ("a", set(), None), ("b", {"jam"}, "stays"):
                carts.change(key, lambda c: c.items.remove("tea"))
                self.assertEqual((carts.get(key).items, carts.get(key).note), (items, note))
                carts.delete(key)
                self.assertIsNone(carts.get(key))

    def test_threads_lose_no_item(self):
        for mode in MODES:
            carts = db.table(create(mode=mode), tags=starling.union)
            items = {str(number) for number in range(200)}
            edits = [lambda c, item=item: c.tags.add(item) for item in items]
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(carts.change, itertools.repeat("a"), edits))
            carts.change("a", lambda c: c.tags.remove("7"))
            self.assertEqual(carts.get("a").tags, items - {"7"})

    def test_differing_columns_need_a_rule(self):
        name = create()
        carts = db.table(name, n=max)
        with self.assertNoLogs("starling"):
            race(carts, "a", assign(note="old", n=5), assign(note="new", n=3))
        for call in carts.get, lambda key: carts.change(key, self.fail):
            with self.assertRaisesRegex(starling.Conflict, 'differ in "note"') as caught:
                call("a")
            self.assertEqual([row.note for row in caught.exception.versions], ["new", "old"])
        db.table(name, n=max, note=starling.newest).change("a", assign())
        self.assertEqual([(row.note, row.n) for row in carts.versions("a")], [("new", 5)])

    def test_a_row_that_edits_have_created_ends_with_its_last_value(self):
        for mode in MODES:
            carts = db.table(create(mode=mode))
            carts.change("a", lambda c: c.tags.add("tea"))
            carts.change("a", lambda c: c.tags.remove("tea"))
            self.assertIsNone(carts.get("a"))

    def test_a_sibling_has_the_edit_and_the_newest_other_values(self):
        carts = db.table(create(), n=max, tags=starling.union)
        carts.change("a", assign(n=1))
        race(carts, "a", assign(n=2), assign(tags={"x"}))
        self.assertEqual([(c.n, c.tags) for c in carts.versions("a")], [(2, {"x"}), (2, set())])

    def test_find_merges_siblings_across_pages_and_filters(self):
        name = create("p int, c int, n int, tags set<int>, s int STATIC, PRIMARY KEY (p, c)")
        db.execute(f"CREATE INDEX ON {name} (n)")
        db.execute(f"INSERT INTO {name} (p, s) VALUES (2, 2)")
        update = f"UPDATE {name} USING CONTEXT null SET n = ?, tags = ? WHERE p = 1 AND c IN ?"
        for n in range(3):
            db.execute(update, [n, {n}, range(200)])
        self.assertEqual(len(db.execute(f"SELECT c FROM {name} WHERE p = 1")), 600)
        table = db.table(name, n=max, tags=starling.union)
        for equal in {}, {"p": 1}, {"n": 2}:
            rows = [Row(p=1, c=c, n=2, tags={0, 1, 2}) for c in range(200)]
            self.assertEqual(list(table.find(**equal)), rows)
        self.assertEqual([*table.find(n=1), *table.find(p=2)], [])

    def test_names_are_quoted_and_values_are_bound(self):
        odd, key = 'a"; ? %s', ("'); --", 2, "é")
        columns = '"select" text, b int, "C" text, "a""; ? %s" set<text>, self int, key counter'
        db.execute(f'CREATE TABLE "Odd" ({columns}, PRIMARY KEY (("select", b), "C"))')
        table = db.table('APP."Odd"', **{odd: starling.union})
        table.change(key, lambda row: row[odd].add("'"))
        table.increment(key, key=-3)
        [row] = table.find(select=key[0], b=2)
        self.assertEqual((row.C, row[odd], row.key), ("é", {"'"}, -3))
        self.assertRaisesRegex(ValueError, "cannot write", table.change, key, assign(key=1))
        self.assertRaisesRegex(ValueError, "the key of", table.get, key[:2])

    def test_nested_and_extreme_values_survive_a_change(self):
        db.execute("CREATE TYPE place (zips frozen<list<int>>)")
        literals = {
            "set<frozen<place>>": "{{zips: [1]}}",
            "map<frozen<map<int, text>>, frozen<set<int>>>": "{{1: 'a'}: {2}}",
            "frozen<set<text>>": "{'a', 'b', 'c', 'd'}",
            "frozen<list<int>>": "null",
            "frozen<map<int, int>>": "{}",
            "double": "NaN",
            "decimal": "1.500",
            "duration": "1mo2d3ns",
            "vector<float, 2>": "[0.1, 2]",
            "timestamp": "'9999-12-31 23:59:59.001+0000'",
            "list<timestamp>": "[253402300799999, 253402300799002, -1]",
        }
        columns = ", ".join(f"c{at} {kind}" for at, kind in enumerate(literals))
        names = ", ".join(f"c{at}" for at in range(len(literals)))
        for mode in MODES:
            name = create(f"k int PRIMARY KEY, s set<frozen<list<int>>>, {columns}", mode)
            values = ", ".join(literals.values())
            for s in "{[1]}", "{[1], [2]}":
                db.execute(f"INSERT INTO {name} (k, s, {names}) VALUES (1, {s}, {values})")
            select = f"SELECT JSON {names} FROM {name}"
            before, table = db.execute(select)[0], db.table(name, s=starling.union)
            table.change(1, lambda row: row.s.add((3,)))
            self.assertEqual(db.execute(select), [before])
            self.assertEqual(table.get(1).s, {(1,), (2,), (3,)})

    def test_a_table_of_only_keys_gets_rows(self):
        for mode in MODES:
            table = db.table(create("k frozen<set<text>> PRIMARY KEY", mode))
            table.change(set("abcdef"), assign())
            self.assertEqual(table.get(list("fedcba")), Row(k=set("abcdef")))

    def test_a_new_row_gets_the_ttl(self):
        tables = [db.table(create(mode=mode)) for mode in MODES]
        for carts in tables:
            carts.change("a", assign(note="gift", tags={"x"}), ttl=1)
            carts.change("b", assign(), ttl=1)
        wait_until(lambda: not any([*carts.find()] for carts in tables))

    def test_an_open_table_survives_alter_table(self):
        for ttl in None, 1000:
            name = create()
            carts = db.table(name)
            db.execute(f"ALTER TABLE {name} ADD later int")
            db.execute(f"INSERT INTO {name} (who, later) VALUES ('a', 7) USING TTL 500")
            carts.change("a", assign(n=1), ttl=ttl)
            db.execute(f"ALTER TABLE {name} DROP note")
            self.assertEqual(carts.get("a"), Row(who="a", items={}, tags=set(), n=1, later=7))

    def test_put_replaces_the_columns_that_the_table_has_now(self):
        for mode in MODES:
            name = create("k int PRIMARY KEY, a int, b int", mode)
            table = db.table(name)
            db.execute(f"ALTER TABLE {name} DROP b")
            self.assertEqual(table.put(1, a=1), Row(k=1, a=1))
            db.execute(f"ALTER TABLE {name} ADD later int")
            db.execute(f"INSERT INTO {name} (k, later) VALUES (2, 7)")
            context = None if mode == "lww" else db.table(name).read(2)[1]
            # The read of `put` then finds the schema old, and loads it again.
            with mock.patch("starling._reader.SCHEMA_AGE_MAX_S", 0):
                table.put(2, a=2, context=context)
            self.assertEqual(table.get(2), Row(k=2, a=2, later=None))

    def test_a_change_keeps_a_field_that_was_added_to_a_type(self):
        db.execute("CREATE TYPE pair (a int)")
        name = create("k int PRIMARY KEY, n int, pairs list<frozen<pair>>")
        table = db.table(name)
        race(table, 1, assign(), assign())
        table.change(1, assign(n=1))
        db.execute("ALTER TYPE pair ADD b int")
        db.execute(f"INSERT INTO {name} (k, pairs) VALUES (2, [{{a: 1, b: 2}}])")
        table.change(2, assign(n=1))
        self.assertEqual(table.get(2).pairs, [(1, 2)])

    def test_mistakes_are_named_and_write_nothing(self):
        name = create()
        carts = db.table(name, items=CausalSet)
        lww = db.table(create(mode="lww"), items=CausalSet)
        no = {"keyspace": "missing", **TIMEOUTS}
        for kind, text, call in [
            (ValueError, "siblings table", lambda: lww.change("a", assign(), ttl=9)),
            (ValueError, "invalid table name", lambda: db.table("app.t; DROP TABLE t")),
            (starling.InvalidStatement, "no table", lambda: db.table("missing")),
            (ValueError, "no regular column", lambda: db.table(name, item=max)),
            (ValueError, "needs a map<T, int>", lambda: db.table(name, tags=CausalSet)),
            (ValueError, "needs a set<T>", lambda: db.table(name, items=starling.union)),
            (ValueError, "siblings table", lambda: db.table(create(mode="lww"), n=max)),
            (ValueError, 'write "nope"', lambda: carts.change("a", assign(nope=1))),
            (ValueError, 'write "who"', lambda: carts.change("a", assign(who="b"))),
            (TypeError, "needs a set", lambda: carts.change("a", assign(items="tea"))),
            (TypeError, "in place", lambda: carts.change("a", lambda _: Row(n=1))),
            (TypeError, "wrong type", lambda: carts.get(7)),
            (starling.InvalidStatement, "instead of %s", lambda: db.execute("SELECT %s", [1])),
            (starling.InvalidStatement, "Syntax", lambda: db.execute("NO", consistency="one")),
            (starling.InvalidStatement, "cannot connect", lambda: starling.connect(NODE, **no)),
            (starling.Unavailable, "cannot connect", lambda: starling.connect(f"{NODE}:1")),
            (ValueError, r"put\(\) cannot write", lambda: carts.put("a", nope=1)),
            (starling.InvalidStatement, "counter", lambda: carts.increment("a", n=1)),
            (ValueError, "2 values", lambda: db.execute(f"UPDATE {name} SET n=? WHERE who=?", [1])),
            (ValueError, "consistency level", lambda: starling.wrap(db.session, consistency="X")),
            (ValueError, "invalid ttl", lambda: db.lock("a", ttl=1)),
        ]:
            self.assertRaisesRegex(kind, text, call)
        self.assertEqual(list(carts.find()), [])

    def test_a_level_that_needs_more_members_is_retried_briefly(self):
        replication = {"class": "SimpleStrategy", "replication_factor": 3}
        db.execute(f"CREATE KEYSPACE wide WITH replication = {replication}")
        db.execute("CREATE TABLE wide.t (k int PRIMARY KEY, n int) WITH conflict = 'merge'")
        table = starling.wrap(db.session, timeout=30, retry_for=math.inf).table("wide.t")
        for sloppy in False, True:
            with (
                mock.patch("starling._requests.FORMING_S", 0.5),
                self.assertRaisesRegex(starling.NotApplied, "can never be met") as caught,
            ):
                table.using(sloppy=sloppy).update(1, n=1)
            self.assertNotIn("sloppy", str(caught.exception))
        self.assertIsNone(table.using(sloppy=True).get(1))

    def test_a_wrapped_session_keeps_its_settings(self):
        name = f"app.{create()}"
        with Cluster([NODE], **TIMEOUTS) as cluster:
            session = cluster.connect()
            session.row_factory = dict_factory
            with starling.wrap(session, timeout=30) as wrapped:
                wrapped.table(name).change("a", assign(n=1))
                wrapped.table(name).change("a", assign(note="gift"))
            self.assertEqual(session.execute(f"SELECT n FROM {name}").all(), [{"n": 1}])


class Changes(unittest.TestCase):
    def mirror(self, table, copy, position, pages=None):
        """Applies pages until the copy has caught up, and returns the last position."""
        for page in itertools.islice(table.follow(position, snapshot=True), pages):
            for key in list(copy):
                if page.reset or key[:1] in page.cleared or key in page.deleted:
                    del copy[key]
            copy.update({(row.p, row.c): row.n for row in page.rows})
            self.assertLessEqual(len(page.rows), 500)
            if page.caught_up:
                break
        return page.position

    def test_an_interrupted_copy_ends_equal_to_its_table(self):
        for mode in MODES:
            name = create("p int, c int, n int, s int STATIC, PRIMARY KEY (p, c)", mode)
            table, copy = db.table(name, **({"n": max} if mode == "siblings" else {})), {}
            update = f"UPDATE {name} SET n = ? WHERE p = ? AND c IN ?"
            db.execute(update, [0, 1, range(520)])
            db.execute(update, [0, 2, range(3)])
            self.assertIsNone(self.mirror(table, copy, None, pages=1))
            position = self.mirror(table, copy, None)
            self.assertEqual(len(copy), 523)
            blind = "USING CONTEXT null" * (mode == "siblings")
            db.execute(f"UPDATE {name} {blind} SET n = 5 WHERE p = 1 AND c = 0")
            db.execute(f"UPDATE {name} SET s = 1 WHERE p = 3")
            for rows in "p = 1 AND c >= 510", "p = 2", "p = 1 AND c = 1":
                db.execute(f"DELETE FROM {name} WHERE {rows}")
            position = self.mirror(table, copy, self.mirror(table, copy, position, pages=1))
            self.assertEqual(copy, {(1, 0): 5} | {(1, c): 0 for c in range(2, 510)})
            db.execute(f"TRUNCATE {name}")
            self.assertRaises(starling.PositionLost, next, table.follow(position))
            with self.assertLogs("starling"):
                self.mirror(table, copy, position)
            self.assertEqual(copy, {})

    def test_a_conflict_does_not_end_the_stream(self):
        carts = db.table(create())
        position = next(carts.follow()).position
        race(carts, "a", assign(n=1), assign(n=2))
        page = next(page for page in carts.follow(position) if page.versions)
        self.assertRaises(starling.Conflict, lambda: page.rows)
        self.assertEqual([row.n for row in page.versions[0]], [2, 1])


class Locks(unittest.TestCase):
    def rust(self, name, script):
        """Starts `starling lock`, which uses the Rust driver."""
        command = [PROGRAM, "lock", name, "--host", NODE, "--wait", "0s", "--", "sh", "-c", script]
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        return subprocess.Popen(command, text=True, **pipes)

    def test_python_and_rust_exclude_each_other_with_rising_tokens(self):
        with db.lock("both") as first, self.rust("both", "true") as refused:
            self.assertIn(f"process {os.getpid()} ", refused.stderr.read())
            self.assertEqual(refused.wait(), 75)
        self.assertFalse(first.held)
        ahead = first.token + 10**10
        update = "UPDATE starling_locks.locks SET fencing_token = ? WHERE name = 'both' IF EXISTS"
        db.execute(update, [ahead])
        with self.rust("both", "echo $STARLING_TOKEN; cat") as holder:
            self.assertEqual(int(holder.stdout.readline()), ahead + 1)
            with self.assertRaises(starling.LockHeld), db.lock("both", wait=0.1):
                self.fail()
            holder.stdin.close()
            with db.lock("both") as third:
                self.assertEqual(third.token, ahead + 2)

    def test_a_lease_is_renewed_until_it_is_lost(self):
        with self.assertRaises(starling.LeaseLost), db.lock("a", 15, table="own") as lease:
            first_end = lease.expires_at
            db.execute("UPDATE own USING TTL 0 SET owner = ? WHERE name = 'a' IF EXISTS",
                       [db.table("own").get("a").owner])
            wait_until(lambda: db.execute("SELECT ttl(owner) AS ttl FROM own")[0].ttl)
            wait_until(lambda: lease.expires_at > first_end)
            db.execute("UPDATE own SET owner = null WHERE name = 'a' IF EXISTS")
            wait_until(lambda: lease.expires_at < first_end)

    def test_threads_take_turns_and_an_exception_releases(self):
        tokens = []

        def work(_):
            with self.assertRaises(KeyError), db.lock("turns", ttl=3600, wait=60) as lease:
                tokens.append(lease.token)
                time.sleep(0.01)
                tokens.append(lease.token)
                raise KeyError

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(work, range(12)))
        self.assertEqual((tokens, len(set(tokens))), (sorted(tokens), 12))


class LossyProxy:
    """Forwards to the node. For each function in `losses`, it drops the response to one write,
    calls that function, and breaks the connection. One in `delays` runs before such a response."""

    def __init__(self):
        self.losses = []
        self.delays = []
        self.listener = socket.create_server((NODE, 0))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            ends = self.listener.accept()[0], socket.create_connection((NODE, 9042))
            for pair in ends, ends[::-1]:
                threading.Thread(target=self.forward, args=pair, daemon=True).start()

    def forward(self, source, target):
        with contextlib.suppress(OSError), source, source.makefile("rb") as frames:
            while header := frames.read(9):
                body = frames.read(int.from_bytes(header[5:], "big"))
                is_void = body == b"\0\0\0\1" or (header[1] & 8 and body.endswith(b"\0\0\0\1"))
                is_conditional = body.startswith(b"\0\0\0\2") and b"[applied]" in body
                ends_write = header[4] == 8 and (is_void or is_conditional)
                if ends_write and self.delays:
                    self.delays.pop()()
                if ends_write and self.losses:
                    self.losses.pop()()
                    break
                target.sendall(header + body)
            target.shutdown(socket.SHUT_RDWR)


class Retries(unittest.TestCase):
    def setUp(self):
        self.proxy = LossyProxy()
        self.lossy = connect(port=self.proxy.listener.getsockname()[1], compression=False)

    def tearDown(self):
        self.lossy.close()
        self.assertEqual(self.proxy.losses, [])

    def lose(self, meanwhile=lambda: None, times=1):
        self.proxy.losses += [meanwhile] * times

    def test_an_increment_counts_once(self):
        name = create("k int PRIMARY KEY, n counter, m counter", "merge")
        hits = self.lossy.table(name)
        self.lose(times=2)
        hits.increment(1, n=1, m=5)
        self.lose()
        with self.assertRaises(starling.OutcomeUnknown):
            self.lossy.execute(f"UPDATE {name} SET n += 10 WHERE k = 1")
        self.assertEqual(hits.get(1), Row(k=1, n=11, m=5))
        # The last attempt is refused, but the first one was applied.
        self.lose(lambda: db.execute(f"DROP TABLE {name}"))
        self.assertRaises(starling.OutcomeUnknown, hits.increment, 1, n=1)

    def test_a_refusal_is_final_and_does_not_hide_an_unknown_outcome(self):
        name = create("k int PRIMARY KEY, tags list<int>")
        append = f"UPDATE {name} SET tags += [1] WHERE k IN ?"
        # A repetition would be refused, because of the row that the first attempt has written.
        self.lose()
        self.assertRaises(starling.OutcomeUnknown, self.lossy.execute, append, [[1]])
        patient = starling.wrap(db.session, timeout=30, retry_for=math.inf)
        with self.assertRaisesRegex(starling.InvalidStatement, "the row exists"):
            patient.execute(append, [[1]])
        with self.assertRaisesRegex(starling.OutcomeUnknown, "the row exists"):
            patient.execute(append, [[1, 2]])
        self.assertEqual(db.execute(f"SELECT tags FROM {name} WHERE k = 1"), [Row(tags=[1])])

    def test_a_repeated_write_keeps_the_writes_in_between(self):
        for mode in MODES:
            name = create(mode=mode)
            mine, theirs = (it.table(name, items=CausalSet) for it in (self.lossy, db))
            outcome = contextlib.nullcontext()
            if mode == "merge":
                outcome = self.assertRaises(starling.OutcomeUnknown)
            self.lose(lambda theirs=theirs: theirs.change("a", assign(items={"jam"})))
            with outcome:
                mine.change("a", lambda c: c.items.add("tea"))
            self.assertEqual(mine.get("a").items, {"jam"})
            self.lose(lambda theirs=theirs: theirs.change("a", assign(items={"egg"})))
            with outcome:
                mine.delete("a")
            self.assertEqual(mine.get("a").items, {"egg"})

    def test_a_lock_is_acquired_and_released(self):
        self.lose()
        with self.lossy.lock("lossy", ttl=3600, wait=0) as lease:
            locks = db.table("starling_locks.locks")
            self.assertEqual(locks.get("lossy").fencing_token, lease.token)
            self.lose()
        self.assertIsNone(locks.get("lossy").owner)


def main():
    assert "site-packages" in starling.__file__
    with db:
        result = unittest.main(argv=["package", *sys.argv[3:]], exit=False).result
    print(result.testsRun)
    sys.exit(not result.wasSuccessful())


db = connect()

if __name__ == "__main__":
    main()
