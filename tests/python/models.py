"""The unmodified Python driver's object mapper: models with user-defined types and static columns.

usage: models.py NODE VERSION

VERSION is the protocol version. Creates tables from models, alters them, and recreates the keyspace
from the script that the driver exports. Prints the contents of the rows.
"""

import json
import os
import sys
import warnings

from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.models import Model
from cassandra.cqlengine.query import BatchQuery
from cassandra.cqlengine.usertype import UserType
from cassandra.metadata import SchemaParserV4
from cassandra.policies import RoundRobinPolicy
from timeouts import TIMEOUTS

KEYSPACE = "models"

# The driver reads only the table options that it knows. DIFFERENCES.md recommends this line.
SchemaParserV4.recognized_table_options += ("conflict", "sloppy_quorum")


class Phone(UserType):
    country = columns.Integer()
    number = columns.Text()


class Person(Model):
    __keyspace__ = KEYSPACE
    __options__ = {"comment": "who lives where", "default_time_to_live": 10_000}
    town = columns.Integer(partition_key=True)
    name = columns.Text(primary_key=True, clustering_order="DESC")
    mayor = columns.Text(static=True)
    phone = columns.UserDefinedType(Phone)
    others = columns.List(columns.UserDefinedType(Phone))
    tags = columns.Set(columns.Text)
    points = columns.Map(columns.Text, columns.Integer)


class LongPhone(UserType):
    __type_name__ = "phone"
    country = columns.Integer()
    number = columns.Text()
    extension = columns.Integer()


class Citizen(Model):
    """A later version of the model, with more columns."""

    __keyspace__ = KEYSPACE
    __table_name__ = "person"
    __options__ = {"comment": "changed"}
    town = columns.Integer(partition_key=True)
    name = columns.Text(primary_key=True, clustering_order="DESC")
    mayor = columns.Text(static=True)
    phone = columns.UserDefinedType(LongPhone)
    email = columns.Text()


class Cart(Model):
    """A model whose conflict mode is not the default of the test's node."""

    __keyspace__ = KEYSPACE
    __options__ = {"conflict": "siblings", "sloppy_quorum": False}
    owner = columns.Text(primary_key=True)


def write():
    phone = Phone(country=49, number="5")
    Person.create(town=1, name="ann", mayor="eve", phone=phone, others=[phone], tags={"a"})
    Person.objects(town=1, name="ann").update(tags__add={"b"}, points__update={"x": 1})
    Person.objects(town=1).update(mayor="zoe")
    with BatchQuery() as batch:
        Person.batch(batch).create(town=2, name="bob")
        Person.objects(town=2, name="bob").batch(batch).ttl(100).update(points={"y": 2})
    for number in range(20):
        Person.create(town=3, name=f"{number:02}")
    Person.objects(town=3, name__gte="05").delete()


def read():
    people = {person.name: person for person in Person.objects.fetch_size(5)}
    assert len(people) == 7, people
    ann, bob = people["ann"], people["bob"]
    assert (ann.phone.number, ann.others[0].country, ann.tags) == ("5", 49, {"a", "b"})
    assert (ann.mayor, ann.points, bob.points) == ("zoe", {"x": 1}, {"y": 2})
    towns = Person.objects.distinct(["town", "mayor"])
    assert {person.town: person.mayor for person in towns} == {1: "zoe", 2: None, 3: None}
    tagged = Person.objects.filter(tags__contains="b").allow_filtering()
    assert [person.name for person in tagged] == ["ann"]


def remake(cluster, session):
    """Recreates the keyspace from the driver's export, and compares the schemas."""
    script = cluster.metadata.keyspaces[KEYSPACE].export_as_string()
    management.drop_keyspace(KEYSPACE)
    for statement in script.split(";\n"):
        if statement.strip():
            session.execute(statement)
    cluster.refresh_schema_metadata()
    again = cluster.metadata.keyspaces[KEYSPACE].export_as_string()
    # The driver lists tables in the order in which it learned of them.
    assert sorted(again.split("\n\n")) == sorted(script.split("\n\n")), script
    cart = session.execute(f"DESCRIBE TABLE {KEYSPACE}.cart").one()["create_statement"]
    assert "conflict = 'siblings'" in cart and "sloppy_quorum = false" in cart, cart


def main():
    os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
    warnings.simplefilter("ignore")
    profile = ExecutionProfile(load_balancing_policy=RoundRobinPolicy(), request_timeout=30)
    profiles = {EXEC_PROFILE_DEFAULT: profile}
    node, version = sys.argv[1], int(sys.argv[2])
    cluster = Cluster([node], protocol_version=version, execution_profiles=profiles, **TIMEOUTS)
    session = cluster.connect()
    connection.set_session(session)
    management.create_keyspace_simple(KEYSPACE, 1)
    management.sync_table(Person)
    management.sync_table(Person)  # Finds that nothing has changed.
    management.sync_table(Cart)
    management.sync_table(Cart)
    write()
    read()
    management.sync_table(Citizen)
    Citizen.objects(town=1, name="ann").update(email="ann@example.org")
    ann = Citizen.get(town=1, name="ann")
    found = [ann.phone.number, ann.phone.extension, ann.email, ann.mayor]
    remake(cluster, session)
    management.drop_table(Citizen)
    management.drop_keyspace(KEYSPACE)
    cluster.shutdown()
    print(json.dumps(found))


if __name__ == "__main__":
    main()
