"""What `change`, `update`, `put` and `delete` write. Usage as in `package.py`."""

import itertools
import pickle
import time
import unittest
from datetime import date
from decimal import Decimal
from functools import partial

import starling
from package import MODES, LossyProxy, assign, connect, create, db, main, race, wait_until
from starling import CausalSet, Row, newest, union

PROFILE = "k int PRIMARY KEY, notes list<text>, home home, seen map<date, int>, n int"
CAUSAL_MODES = ["siblings", "merge"]
DAY = date(2026, 5, 1)


def joined(values):
    return "+".join(sorted(values))


def refuse(_):
    raise starling.Conflict("choose one")


class Edits(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        db.execute("CREATE TYPE IF NOT EXISTS home (street text, zip int)")

    def test_other_columns_keep_their_values_and_expiry(self):
        for mode in MODES:
            name = create(mode=mode)
            carts = db.table(name, tags=union, **({} if mode == "lww" else {"note": newest}))
            carts.using(ttl=1000).put("old", note="old", n=1)
            for key in "missing", "old":
                race(carts, key, assign(note="new"), lambda cart: cart.tags.add("tea"))
                self.assertEqual((carts.get(key).note, carts.get(key).tags), ("new", {"tea"}))
            carts.change("old", lambda cart: cart.tags.add("jam"))
            carts.update("old", note="newer")
            [row] = db.execute(f"SELECT ttl(n) AS left FROM {name} WHERE who = 'old'")
            self.assertTrue(row.left)

    def test_concurrent_edits_of_two_columns_survive_without_options(self):
        for mode, exists in itertools.product(MODES, [False, True]):
            carts = db.table(create(mode=mode))
            if exists:
                carts.put("a", note="old", n=1)
            race(carts, "a", assign(note="new"), assign(n=2))
            versions = carts.versions("a")
            self.assertIn("new", [cart.note for cart in versions])
            self.assertIn(2, [cart.n for cart in versions])
            self.assertTrue(mode == "siblings" or len(versions) == 1)

    def test_put_replaces_a_row_of_a_siblings_table_only_with_a_context(self):
        carts = db.table(create(), tags=union)
        for _ in range(2):
            carts.put("a", tags={"bread"})
        _, context = carts.read("a")
        with self.assertRaisesRegex(starling.Conflict, r'"tags".*change\(\)') as caught:
            carts.put("a", tags={"bread", "tea"})
        self.assertEqual([cart.tags for cart in caught.exception.versions], [{"bread"}])
        for item in "tea", "milk":
            carts.put("a", tags={item}, context=context)
        self.assertEqual(carts.get("a").tags, {"tea", "milk"})
        self.assertRaises(starling.Conflict, carts.put, "a", tags={"milk"})

    def test_the_advice_of_a_refused_put_works_where_a_context_does_not(self):
        name = create("k int PRIMARY KEY, context text, n int")
        for key, causal in enumerate([False, True]):
            for number in 1, 2:
                db.execute(f"INSERT INTO {name} (k, context, n) VALUES (?, 'a', ?)", [key, number])
            table = db.table(name).using(causal=causal)
            with self.assertRaisesRegex(starling.Conflict, r"lose: overwrite them with update\(\)"):
                table.put(key, n=3)
            table.update(key, context=None, n=3)
            self.assertEqual([(row.context, row.n) for row in table.versions(key)], [(None, 3)])

    def test_update_takes_a_context_unless_a_column_has_that_name(self):
        for mode in CAUSAL_MODES:
            carts = db.table(create(mode=mode), note=joined)
            carts.put("a", note="old")
            _, context = carts.read("a")
            for note in "xy":
                carts.update("a", note=note, context=context)
            self.assertEqual(carts.get("a").note, "x+y")
            table = db.table(create("k int PRIMARY KEY, context text", mode))
            table.put(1, context="cafe")
            table.update(1, context="bar")
            self.assertEqual(table.get(1).context, "bar")

    def test_adding_a_present_item_outlives_a_removal(self):
        for mode, column in itertools.product(MODES, ["items", "tags"]):
            carts = db.table(create(mode=mode), items=CausalSet, tags=union)
            for method, value in ("add", "x"), ("update", ["x"]), ("__ior__", {"x"}):
                carts.delete("a")
                carts.put("a", **{column: {"x"}})

                def add(cart, column=column, method=method, value=value):
                    getattr(cart[column], method)(value)

                race(carts, "a", assign(**{column: None}), add)
                self.assertEqual(carts.get("a")[column], {"x"})
            if mode != "siblings":
                race(carts, "a", assign(**{column: None}), assign(**{column: {"x"}}))
                self.assertFalse(carts.get("a")[column])

    def test_a_change_beside_a_delete_leaves_only_its_edit(self):
        for mode in MODES:
            carts = db.table(create(mode=mode), items=CausalSet)
            carts.put("a", items={"tea"}, note="gift")
            carts.change("a", lambda c, carts=carts: (carts.delete("a"), c.items.add("jam")))
            self.assertEqual((carts.get("a").items, carts.get("a").note), ({"jam"}, None))
            maps = db.table(create(mode=mode))
            maps.put("a", items={"kept": 1, "removed": 1})
            edit = assign(items={"kept": 1, "added": 1})
            maps.change("a", lambda c, maps=maps, edit=edit: (maps.delete("a"), edit(c)))
            self.assertEqual(maps.get("a").items, {"added": 1})

    def test_appends_and_fields_of_concurrent_edits_stay(self):
        def edit(note, **field):
            return lambda r: (r.notes.append(note), setattr(r, "home", r.home._replace(**field)))

        for mode in "merge", "lww":
            table = db.table(create(PROFILE, mode))
            table.put(1, notes=["a"], home=("old", 1))
            race(table, 1, edit("x", zip=2), edit("y", street="new"))
            self.assertEqual((table.get(1).notes, table.get(1).home), (list("axy"), ("new", 2)))

    def test_a_key_is_found_in_any_of_its_forms(self):
        columns = "days map<date, int>, deep map<int, frozen<set<date>>>, prices set<decimal>"
        for mode in MODES:
            table = db.table(create(f"k int PRIMARY KEY, {columns}", mode), days=CausalSet)
            table.put(1, days={DAY, date.max}, deep={1: {DAY}}, prices={Decimal("1.0")})
            table.change(1, assign(days={DAY}, prices={Decimal("1.00")}))
            table.change(1, lambda row: (row.days.remove(DAY), row.deep[1].remove(DAY)))
            self.assertEqual(table.get(1), Row(k=1, days=set(), deep={1: set()}, prices={1}))

    def test_rules_get_hidden_values_until_their_column_is_edited(self):
        name = create(mode="merge")
        carts = db.table(name, note=joined)
        race(carts, "a", assign(note="x"), assign(note="y"))
        carts.change("a", assign(n=1))
        self.assertEqual([cart.note for cart in (carts.get("a"), *carts.find())], ["x+y"] * 2)
        self.assertEqual(db.table(name).get("a").note, "y")
        strict = db.table(name, note=refuse)
        self.assertRaises(starling.Conflict, strict.get, "a")
        strict.update("a", note="y", n=None)
        self.assertEqual(strict.get("a").note, "y")
        race(carts, "a", assign(note="z"), assign(note=None))
        self.assertEqual(carts.get("a").note, "z")

    def test_rules_get_whole_maps_lists_and_user_defined_values(self):
        rules = {"notes": min, "home": min, "seen": lambda maps: min(maps, key=str)}
        table = db.table(create(PROFILE, "merge"), **rules)
        old, first, second = (
            {"notes": [str(n)], "home": ("s", n), "seen": {DAY: n, date.max: 9}} for n in range(3)
        )
        table.put(1, **old)
        race(table, 1, assign(**first), assign(**second))
        row = table.get(1)
        self.assertEqual((row.notes, row.home, [*row.seen.values()]), (["1"], ("s", 1), [1, 9]))
        self.assertEqual(table.change(1, lambda row: row.notes.append("x")), table.get(1))

    def test_a_context_covers_only_what_it_has_read(self):
        for mode in CAUSAL_MODES:
            carts = db.table(create(mode=mode), note=joined)
            carts.put("a", note="old")
            _, context = carts.read("a")
            for note in "xy":
                carts.change("a", assign(note=note), context=context)
            carts.delete("a", context=context)
            self.assertRaises(starling.InvalidContext, carts.delete, "a", context="")
            self.assertEqual(carts.get("a").note, "x+y")
            for wrong in context, "cafe", "é":
                self.assertRaises(starling.InvalidContext, carts.delete, "b", context=wrong)
            carts.delete("a", context=carts.read("a")[1])
            self.assertIsNone(carts.get("a"))

    def test_a_sloppy_merge_table_repeats_all_but_appends(self):
        name = create(PROFILE, "merge")
        db.execute(f"ALTER TABLE {name} WITH sloppy_quorum = true")
        proxy = LossyProxy()
        with connect(port=proxy.listener.getsockname()[1], compression=False) as lossy:
            table = lossy.table(name)
            sent = []
            lossy.session.add_request_init_listener(lambda future: sent.append(future.query))
            for n in 1, None:
                proxy.losses += [lambda: None] * 2
                table.update(1, n=n)
                self.assertEqual(sent[-1].values[0] is None, n is not None, "a null context")
            proxy.losses.append(lambda: None)
            with self.assertRaises(starling.OutcomeUnknown):
                table.change(1, lambda row: row.notes.append("x"))
            self.assertEqual((table.get(1).notes, table.get(1).n), (["x"], None))

    def test_a_write_replaces_one_from_a_clock_that_is_ahead(self):
        name = create(mode="lww")
        carts = db.table(name)
        ahead = f"USING TIMESTAMP {int((time.time() + 120) * 1e6)}"
        insert = f"INSERT INTO {name} (who, n, tags) VALUES (?, 1, {{'z'}}) {ahead}"
        edits = [assign(n=2, tags={"x", "y"}), assign()]
        for key, (edit, ttl) in zip("abcd", itertools.product(edits, [None, 999]), strict=True):
            db.execute(insert, [key])
            for _ in range(2):
                self.assertEqual(carts.change(key, edit, ttl=ttl), carts.get(key))
                carts.delete(key)
                self.assertIsNone(carts.get(key))

    def test_a_queue_neither_revives_nor_erases_jobs(self):
        proxy = LossyProxy()
        with connect(port=proxy.listener.getsockname()[1], compression=False) as slow:
            for mode, columns in itertools.product(MODES, ["", ", task text"]):
                name = create(f"job int PRIMARY KEY{columns}", mode)
                mine, theirs = slow.table(name), db.table(name)
                # The other client acts on each write before its response arrives.
                proxy.delays.append(partial(theirs.delete, 1))
                mine.change(1, assign(task="print") if columns else assign())
                self.assertEqual((proxy.delays, theirs.get(1)), ([], None), mode)
                job = theirs.put(2)
                proxy.delays.append(partial(theirs.put, 2))
                mine.delete(2)
                self.assertEqual((proxy.delays, theirs.get(2)), ([], job), mode)

    def test_a_renewal_keeps_concurrent_additions_and_put_shortens_a_row(self):
        tables = [db.table(create(mode=mode), tags=union) for mode in MODES]
        for carts in tables:
            carts.using(ttl=500).put("a", n=1)
            race(carts.using(ttl=999), "a", assign(tags={"x"}), assign(tags={"y"}))
            self.assertEqual(carts.get("a").tags, {"x", "y"})
            context = {"context": carts.read("a")[1]} if carts is tables[0] else {}
            carts.using(ttl=1).put("a", n=1, **context)
        wait_until(lambda: not any(carts.get("a") for carts in tables))

    def test_put_and_update_take_any_column_name(self):
        for mode in MODES:
            name = create("k int PRIMARY KEY, key int, ttl int, sloppy int", mode)
            table = db.table(name, **({"key": max} if mode == "siblings" else {}))
            race(table, 1, assign(key=1), assign(key=2))
            table.put(1, ttl=3, context=table.read(1)[1] if mode == "siblings" else None)
            table.update(1, sloppy=4)
            self.assertEqual(table.versions(1), [Row(k=1, key=None, ttl=3, sloppy=4)])

    def test_static_columns_are_separate(self):
        for mode in MODES:
            columns = "p int, c int, n int, s int STATIC, t set<int> STATIC, PRIMARY KEY (p, c)"
            rows = db.table(create(columns, mode))
            statics = rows.static(t=union, **({} if mode == "lww" else {"s": max}))
            rows.put((1, 1), n=1)
            self.assertIsNone(statics.get(1))
            race(statics, 1, assign(s=1, t={1}), assign(s=2))
            statics.change(1, lambda row: row.t.add(2))
            rows.update((1, 1), n=2)
            self.assertEqual([statics.get(1), *statics.find()], [Row(p=1, s=2, t={1, 2})] * 2)
            statics.update(1, s=None, t=None)
            self.assertEqual((statics.get(1), rows.get((1, 1))), (None, Row(p=1, c=1, n=2)))

    def test_a_view_is_read_only(self):
        name = create("k int PRIMARY KEY, n int")
        db.execute(
            f"CREATE MATERIALIZED VIEW {name}_v AS SELECT * FROM {name} "
            "WHERE n IS NOT NULL AND k IS NOT NULL PRIMARY KEY (n, k)"
        )
        row = db.table(name).put(1, n=2)
        view = db.table(f"{name}_v")
        wait_until(lambda: list(view.find(n=2)) == [row])
        self.assertEqual(view.get((2, 1)), row)
        for write in view.put, view.delete:
            self.assertRaisesRegex(ValueError, "is a view", write, (2, 1))

    def test_the_columns_of_a_row_hide_its_methods(self):
        row = db.table(create()).change("a", lambda cart: cart.tags.add("x"))
        self.assertEqual((dict(row), row.items, type(row.tags)), (vars(row), {}, set))
        self.assertEqual(pickle.loads(pickle.dumps(row)), row)
        self.assertNotEqual(row, dict(row))
        self.assertEqual((Row(keys=1).keys, [*Row(keys=1).items()]), (1, [("keys", 1)]))

    def test_an_edit_gets_a_plain_dict_if_python_compares_its_keys_rightly(self):
        columns = "a map<text, frozen<map<bigint, int>>>, b map<timestamp, int>"
        table = db.table(create(f"k int PRIMARY KEY, {columns}"))
        table.put(1, a={"x": {1: 1}}, b={-43_283_143_399_089: 1})
        seen = []
        table.change(1, lambda row: seen.extend([type(row.a), type(row.a["x"]), row.b.pop(0, 2)]))
        self.assertEqual(seen, [dict, dict, 2])

    def test_unsafe_uses_are_refused_or_logged(self):
        columns = "k int PRIMARY KEY, m map<int, int>"
        name = create(columns)
        lww = db.table(create(columns, "lww"))
        for table in lww, db.table(name), db.table(name, m=newest), db.table(name, m=CausalSet):
            self.assertRaisesRegex(ValueError, "sloppy", table.change, 1, self.fail, sloppy=True)
        self.assertRaisesRegex(ValueError, "invalid ttl", lww.using, ttl=0.5)
        self.assertRaisesRegex(ValueError, "no contexts", lww.delete, 1, context="")
        self.assertRaisesRegex(ValueError, "no contexts", lww.using, causal=True)
        self.assertRaisesRegex(ValueError, "consistency level", lww.using, consistency="X")
        with self.assertNoLogs("starling"):
            db.table(name, m=newest).change(1, assign())
        with self.assertRaisesRegex(TypeError, "returned a dict"):
            db.table(name).change(2, lambda _: {"m": {1: 1}})
        self.assertIsNone(db.table(name).get(2))
        with self.assertLogs("starling") as logs:
            db.table(name, m=newest).change(1, lambda _: {1: 1})
        [returned] = logs.output
        self.assertIn("returned a dict", returned)


main()
