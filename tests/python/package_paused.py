"""The package `starling` turns to other nodes while one hangs.

usage: package_paused.py NODE PROCESS_ID_OF_ANOTHER_NODE

Prints the number of rows that it has changed meanwhile.
"""

import os
import signal
import sys

from timeouts import TIMEOUTS

import starling

node, other = sys.argv[1], int(sys.argv[2])
# Without heartbeats, cassandra-driver never closes its connection to the paused node.
with starling.connect(node, timeout=3, retry_for=90, idle_heartbeat_interval=0, **TIMEOUTS) as db:
    table = db.table("app.sets", items=starling.union)
    for item in 1, 2:
        for key in range(20):
            table.change(key, lambda row, item=item: row.items.add(item))
    os.kill(other, signal.SIGSTOP)
    for key in range(20):
        table.change(key, lambda row: row.items.add(3))
    os.kill(other, signal.SIGCONT)
    print(sum(row.items == {1, 2, 3} for row in table.find()))
