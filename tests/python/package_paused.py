"""The package `starling` turns to other nodes while one hangs.

usage: package_paused.py NODE PROCESS_ID_OF_ANOTHER_NODE

Prints the number of rows that it has changed meanwhile.
"""

import os
import signal
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from cassandra.policies import RoundRobinPolicy
from timeouts import TIMEOUTS

import starling

READ = "SELECT k FROM app.sets WHERE k = -1"
SENT_ONCE = [
    ("DELETE FROM app.sets WHERE k = -1", "ONE"),
    ('SELECT key FROM /* app.sets */ "system".local', "ONE"),
    (READ, "SERIAL"),
]
node = sys.argv[1]
other = int(sys.argv[2])


class OwnPolicy(RoundRobinPolicy):
    """With a policy of the application, only a timeout makes the package avoid a node."""


def connect(**options):
    # Without heartbeats, cassandra-driver never closes its connection to the paused node.
    db = starling.connect(node, idle_heartbeat_interval=0, **options, **TIMEOUTS)
    for opening in db.session._initial_connect_futures:
        opening.result()
    return db


def add(table, item):
    for key in range(20):
        table.change(key, lambda row: row.items.add(item))


# Only the write that follows a node's response to a read goes to that node while it is avoided.
with connect() as db:
    router = db._client.connection.router
    avoided = db.session.cluster.metadata.all_hosts()[0]
    router._health(avoided).is_avoided = True
    assert router._coordinator(None, avoided) == avoided
    assert router._coordinator(None, None) != avoided

db = connect(timeout=60, retry_for=0)
own = connect(timeout=3, retry_for=90, load_balancing_policy=OwnPolicy())
with db, own, ThreadPoolExecutor(12) as pool:
    table = db.table("app.sets", items=starling.union)
    own_table = own.table("app.sets", items=starling.union)
    add(own_table, 1)
    sent = []
    db.session.add_request_init_listener(lambda future: sent.append(future.query))
    os.kill(other, signal.SIGSTOP)
    # Three statements in a row go to three nodes.
    for cql, level in SENT_ONCE:
        for _ in range(3):
            pool.submit(db.execute, f"{cql} -- once", consistency=level)
    assert list(pool.map(db.execute, [READ] * 3)) == [[]] * 3
    add(table, 2)  # It also prepares its statements.
    add(own_table, 3)
    os.kill(other, signal.SIGCONT)
    pool.shutdown()
    counts = Counter(it.query_string for it in sent if "-- once" in str(it))
    assert list(counts.values()) == [3, 3, 3], counts
    print(sum(row.items == {1, 2, 3} for row in own_table.find()))
