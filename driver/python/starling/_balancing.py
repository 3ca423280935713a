"""The default load-balancing policy, which fails over to other data centers.

Invariant: a statement at a local level has a coordinator in the local data center, because the
level counts the replicas in its coordinator's data center.
"""

from collections.abc import Iterator
from typing import Any

from cassandra import ConsistencyLevel
from cassandra.policies import (
    DefaultLoadBalancingPolicy,
    HostDistance,
    RoundRobinPolicy,
    TokenAwarePolicy,
)
from cassandra.pool import Host

_LOCAL = (ConsistencyLevel.LOCAL_ONE, ConsistencyLevel.LOCAL_QUORUM, ConsistencyLevel.LOCAL_SERIAL)


class LocalFirstPolicy(RoundRobinPolicy):  # type: ignore[misc]
    """Prefers `local_dc`, by default the data center of the first contact point that responds."""

    def __init__(self, local_dc: str | None) -> None:
        super().__init__()
        self.local_dc = local_dc
        self._contact_points: list[Host] = []

    def populate(self, cluster: Any, hosts: list[Host]) -> None:
        super().populate(cluster, hosts)
        self._contact_points = hosts

    def on_up(self, host: Host) -> None:
        self.local_dc = self.local_dc or host.datacenter
        super().on_up(host)

    on_add = on_up  # scylla-driver reports the first node as a new one.

    def distance(self, host: Host) -> Any:
        is_remote = host.datacenter not in (None, self.local_dc)
        return HostDistance.REMOTE if is_remote else HostDistance.LOCAL

    def make_query_plan(self, working_keyspace: Any = None, query: Any = None) -> Iterator[Host]:
        if self.local_dc is None:
            yield from self._contact_points
            return
        turn = self._position
        self._position += 1
        beyond = [] if is_local(query) else [HostDistance.REMOTE]
        for distance in HostDistance.LOCAL, *beyond:
            if hosts := [host for host in self._live_hosts if self.distance(host) == distance]:
                first = turn % len(hosts)
                yield from hosts[first:] + hosts[:first]

    def restrict(
        self, make_plan: Any, working_keyspace: Any = None, query: Any = None
    ) -> Iterator[Host]:
        """Corrects scylla-driver's `TokenAwarePolicy`, which puts remote replicas in any plan."""
        remote = []
        for host in make_plan(working_keyspace, query):
            if self.distance(host) == HostDistance.LOCAL:
                yield host
            elif not is_local(query):
                remote.append(host)
        yield from remote


def is_local(statement: Any) -> bool:
    """Whether it has a local level. Without one, it may get cassandra-driver's `LOCAL_ONE`."""
    return statement is not None and statement.consistency_level in (*_LOCAL, None)


def unwrapped(policy: Any) -> Any:
    """Returns the policy that chooses the nodes, without the wrappers that only order them."""
    while type(policy) in (TokenAwarePolicy, DefaultLoadBalancingPolicy):
        policy = policy._child_policy
    return policy
