"""Takes each kind of class through a typed table. Usage as in `package.py`.

`Classes` also runs with the oldest supported pydantic. `Libraries` needs SQLModel and pandas.
"""

import itertools
import unittest
from dataclasses import dataclass, field, make_dataclass, replace
from typing import Annotated

import pydantic
from pydantic import AliasChoices, AliasPath, BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

import starling
from package import MODES, assign, create, db, main, race
from starling import CausalSet, Column, Row

ACCOUNT = "id int PRIMARY KEY, full_name text, bonus_points int"
CAMEL = ConfigDict(alias_generator=to_camel)
Name = str | None


def dataclasses():
    members = [("id", int), ("full_name", Name, None), ("bonus_points", int, 0)]
    for option in "eq", "frozen", "slots", "kw_only":
        yield make_dataclass("Account", members, **{option: True})
    yield make_dataclass("Late", [*members[:2], ("bonus_points", int, field(init=False))])

    @pydantic.dataclasses.dataclass
    class Aliased:
        id: int
        full_name: Name = None
        bonus_points: int = Field(0, alias="points")

    @pydantic.dataclasses.dataclass(config=CAMEL)
    class Generated:
        id: int
        full_name: Name = None
        bonus_points: int = 0

    yield Aliased
    if tuple(map(int, pydantic.VERSION.split(".")[:2])) >= (2, 12):
        yield Generated
    else:
        with unittest.TestCase().assertRaisesRegex(TypeError, "needs pydantic 2.12"):
            db.table(create(ACCOUNT), Generated)


def models():
    class Plain(BaseModel):
        id: int
        full_name: Name = None
        bonus_points: int = 0

    class Aliased(Plain):
        full_name: Name = Field(None, alias="bonus_points")
        bonus_points: int = Field(0, validation_alias="points")

    class Paths(Plain):
        full_name: Name = Field(None, validation_alias=AliasPath("user", "names", 0))
        bonus_points: int = Field(0, validation_alias=AliasChoices(AliasPath("user", "n"), "n"))

    class Generated(Plain):
        model_config = CAMEL

    class Deferred(Plain):
        model_config = CAMEL | ConfigDict(defer_build=True, extra="forbid")

    class ByName(Generated):
        def __init__(self, id, full_name=None, bonus_points=0):
            super().__init__(id=id, fullName=full_name, bonusPoints=bonus_points)

    yield from (Plain, Aliased, Paths, Generated, Deferred, ByName)
    for base in Aliased, Paths, Generated:

        class OwnInit(base):
            def __init__(self, **data):
                super().__init__(**data)

        yield OwnInit


class RoundTrip(unittest.TestCase):
    def check(self, classes):
        name = create(ACCOUNT, "merge")
        untyped = db.table(name)

        def reward(account):
            object.__setattr__(account, "bonus_points", account.bonus_points + 1)

        for key, cls in enumerate(classes):
            with self.subTest(key=key, cls=cls):
                table = db.table(name, cls)
                wanted = untyped.put(key, full_name="Ada", bonus_points=41)
                account = table.get(key)
                self.assertEqual((account.full_name, account.bonus_points), ("Ada", 41))
                table.delete(key)
                table.put(account)
                self.assertEqual(untyped.get(key), wanted)
                table.change(key, reward)
                table.update(key, full_name="Eve")
                self.assertEqual(untyped.get(key), Row(id=key, full_name="Eve", bonus_points=42))


@dataclass(frozen=True)
class Address:
    street: str


class Classes(RoundTrip):
    def test_each_kind_of_class_has_the_stored_values(self):
        self.check([*dataclasses(), *models()])

    def test_a_class_that_would_read_defaults_is_refused(self):
        class Forgetful(BaseModel):
            id: int
            bonus_points: int = 0

            def __init__(self, id, **_):
                super().__init__(id=id)

        class Shared(BaseModel):
            id: int
            bonus_points: int = Field(0, alias="id")

        from pydantic import v1

        name = create(ACCOUNT)
        db.table(name).put(1, bonus_points=41)
        forgetful = db.table(name, Forgetful)
        self.assertRaisesRegex(starling.InvalidRow, "drops.*bonus_points", forgetful.get, 1)
        self.assertRaisesRegex(TypeError, "shares its alias", db.table, name, Shared)
        old = v1.create_model("Old", id=(int, ...))
        self.assertRaisesRegex(TypeError, "pydantic 1: use 2", db.table, name, old)

    def test_a_field_names_its_column(self):
        db.execute('CREATE TYPE sender (firstName text, "from" text)')

        @dataclass
        class Sender:
            firstName: str
            origin: Annotated[str, Column("from")] | None = None

        class Mail(BaseModel):
            userId: int
            sender: Annotated[Sender, Column("from")]
            Exact: int = 0
            labels: Annotated[set[str], Column("Label Counts")] = set()
            opened: Annotated[int, Column("n")] = 0

        columns = 'userId int PRIMARY KEY, "from" frozen<sender>, "Exact" int, exact int'
        name = create(f'{columns}, "Label Counts" map<text, int>, n counter', "merge")
        mails = db.table(name, Mail, labels=CausalSet, sender=starling.newest)
        mails.put(Mail(userId=1, sender=Sender("Ada"), Exact=2))
        mails.update(1, sender=Sender("Ada", "Rome"), exact=3)
        mails.change(1, lambda mail: mail.labels.add("new"))
        mails.increment(1, opened=4)
        wanted = Mail(userId=1, sender=Sender("Ada", "Rome"), Exact=2, labels={"new"}, opened=4)
        self.assertEqual([*mails.find(userId=1)], [wanted])
        [row] = db.execute(f'SELECT "from", "Exact", exact, "Label Counts", n FROM {name}')
        self.assertEqual([*row.values()], [("Ada", "Rome"), 2, 3, {"new": 1}, 4])
        self.assertRaisesRegex(ValueError, "same column", mails.increment, 1, opened=1, n=1)
        for hint, error, text in [
            (Annotated[int, Column("userid")], TypeError, "both name 'userid'"),
            (Annotated[int, Column("no")], ValueError, 'C.other ."no". is no'),
        ]:
            cls = make_dataclass("C", [("userId", int), ("other", hint)])
            self.assertRaisesRegex(error, text, db.table, name, cls)

    def test_no_write_clears_a_field_that_a_nested_class_omits(self):
        db.execute("CREATE TYPE address (street text, zip text)")
        db.execute("CREATE TYPE office (site frozen<address>)")
        office = make_dataclass("Office", [("site", Address)], frozen=True)
        # Each type, its annotation, how it holds an address, and whether an edit can keep the zip.
        shapes = [
            ("address", Address, lambda it, _: it, True),
            ("frozen<address>", Address, lambda it, _: it, True),
            ("office", office, lambda it, make: make(it), True),
            ("tuple<int, address>", tuple[int, Address], lambda it, _: (1, it), True),
            ("map<int, frozen<office>>", dict[int, office], lambda it, make: {1: make(it)}, True),
            ("list<frozen<office>>", list[office], lambda it, make: [make(it)], False),
            ("frozen<set<address>>", set[Address], lambda it, _: {it}, False),
            ("map<frozen<address>, int>", dict[Address, int], lambda it, _: {it: 1}, False),
        ]
        types = ", ".join(f"c{at} {kind}" for at, (kind, *_) in enumerate(shapes))
        for mode in MODES:
            name = create(f"k int PRIMARY KEY, {types}", mode)
            untyped = db.table(name)
            for key, (kind, hint, hold, keeps) in enumerate(shapes):
                column = f"c{key}"
                cls = make_dataclass("User", [("k", int), (column, hint | None, None)])
                table = db.table(name, cls)
                moved = {column: hold(Address("Oak"), office)}

                def stored(*address, hold=hold):
                    return hold(address, lambda it: (it,))

                with self.subTest(mode=mode, kind=kind):
                    before = untyped.put(key, **{column: stored("Elm", "10001")})
                    refusal = ValueError, f'"{column}".*address.zip'
                    self.assertRaisesRegex(*refusal, table.put, table.get(key))
                    self.assertRaisesRegex(*refusal, table.put_many, [table.get(key)])
                    self.assertRaisesRegex(*refusal, table.update, key, **moved)
                    self.assertEqual(untyped.get(key), before)
                    if keeps:
                        table.change(key, assign(**moved))
                        self.assertEqual(untyped.get(key)[column], stored("Oak", "10001"))
                    else:
                        self.assertRaisesRegex(*refusal, table.change, key, assign(**moved))
                    table.update(key, **{column: None})
                    context = table.read(key)[1] if mode == "siblings" else None
                    table.put(cls(key, **moved), context=context)
                    table.put(cls(key, **moved))
                    self.assertEqual(untyped.get(key)[column], stored("Oak", None))

    def test_siblings_rules_and_new_fields_clear_nothing_either(self):
        db.execute("CREATE TYPE place (street text)")
        name = create("k int PRIMARY KEY, home frozen<place>, at map<frozen<place>, int>, n int")
        members = [("k", int), ("home", Address | None), ("at", set[Address]), ("n", int, 0)]
        cls = make_dataclass("User", members)
        table = db.table(name, cls, at=CausalSet, home=lambda it: replace(it[0]))
        db.execute("ALTER TYPE place ADD zip text")
        untyped = db.table(name, at=CausalSet)
        race(untyped, 1, assign(home=("Elm", "1")), assign(home=("Oak", None)))
        untyped.put(2, at={("Elm", "1")})
        calls = [
            lambda: table.update(1, home=Address("Ash")),
            lambda: table.change(1, assign(n=1)),
            lambda: table.put(table.get(2)),
        ]
        for call in calls:
            self.assertRaisesRegex(ValueError, "place.zip", call)
        table.change(2, lambda it: it.at.add(Address("Oak")))
        self.assertEqual(untyped.get(2).at, {("Elm", "1"), ("Oak", None)})

    def test_a_model_takes_only_its_fields_from_a_row(self):
        class Public(BaseModel):
            model_config = ConfigDict(from_attributes=True, extra="allow")
            id: int

        table = db.table(create("id int PRIMARY KEY, items int"))
        row = table.put(1, items=2)
        self.assertEqual(Public.model_validate(row).model_dump(), {"id": 1})
        self.assertEqual([dict(row), {**row}], [{"id": 1, "items": 2}] * 2)


class Libraries(RoundTrip):
    def test_sqlmodel_has_the_stored_values(self):
        import sqlmodel

        classes = []
        for is_table, config in itertools.product([False, True], [{}, CAMEL]):

            class Account(sqlmodel.SQLModel, table=is_table):
                __tablename__ = f"account{len(classes)}"
                model_config = config
                id: int = sqlmodel.Field(primary_key=True)
                full_name: Annotated[Name, Column("FULL_NAME")] = None
                bonus_points: int = sqlmodel.Field(0, alias="points")

            classes.append(Account)
        self.check(classes)

    def test_pandas_takes_the_dictionaries_of_rows(self):
        import pandas

        table = db.table(create("id int PRIMARY KEY, keys text, at timestamp"))
        at = pandas.Timestamp("2026-01-05 12:00-05:00")
        table.put(1, keys="a", at=at)
        frame = pandas.DataFrame(map(vars, table.find()))
        self.assertEqual(frame.to_dict("records"), [{"id": 1, "keys": "a", "at": at}])


main()
