"""The unmodified Python driver on version 5 of the protocol, plain or compressed.

usage: protocol.py NODE,NODE,... [COMPRESSION]

Prints the protocol versions that the driver uses by default and when 5 is requested. Exits with an
error if any value reads back differently from how it was written.
"""

import json
import os
import sys
import time

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.policies import FallthroughRetryPolicy, RoundRobinPolicy
from cassandra.protocol import QueryMessage, write_consistency_level, write_int, write_longstring, write_uint
from cassandra.query import BatchStatement, SimpleStatement
from timeouts import TIMEOUTS

REPLICATION = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
MEGABYTE = 1 << 20


def connect(nodes, **options):
    profile = ExecutionProfile(
        load_balancing_policy=RoundRobinPolicy(),
        retry_policy=FallthroughRetryPolicy(),
        consistency_level=ConsistencyLevel.QUORUM,
        request_timeout=60,
    )
    return Cluster(nodes, execution_profiles={EXEC_PROFILE_DEFAULT: profile}, **TIMEOUTS, **options)


def main(nodes, compression):
    with connect(nodes) as cluster:
        cluster.connect()
        found = cluster.protocol_version
    with connect(nodes, protocol_version=5, compression=compression or False) as cluster:
        session = cluster.connect()
        name = f"v5_{compression or 'plain'}"
        for keyspace in (name, f"{name}_other"):
            session.execute(f"CREATE KEYSPACE {keyspace} WITH replication = {REPLICATION} AND conflict = 'lww'")
        session.set_keyspace(name)
        large_values(session)
        large_results(session)
        altered_tables(session, len(nodes))
        keyspaces(session, f"{name}_other")
        many_at_once(session)
        times(cluster, session, name)
        negotiated = cluster.protocol_version
    print(json.dumps([found, negotiated]))


def large_values(session):
    """Values much larger than a segment, including incompressible random bytes."""
    session.execute("CREATE TABLE blobs (k int PRIMARY KEY, v blob)")
    insert = session.prepare("INSERT INTO blobs (k, v) VALUES (?, ?)")
    select = session.prepare("SELECT v FROM blobs WHERE k = ?")
    values = [os.urandom(5 * MEGABYTE), b"starling" * MEGABYTE, os.urandom(131071 - 60), os.urandom(131072)]
    for k, value in enumerate(values):
        session.execute(insert, (k, value))
    for k, value in enumerate(values):
        assert session.execute(select, (k,)).one().v == value, k


def large_results(session):
    """A large result, in one response and in pages."""
    session.execute("CREATE TABLE lines (p int, c int, v text, PRIMARY KEY (p, c))")
    insert = session.prepare("INSERT INTO lines (p, c, v) VALUES (1, ?, ?)")
    rows = [(c, f"{c} " * 1000) for c in range(2000)]
    execute_concurrent_with_args(session, insert, rows, concurrency=100)
    for fetch_size in (None, 70):
        statement = SimpleStatement("SELECT c, v FROM lines WHERE p = 1", fetch_size=fetch_size)
        assert [tuple(row) for row in session.execute(statement)] == rows, fetch_size


def altered_tables(session, nodes):
    """A prepared statement returns the current columns, on every node."""
    session.execute("CREATE TABLE altered (k int PRIMARY KEY, d int, z text)")
    select = session.prepare("SELECT * FROM altered WHERE k = ?")
    insert = session.prepare("INSERT INTO altered (k, d) VALUES (?, ?)")
    session.execute(insert, (1, 7))
    changes = [
        (None, ("k", "d", "z")),
        ("ADD a text", ("k", "a", "d", "z")),
        ("DROP z", ("k", "a", "d")),
        ("ADD b int", ("k", "a", "b", "d")),
    ]
    for change, names in changes:
        if change:
            session.execute(f"ALTER TABLE altered {change}")
        for _ in range(2 * nodes):
            row = session.execute(select, (1,)).one()
            assert row._fields == names and row.d == 7, (change, row)
        session.execute(insert, (1, 7))


def keyspaces(session, other):
    """A request may name the keyspace of its tables."""
    session.execute(SimpleStatement("CREATE TABLE elsewhere (k int PRIMARY KEY, v int)", keyspace=other))
    session.execute(SimpleStatement("INSERT INTO elsewhere (k, v) VALUES (1, 1)", keyspace=other))
    insert = session.prepare("INSERT INTO elsewhere (k, v) VALUES (?, ?)", keyspace=other)
    session.execute(insert, (2, 2))
    batch = BatchStatement()
    batch.keyspace = other
    batch.add("INSERT INTO elsewhere (k, v) VALUES (3, 3)")
    batch.add("INSERT INTO elsewhere (k) VALUES (3)")
    session.execute(batch)
    found = session.execute(f"SELECT k, v FROM {other}.elsewhere")
    assert sorted(map(tuple, found)) == [(1, 1), (2, 2), (3, 3)], found


def many_at_once(session):
    """Many small responses that are sent together."""
    session.execute("CREATE TABLE numbers (k int PRIMARY KEY, v int)")
    insert = session.prepare("INSERT INTO numbers (k, v) VALUES (?, ?)")
    select = session.prepare("SELECT v FROM numbers WHERE k = ?")
    keys = range(5000)
    execute_concurrent_with_args(session, insert, [(k, -k) for k in keys], concurrency=500)
    found = execute_concurrent_with_args(session, select, [(k,) for k in keys], concurrency=500)
    assert [result.one().v for _, result in found] == [-k for k in keys]


class QueryAt(QueryMessage):
    """A query with `now_in_seconds`, for which the driver has no option."""

    def __init__(self, query, now):
        super().__init__(query, ConsistencyLevel.QUORUM)
        self.now = now

    def send_body(self, f, protocol_version):
        write_longstring(f, self.query)
        write_consistency_level(f, self.consistency_level)
        write_uint(f, 0x100)
        write_int(f, self.now)


def times(cluster, session, keyspace):
    """A request may set the current time used for TTL expiry."""
    table = f"{keyspace}.expiring"
    session.execute(f"CREATE TABLE {table} (k int PRIMARY KEY, v int)")
    host = cluster.metadata.all_hosts()[0]
    connection = cluster.connection_factory(host.endpoint)

    def at(seconds, query):
        return connection.wait_for_response(QueryAt(query, now + seconds), timeout=30).parsed_rows

    select = f"SELECT v, ttl(v) FROM {table} WHERE k = 1"
    session.execute(f"INSERT INTO {table} (k, v) VALUES (1, 1) USING TTL 1000")
    now = int(time.time())
    (v, ttl), = at(500, select)
    assert v == 1 and 490 <= ttl <= 502, ttl
    assert at(1100, select) == [], "it has expired by then"
    assert session.execute(select).one().v == 1, "it is still live for other requests"
    at(-2000, f"INSERT INTO {table} (k, v) VALUES (2, 2) USING TTL 1000")
    assert not list(session.execute(f"SELECT v FROM {table} WHERE k = 2")), "its TTL has expired"
    connection.close()


main(sys.argv[1].split(","), sys.argv[2] if len(sys.argv) > 2 else None)
