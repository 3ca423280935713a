"""Imitates the thread pool of a web server, for `tests/long/tail.rs`.

usage: tail.py NODE SECONDS

Prints the p99, which counts from a request's scheduled time, and the number of failures.
"""

import json
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import starling

RATE = 100
THREADS = 16
latencies = []
failures = []


def serve(key, due):
    try:
        if key % 2:
            table.get(key - 1)
        else:
            table.change(key, lambda row: row.items.add(int(due)))
    except starling.Error as error:
        failures.append(error)
    latencies.append(time.monotonic() - due)


with starling.connect(sys.argv[1]) as db, ThreadPoolExecutor(THREADS) as pool:
    table = db.table("app.sets", items=starling.union)
    calls = []
    due = time.monotonic()
    for key in range(int(sys.argv[2]) * RATE):
        due += 1 / RATE
        time.sleep(max(due - time.monotonic(), 0))
        calls.append(pool.submit(serve, key, due))
    for call in calls:
        call.result()
p99 = statistics.quantiles(latencies, n=100)[-1]
print(json.dumps({"p99_ms": 1000 * p99, "failures": len(failures)}))
