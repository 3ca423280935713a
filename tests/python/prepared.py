"""The unmodified Python driver: a prepared SELECT * while its table changes.

usage: prepared.py NODE,NODE,... CHANGE CHANGE...

Prepares the statement after the first change. After each change, prints the columns that it returns
on every node: [[name, ...], ...]. The list is empty while the table is dropped.
"""

import json
import sys

from cassandra import ConsistencyLevel, InvalidRequest
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import FallthroughRetryPolicy, RoundRobinPolicy
from timeouts import TIMEOUTS


def main(nodes, changes):
    profile = ExecutionProfile(
        load_balancing_policy=RoundRobinPolicy(),
        retry_policy=FallthroughRetryPolicy(),
        consistency_level=ConsistencyLevel.QUORUM,
        request_timeout=30,
    )
    cluster = Cluster(nodes, execution_profiles={EXEC_PROFILE_DEFAULT: profile}, **TIMEOUTS)
    try:
        session = cluster.connect("app")
        session.execute(changes[0])
        select = session.prepare("SELECT * FROM app.p WHERE k = ?")
        session.execute("INSERT INTO app.p (k, d) VALUES (1, 7)")
        found = [columns(session, select, len(nodes))]
        for change in changes[1:]:
            session.execute(change)
            found.append(columns(session, select, len(nodes)))
    finally:
        cluster.shutdown()
    print(json.dumps(found))


def columns(session, select, nodes):
    """Returns the result columns, after checking them and the row on every node."""
    try:
        results = [session.execute(select, [1]) for _ in range(nodes)]
    except InvalidRequest:
        return []
    names = {tuple(result.column_names) for result in results}
    assert len(names) == 1, names
    for result in results:
        for row in result:
            assert row.k == 1 and row.d == 7, row
    return list(names.pop())


main(sys.argv[1].split(","), sys.argv[2:])
