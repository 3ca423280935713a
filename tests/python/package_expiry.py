"""When edits expire, and how `ttl` renews a row. Usage as in `package.py`."""

import itertools
import random
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from uuid import UUID

import starling
from package import MODES, LossyProxy, assign, connect, create, db, main, race, wait_until
from starling import union

SESSION = "k int PRIMARY KEY, user text, hits int, tags set<int>, seen map<int, int>, home spot"
COLUMNS = "user", "hits", "tags", "seen", "home"


@dataclass
class Visits:
    """Omits most columns, which a renewal must cover too."""

    k: int
    hits: int | None = None


def expiries(name, key=1):
    """Returns the expiries of a row's versions and of all of their values."""
    selectors = ", ".join(f"{c}, to_unix_timestamp(expiry({c})) AS {c}_ms" for c in COLUMNS)
    cql = f"SELECT to_unix_timestamp(expiry()) AS ms, {selectors} FROM {name} WHERE k = ?"
    found = set()
    for row in db.execute(cql, [key]):
        found |= {row.ms, *(row[f"{c}_ms"] for c in COLUMNS if row[c] is not None)}
    return found


def seconds_left(name, key=1):
    [expiry_ms] = expiries(name, key)
    return expiry_ms and round(expiry_ms / 1000 - time.time(), -2)


def open_sessions(mode, ttl=1000, **rules):
    name = create(SESSION, mode)
    sessions = db.table(name, **rules)
    sessions.using(ttl=ttl).put(1, user="ann", hits=0, tags={1, 2}, seen={1: 1}, home=(1, 2))
    return name, sessions


def random_edit(chance):
    number = chance.randrange(6)
    edits = [
        assign(),
        assign(hits=number),
        assign(user=chance.choice(["bob", None])),
        assign(tags={number, 7}),
        assign(home=(number, None)),
        lambda row: row.tags.add(number),
        lambda row: row.tags.discard(number),
        lambda row: row.seen.update({number: 1}),
        lambda row: row.seen.pop(number, None),
    ]
    return chance.choice(edits)


class Expiry(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        db.execute("CREATE TYPE IF NOT EXISTS spot (x int, y int)")

    def test_random_edits_give_a_row_one_expiry_that_never_falls(self):
        for mode, causal in [*((mode, False) for mode in MODES), ("merge", True)]:
            chance = random.Random(mode)
            name, sessions = open_sessions(mode)
            sessions = sessions.using(causal=causal)
            typed = db.table(name, Visits)
            longest = 1000
            for step in range(60):
                ttl = chance.choice([None, None, longest - 500, longest + 500])
                longest = max(longest, ttl or 0)
                wanted = sessions.change(1, random_edit(chance), ttl=ttl)
                if step % 5 == 0:
                    longest += 500
                    wanted.hits = typed.using(ttl=longest).update(1, hits=step).hits
                self.assertEqual(sessions.get(1), wanted, (mode, step))
                self.assertAlmostEqual(seconds_left(name), longest, delta=200, msg=(mode, step))

    def test_a_renewed_row_outlives_its_first_expiry_with_all_parts(self):
        chance = random.Random(1)
        rows = []
        for mode in MODES:
            _, sessions = open_sessions(mode, ttl=8)
            for _ in range(5):
                sessions.change(1, random_edit(chance))
            for key, user in (2, "bob"), (3, None), (4, "eve"):
                sessions.using(ttl=8).put(key, user=user)
            sessions.change(4, lambda row: row.tags.add(1))
            renewed = [sessions.change(key, assign(), ttl=1000) for key in (1, 2, 3)]
            # Only its marker keeps this row.
            renewed[1] = sessions.update(2, user=None)
            rows.append((sessions, renewed))
        for sessions, renewed in rows:
            wait_until(lambda sessions=sessions: sessions.get(4) is None)
            self.assertEqual([sessions.get(key) for key in (1, 2, 3)], renewed)

    def test_only_a_new_row_takes_the_default_of_its_table(self):
        for mode in MODES:
            name, sessions = open_sessions(mode, ttl=0)
            sessions.using(ttl=1000).put(2, user="bob")
            db.execute(f"ALTER TABLE {name} WITH default_time_to_live = 5000")
            for key in 1, 2, 3:
                sessions.change(key, assign(hits=1))
            self.assertEqual([seconds_left(name, key) for key in (1, 2, 3)], [None, 1000, 5000])
            sessions.change(2, assign(), ttl=0)
            self.assertEqual(expiries(name, 2), {None})

    def test_siblings_get_their_latest_expiry(self):
        for ttl, wanted in (None, 3000), (2000, 3000), (4000, 4000):
            name = create(SESSION)
            insert = f"INSERT INTO {name} (k, user, hits, tags) VALUES (1, 'ann', ?, ?) USING TTL ?"
            for values in [1, {1}, 3000], [2, {2}, 1000]:
                db.execute(insert, values)
            sessions = db.table(name, hits=max, tags=union).using(ttl=ttl)
            sessions.update(1, hits=3)
            self.assertEqual((sessions.get(1).tags, seconds_left(name)), ({1, 2}, wanted))

    def test_merging_siblings_keeps_the_expiry_of_a_value_on_which_they_agree(self):
        name = create(SESSION)
        tables = db.table(name, hits=max), db.table(name, Visits, hits=max)
        cases = itertools.product(tables, [0, 5000], [None, 0, 2000], [assign(), assign(hits=3)])
        for key, (table, longest, ttl, edit) in enumerate(cases):
            if ttl == 0 and longest:  # That is a renewal.
                continue
            db.execute(f"INSERT INTO {name} (k, user) VALUES (?, 'ann') USING TTL 1000", [key])
            context = bytes.fromhex(table.read(key)[1])
            for values in [1000, 1], [longest, 2]:
                cql = f"UPDATE {name} USING CONTEXT ? AND TTL ? SET hits = ? WHERE k = ?"
                db.execute(cql, [context, *values, key])
            hits = table.change(key, edit, ttl=ttl).hits
            rows = db.execute(f"SELECT user, ttl(user) AS left FROM {name} WHERE k = ?", [key])
            found = {(row.user, row.left and round(row.left, -3)) for row in rows}
            self.assertEqual((found, table.get(key).hits), ({("ann", 1000)}, hits), (longest, ttl))

    def test_merged_siblings_expire_as_a_whole_with_the_last_of_them(self):
        for ttls in [3000, 1000], [1000, 3000]:
            name = create(SESSION)
            insert = f"INSERT INTO {name} (k, user, hits) VALUES (1, 'ann', ?) USING TTL ?"
            for values in enumerate(ttls):
                db.execute(insert, values)
            db.table(name, hits=max).update(1, tags={1})
            self.assertEqual(seconds_left(name), 3000)

    def test_an_update_with_ttl_merges_permanent_siblings(self):
        for causal in False, True:
            name = create(SESSION)
            for number in 1, 2:
                insert = f"INSERT INTO {name} (k, hits, tags) VALUES (1, ?, ?)"
                db.execute(insert, [number, {number}])
            db.table(name, tags=union).using(ttl=1000, causal=causal).update(1, hits=3)
            cql = f"SELECT hits, tags, ttl(hits) AS own, ttl(tags) AS other FROM {name}"
            [row] = db.execute(cql)
            self.assertEqual((row.hits, row.tags, row.other), (3, {1, 2}, None))
            self.assertLessEqual(row.own, 1000)

    def test_a_part_that_would_outlive_ttl_in_a_siblings_table_is_refused(self):
        name, sessions = open_sessions("siblings", ttl=0)
        before = sessions.get(1)
        for edit in [
            lambda row: row.tags.add(3),
            lambda row: row.seen.update({1: 2}),
            assign(tags={1, 3}, hits=1),
            assign(home=(1, 3)),
        ]:
            self.assertRaisesRegex(ValueError, "outlive ttl", sessions.change, 1, edit, ttl=1000)
        self.assertEqual(sessions.get(1), before)
        left = sessions.change(1, assign(tags={1}, seen={}, home=(1, None)), ttl=1000)
        self.assertEqual((sessions.get(1), expiries(name)), (left, {None}))
        for number in 1, 2:
            sessions.change(1, lambda row, number=number: row.seen.update({number: 1}), ttl=1000)
        [row] = db.execute(f"SELECT seen, ttl(seen) AS left FROM {name}")
        self.assertEqual(row.seen, {1: 1, 2: 1})
        self.assertLessEqual(row.left, 1000)

    def test_a_renewal_undoes_no_write_between_its_read_and_its_write(self):
        def remove(row):
            row.user = None
            row.tags.remove(1)
            row.seen[1] = 2

        for mode, edit in itertools.product(MODES, [assign(), assign(hits=5)]):
            _, sessions = open_sessions(mode)

            def beside(row, sessions=sessions, edit=edit):
                sessions.change(1, remove)
                edit(row)

            hits = sessions.change(1, beside, ttl=2000).hits
            versions = [(it.user, it.tags, it.seen) for it in sessions.versions(1)]
            if mode == "siblings":
                self.assertIn((None, {2}, {1: 2}), versions)
                continue
            self.assertEqual((versions, sessions.get(1).hits), ([(None, {2}, {1: 2})], hits))
            sessions.change(1, lambda _, sessions=sessions: sessions.delete(1), ttl=3000)
            self.assertIsNone(sessions.get(1))

    def test_a_renewal_brings_back_nothing_that_a_running_deleter_has_removed(self):
        name, sessions = open_sessions("lww")
        stop = threading.Event()

        def renew():
            for ttl in itertools.count(2000):
                if stop.is_set():
                    return
                sessions.change(1, assign(), ttl=ttl)

        renewer = threading.Thread(target=renew)
        renewer.start()
        try:
            for number in range(10, 110):
                for sign in "+-":
                    cql = f"UPDATE {name} USING TTL 900 SET tags {sign}= ? WHERE k = 1"
                    db.execute(cql, [{number}])
        finally:
            stop.set()
            renewer.join()
        self.assertEqual(sessions.get(1).tags, {1, 2})
        self.assertGreater(seconds_left(name), 1000)

    def test_a_renewal_in_a_merge_table_keeps_the_edit_of_another(self):
        def edit(row):
            row.tags.remove(1)
            row.seen[2] = 2
            row.user = None
            row.hits = 5

        def edit_beside(row, sessions):
            sessions.change(1, assign(hits=9), ttl=2000)
            edit(row)

        for causal in False, True:
            name, sessions = open_sessions("merge", hits=max)
            beside = partial(edit_beside, sessions=sessions)
            sessions.using(causal=causal).change(1, beside, ttl=3000)
            row = sessions.get(1)
            self.assertEqual((row.tags, row.seen, row.user, row.hits), ({2}, {1: 1, 2: 2}, None, 9))
            self.assertEqual(seconds_left(name), 3000)
        race(sessions, 1, assign(hits=8), assign(hits=7))
        sessions.using(ttl=4000).update(1, hits=3)
        self.assertEqual(sessions.get(1).hits, 3)

    def test_threads_that_renew_a_merge_row_lose_no_edit(self):
        _, sessions = open_sessions("merge")
        sessions.update(1, tags=set(range(4)), seen={})

        def count(first):
            for number in range(first, 40, 4):

                def step(row, number=number):
                    row.seen[first] = row.seen.get(first, 0) + 1
                    row.tags ^= {number, number + 4}

                # As if the nodes' clocks differed.
                sessions.change(1, step, ttl=2000 + first)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(count, range(4)))
        row = sessions.get(1)
        self.assertEqual((row.tags, row.seen), ({40, 41, 42, 43}, dict.fromkeys(range(4), 10)))

    def test_a_renewing_edit_in_a_merge_table_replaces_only_what_it_has_read(self):
        name, sessions = open_sessions("merge")
        _, context = sessions.read(1)
        sessions.change(1, lambda row: row.tags.add(1))
        sessions.change(1, assign(tags=set()), context=context, ttl=2000)
        self.assertEqual((sessions.get(1).tags, seconds_left(name)), ({1}, 2000))
        sessions.change(1, lambda row: (sessions.delete(1), row.tags.add(3)), ttl=3000)
        row = sessions.get(1)
        self.assertEqual((row.tags, row.user, seconds_left(name)), ({3}, None, 3000))

    def test_an_impossible_renewal_in_a_merge_table_writes_nothing(self):
        cases = ("counter", 2000, ValueError), ("int", 10**9, starling.InvalidStatement)
        for kind, ttl, error in cases:
            table = db.table(create(f"k int PRIMARY KEY, n int, other {kind}", "merge"))
            table.using(ttl=1000).put(1, n=1)
            self.assertRaises(error, table.change, 1, assign(n=2), ttl=ttl)
            self.assertEqual(table.get(1).n, 1)

    def test_each_element_keeps_its_own_write_time(self):
        elements = {
            "uuid": [UUID(int=2**127 + 1, version=1), UUID(int=2**70, version=1), UUID(int=5)],
            "text": ["é", "b", "B"],
            "decimal": [Decimal(10), Decimal("-1.5"), Decimal(2)],
            "inet": ["10.0.0.9", "10.0.0.10", "::1"],
        }
        for kind, values in elements.items():
            name = create(f"k int PRIMARY KEY, s set<{kind}>, m map<{kind}, int>", "lww")
            for at, value in enumerate(values):
                cql = f"UPDATE {name} USING TIMESTAMP ? AND TTL 500 SET s += ?, m += ? WHERE k = 1"
                db.execute(cql, [10 * at + 10, {value}, {value: 1}])
            select = f"SELECT writetime(s) AS s, writetime(m) AS m FROM {name}"
            [before] = db.execute(select)
            db.table(name).change(1, assign(), ttl=1000)
            [after] = db.execute(select)
            self.assertEqual([after.s, after.m], [[it + 1 for it in before.s]] * 2, kind)

    def test_a_renewal_merges_hidden_values_and_survives_a_lost_response(self):
        name, sessions = open_sessions("merge", hits=max)
        race(sessions, 1, assign(hits=9), assign(hits=5))
        proxy = LossyProxy()
        with connect(port=proxy.listener.getsockname()[1], compression=False) as lossy:
            proxy.losses.append(partial(sessions.update, 1, user="bob"))
            lossy.table(name, hits=max).change(1, assign(), ttl=2000)
        row = db.table(name).get(1)
        self.assertEqual((proxy.losses, row.hits, row.user), ([], 9, "bob"))
        self.assertEqual(seconds_left(name), 2000)

    def test_static_columns_are_renewed_apart_from_rows(self):
        for mode in MODES:
            name = create("p int, c int, a int STATIC, b int STATIC, PRIMARY KEY (p, c)", mode)
            rows = db.table(name)
            rows.using(ttl=500).put((1, 1))
            rows.static().using(ttl=1000).put(1, a=1, b=1)
            rows.static().using(ttl=2000).update(1, a=2)
            rows.static().using(ttl=2100).update(1, a=2, b=2)
            rows.static().update(1, a=3)
            selectors = "expiry(a) AS a, expiry(b) AS b, ttl(b) AS left, expiry() AS c"
            [row] = db.execute(f"SELECT {selectors} FROM {name}")
            self.assertEqual((row.a, row.left > 1500, row.c < row.a), (row.b, True, True))

    def test_a_list_is_renewed_or_refused_before_any_write(self):
        for mode in MODES:
            name = create("k int PRIMARY KEY, n int, l list<int>", mode)
            table = db.table(name)
            table.using(ttl=1000).put(1, n=1, l=[2, 1])
            if mode == "lww":
                with self.assertRaisesRegex(ValueError, "cannot renew the list"):
                    table.change(1, assign(n=2), ttl=2000)
                self.assertEqual(table.get(1).n, 1)
                table.using(ttl=2000).update(1, l=[2, 1, 3])
            else:
                table.change(1, lambda row: row.l.append(3), ttl=2000)
            [row] = db.execute(f"SELECT l, expiry(l) AS a, expiry(n) AS b, ttl(n) AS s FROM {name}")
            self.assertEqual((row.l, row.a, row.s > 1500), ([2, 1, 3], row.b, True))

    def test_a_row_that_expires_during_its_renewal_is_not_reported_as_renewed(self):
        _, sessions = open_sessions("merge", ttl=5)

        def edit_late(row):
            wait_until(lambda: sessions.get(1) is None)
            row.hits = 1

        with self.assertRaisesRegex(starling.NotApplied, "expired"):
            sessions.change(1, edit_late, ttl=99)
        self.assertIsNone(sessions.get(1))


main()
