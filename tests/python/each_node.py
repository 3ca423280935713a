"""Prints the endpoint of each node that a driver discovers through a port of 127.0.0.1.

Each node must respond there with its own host id.
"""

import json
import sys

from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import RoundRobinPolicy
from timeouts import TIMEOUTS

# The default policy ignores the other data center.
profiles = {EXEC_PROFILE_DEFAULT: ExecutionProfile(RoundRobinPolicy(), request_timeout=30)}
with Cluster(["127.0.0.1"], int(sys.argv[1]), execution_profiles=profiles, **TIMEOUTS) as cluster:
    session = cluster.connect(wait_for_all_pools=True)
    hosts = cluster.metadata.all_hosts()
    for host in hosts:
        local = session.execute("SELECT host_id FROM system.local", host=host).one()
        assert local.host_id == host.host_id, host
    print(json.dumps(sorted(str(host.endpoint) for host in hosts)))
