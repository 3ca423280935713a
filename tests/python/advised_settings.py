"""cassandra-driver with the manual's settings for stalled nodes. Usage as in `package.py`."""

import contextlib
import re
import threading
import unittest
from pathlib import Path

from cassandra import policies
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from timeouts import TIMEOUTS

from package import NODE, LossyProxy, create, db, main, wait_until

PAGE = Path(__file__).parents[2] / "docs/how-to/stalled-nodes.md"


def arguments(text):
    return eval(f"dict({', '.join(re.findall('`(.*?)`', text))})", {**vars(policies)})


class Heartbeats(unittest.TestCase):
    def test_a_missed_heartbeat_repeats_no_write(self):
        [row] = re.findall(r"\| Python \|.*", PAGE.read_text())
        options, profile = map(arguments, row.split("in the profile"))
        options["execution_profiles"] = {EXEC_PROFILE_DEFAULT: ExecutionProfile(**profile)}
        name = create("k int PRIMARY KEY, n counter", "merge")
        proxy = LossyProxy()
        proxied = NODE, proxy.listener.getsockname()[1]
        options |= {"compression": False, "protocol_version": 4}  # The proxy reads the frames.
        with Cluster([proxied], **options, **TIMEOUTS) as cluster:
            session = cluster.connect("app", wait_for_all_pools=True)
            [pool] = [it for it in session.get_pools() if it.host.address == NODE]
            # The node applies the writes, but none of its responses arrives.
            proxy.delays.append(threading.Event().wait)
            futures = []

            def increment_until_closed():
                cql = f"UPDATE {name} SET n += 1 WHERE k = {len(futures)}"
                futures.append(session.execute_async(cql))
                return not pool.open_count

            wait_until(increment_until_closed)
            for future in futures:
                with contextlib.suppress(Exception):
                    future.result()
        wait_until(lambda: db.execute(f"SELECT n FROM {name}"))
        self.assertEqual({row.n for row in db.execute(f"SELECT n FROM {name}")}, {1})


main()
