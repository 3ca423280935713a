"""The unmodified Python driver learns of changes from server events, without polling.

usage: events.py NODE VICTIM

Connects to NODE, and waits until its metadata reflects changes made through other nodes: the
keyspace `app` gains two tables and loses one, and VICTIM goes down and comes back. Before schema
change N, it creates the keyspace `readyN` as a signal. Prints the events in order of arrival.
"""

import json
import sys
import threading
import time

from cassandra.cluster import Cluster
from timeouts import TIMEOUTS

PATIENCE_S = 150


def main(node, victim):
    at_once = {"schema_event_refresh_window": 0, "topology_event_refresh_window": 0}
    cluster = Cluster([node], **at_once, **TIMEOUTS)
    events, changed = [], threading.Condition()

    def note(event):
        with changed:
            events.append({key: str(value) for key, value in event.items()})
            changed.notify_all()

    try:
        session = cluster.connect()
        connection = cluster.control_connection._connection
        kinds = ["SCHEMA_CHANGE", "STATUS_CHANGE", "TOPOLOGY_CHANGE"]
        connection.register_watchers({kind: note for kind in kinds}, register_timeout=30)
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        for step, wanted in enumerate([[], ["gone"], ["gone", "stays"], ["stays"]]):
            session.execute(f"CREATE KEYSPACE ready{step} WITH replication = {replication}", timeout=30)
            until(f"the tables {wanted}", lambda wanted=wanted: tables(cluster) == wanted)
        until("the drop", lambda: saw(events, "SCHEMA_CHANGE", "DROPPED", "gone"))
        until("the end of the victim", lambda: saw(events, "STATUS_CHANGE", "DOWN", victim))
        until("the return of the victim", lambda: saw(events, "STATUS_CHANGE", "UP", victim))
        until("its host to be up", lambda: all(host.is_up for host in cluster.metadata.all_hosts()))
    finally:
        print(json.dumps(events), tables(cluster), file=sys.stderr)
        cluster.shutdown()
    print(json.dumps(events))


def tables(cluster):
    keyspace = cluster.metadata.keyspaces.get("app")
    return keyspace and sorted(keyspace.tables)


def saw(events, kind, change, name):
    return any(event["change_type"] == change and name in str(event) for event in list(events))


def until(what, is_so):
    end = time.monotonic() + PATIENCE_S
    while not is_so():
        if time.monotonic() > end:
            raise AssertionError(f"timed out after {PATIENCE_S} s waiting for {what}")
        time.sleep(0.05)


main(sys.argv[1], sys.argv[2])
