"""The unmodified Python driver: the error of a conditional statement in each protocol version.

usage: condition_errors.py COORDINATOR [PID]

Expects a table lww.t (k int PRIMARY KEY, v int). With PID, that process is paused while the
statements run, and they write 1; otherwise they write -1. Prints the error for each version.
"""

import json
import os
import signal
import sys
import time
from pathlib import Path

from cassandra import ConsistencyLevel, Unavailable, WriteTimeout, WriteType
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, ResponseFuture, Session
from cassandra.policies import FallthroughRetryPolicy, WhiteListRoundRobinPolicy
from timeouts import TIMEOUTS


def main(node: str, pid: int | None) -> None:
    sessions = {version: connect(node, version) for version in [4, 5]}
    update = f"UPDATE lww.t SET v = {1 if pid else -1} WHERE k = 1 IF EXISTS"
    try:
        if pid:
            # Without an open connection to the proposer, the coordinator would try another replica.
            for session in sessions.values():
                session.execute(update)
            pause(pid)
        sent = {version: session.execute_async(update) for version, session in sessions.items()}
        print(json.dumps({version: error_of(future) for version, future in sent.items()}))
    finally:
        if pid:
            os.kill(pid, signal.SIGCONT)
        for session in sessions.values():
            session.cluster.shutdown()


def pause(pid: int) -> None:
    """Stops a process, and waits until all its threads have stopped."""
    os.kill(pid, signal.SIGSTOP)
    threads = Path(f"/proc/{pid}/task")
    while any("(stopped)" not in status.read_text() for status in threads.glob("*/status")):
        time.sleep(0.01)


def connect(node: str, version: int) -> Session:
    profile = ExecutionProfile(
        load_balancing_policy=WhiteListRoundRobinPolicy([node]),
        retry_policy=FallthroughRetryPolicy(),
        request_timeout=30,
    )
    profiles = {EXEC_PROFILE_DEFAULT: profile}
    cluster = Cluster([node], protocol_version=version, execution_profiles=profiles, **TIMEOUTS)
    return cluster.connect()


def error_of(future: ResponseFuture) -> str:
    try:
        return f"no error: {future.result().one()}"
    except WriteTimeout as error:
        return f"WriteTimeout {WriteType.value_to_name[error.write_type]}"
    except Unavailable as error:
        return f"Unavailable {ConsistencyLevel.value_to_name[error.consistency]}"


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else None)
