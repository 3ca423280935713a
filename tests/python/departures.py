"""The unmodified Python driver with its default settings, while nodes stop or leave.

usage: departures.py NODE STOP_FILE

Inserts each key once and without a context, until STOP_FILE exists. The driver itself retries a
write whose connection is closed. Prints the numbers of acknowledged and failed writes, and the keys
that have several versions: {"written": 1, "failed": 0, "duplicates": []}.
"""

import json
import sys
import time
from collections import Counter
from pathlib import Path

from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.query import SimpleStatement
from timeouts import TIMEOUTS

ROUND = 500
SECONDS_MAX = 150


def main(node: str, stop: Path) -> None:
    with Cluster([node], **TIMEOUTS) as cluster:
        session = cluster.connect("app", wait_for_all_pools=True)
        session.default_timeout = 30
        insert = session.prepare("INSERT INTO t (k) VALUES (?)")
        outcomes: Counter[bool] = Counter()
        until = time.monotonic() + SECONDS_MAX
        while not stop.exists() and time.monotonic() < until:
            first = outcomes.total()
            keys = [(key,) for key in range(first, first + ROUND)]
            results = execute_concurrent_with_args(
                session, insert, keys, concurrency=64, raise_on_first_error=False
            )
            outcomes.update(result.success for result in results)
        select = SimpleStatement("SELECT k FROM t", consistency_level=ConsistencyLevel.ALL)
        versions = Counter(row.k for row in session.execute(select, timeout=60))
    duplicates = [key for key, count in versions.items() if count > 1]
    found = {"written": outcomes[True], "failed": outcomes[False], "duplicates": duplicates}
    print(json.dumps(found))


main(sys.argv[1], Path(sys.argv[2]))
