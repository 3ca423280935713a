"""The unmodified Python driver and its object mapper: conditional statements.

usage: conditions.py NODE KEYSPACE,KEYSPACE,...

Expects a table users (k int PRIMARY KEY, name text, age int) in each keyspace. Prints the keyspaces
that passed, for each protocol version.
"""

import json
import sys

from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.cqlengine import columns, connection
from cassandra.cqlengine.models import Model
from cassandra.cqlengine.query import BatchQuery, LWTException
from cassandra.query import BatchStatement, SimpleStatement, dict_factory
from timeouts import TIMEOUTS


class User(Model):
    __table_name__ = "users"
    k = columns.Integer(primary_key=True)
    name = columns.Text()
    age = columns.Integer()


def main(node, keyspaces):
    passed = {}
    for version in [4, 5]:
        cluster = Cluster([node], protocol_version=version, **TIMEOUTS)
        try:
            session = cluster.connect()
            session.default_timeout = 30
            session.row_factory = dict_factory
            session.default_consistency_level = ConsistencyLevel.QUORUM
            connection.register_connection("test", session=session, default=True)
            for keyspace in keyspaces:
                statements(session, f"{keyspace}.users", version)
                User.__keyspace__ = keyspace
                mapper(version + 10)
                passed.setdefault(version, []).append(keyspace)
        finally:
            cluster.shutdown()
    print(json.dumps(passed))


def statements(session, table, k):
    # One prepared statement returns different columns, depending on its outcome.
    insert = session.prepare(f"INSERT INTO {table} (k, name, age) VALUES (?, ?, ?) IF NOT EXISTS")
    assert session.execute(insert, (k, "ann", 7)).was_applied
    lost = session.execute(insert, (k, "bob", 8)).one()
    assert lost == {"[applied]": False, "k": k, "name": "ann", "age": 7}, lost

    update = session.prepare(f"UPDATE {table} SET age = ? WHERE k = ? IF age = ?")
    batch = BatchStatement(serial_consistency_level=ConsistencyLevel.LOCAL_SERIAL)
    batch.add(update, (8, k, 7))
    batch.add(f"UPDATE {table} SET name = 'cy' WHERE k = %s", (k,))
    assert session.execute(batch).was_applied
    lost = session.execute(batch).one()
    assert lost == {"[applied]": False, "k": k, "age": 8}, lost

    read = f"SELECT name, age FROM {table} WHERE k = {k}"
    rows = session.execute(SimpleStatement(read, consistency_level=ConsistencyLevel.SERIAL)).all()
    assert rows == [{"name": "cy", "age": 8}], rows


def mapper(k):
    user = User.if_not_exists().create(k=k, name="ann", age=7)
    assert existing(lambda: User.if_not_exists().create(k=k, name="bob"))["name"] == "ann"
    user.iff(age=7).update(age=8)
    assert existing(lambda: User.objects(k=k).iff(age__gt=8).update(age=9))["age"] == 8
    with BatchQuery() as batch:
        User.objects(k=k).batch(batch).iff(name="ann").update(name="cy")
    assert dict(User.get(k=k)) == {"k": k, "name": "cy", "age": 8}
    User.objects(k=k).if_exists().delete()
    assert existing(lambda: User.objects(k=k).if_exists().update(age=1)) == {"[applied]": False}


def existing(write):
    """Runs a write whose condition must fail, and returns the row that the failure shows."""
    try:
        write()
    except LWTException as error:
        return error.existing
    raise AssertionError("the write was applied")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2].split(","))
