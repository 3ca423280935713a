"""The unmodified Python driver follows the change streams of tables while nodes fail and move.

usage: changes.py NODE DIRECTORY TABLE...

Takes a position in each table, creates DIRECTORY/started, and reads events unless DIRECTORY/pause
exists. DIRECTORY/acknowledged ends the run. It lists the values of `v` that must each have had an
event that is no repair. The table `quiet` is read only then. Prints the first values without such
an event, and the numbers of events: {"missing": [], "events": 9, "repairs": 1, "quiet": 0}.
"""

import json
import sys
import time
from collections import Counter
from pathlib import Path

from cassandra import OperationTimedOut, RequestExecutionException
from cassandra.cluster import Cluster, NoHostAvailable, Session
from cassandra.policies import ConstantReconnectionPolicy
from timeouts import TIMEOUTS

# The time without any event after which the missing events are reported.
PATIENCE_S = 30


class Stream:
    def __init__(self, session: Session, table: str) -> None:
        self.session = session
        self.select = session.prepare(
            f"SELECT change_position(), change_is_repair(), v FROM {table} "
            "USING CHANGES AFTER ? LIMIT 500"
        )
        self.position = session.execute(self.select, [None]).one()[0]

    def page(self) -> list:
        *events, last = self.session.execute(self.select, [self.position])
        self.position = last[0]
        return events


def page_or_nothing(stream: Stream) -> list:
    try:
        return stream.page()
    except (RequestExecutionException, OperationTimedOut, NoHostAvailable) as error:
        print("retrying:", error, file=sys.stderr)
        return []


def main(node: str, directory: Path, tables: list[str]) -> None:
    reconnection = ConstantReconnectionPolicy(0.5, max_attempts=None)
    with Cluster([node], reconnection_policy=reconnection, **TIMEOUTS) as cluster:
        session = cluster.connect("app", wait_for_all_pools=True)
        session.default_timeout = 30
        quiet, *streams = (Stream(session, table) for table in ["quiet", *tables])
        (directory / "started").touch()
        seen, counts, acknowledged = set(), Counter(), None
        deadline = 0.0
        while acknowledged is None or (acknowledged - seen and time.monotonic() < deadline):
            is_paused = (directory / "pause").exists() and acknowledged is None
            events = [] if is_paused else [it for one in streams for it in page_or_nothing(one)]
            counts.update("repairs" if is_repair else "events" for _, is_repair, _ in events)
            seen.update(v for _, is_repair, v in events if not is_repair)
            if events or acknowledged is None:
                deadline = time.monotonic() + PATIENCE_S
            if acknowledged is None and (directory / "acknowledged").exists():
                acknowledged = set(json.loads((directory / "acknowledged").read_text()))
            if not events:
                time.sleep(0.1)
        counts["quiet"] = len(quiet.page())
    print(json.dumps({"missing": sorted(acknowledged - seen)[:20], **counts}))


main(sys.argv[1], Path(sys.argv[2]), sys.argv[3:])
