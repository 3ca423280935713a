"""Executes the lines of a file with the driver's defaults, without waiting for responses.

usage: pipelined.py NODE FILE

Prints the number of statements.
"""

import sys
from pathlib import Path

from cassandra.cluster import Cluster
from cassandra.concurrent import execute_concurrent
from timeouts import TIMEOUTS


def main() -> None:
    statements = [(line, None) for line in Path(sys.argv[2]).read_text().splitlines()]
    with Cluster([sys.argv[1]], **TIMEOUTS) as cluster:
        session = cluster.connect(wait_for_all_pools=True)
        session.default_timeout = 30
        print(len(execute_concurrent(session, statements)))


if __name__ == "__main__":
    main()
