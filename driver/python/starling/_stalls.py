"""Keeps a node that stalls from stalling the application.

When a response is late, a thread probes the node with a trivial request. The node has stalled if
the probe is late too, while a probe of another node is not. Requests then avoid the node, and its
late reads are also sent to another one (hedged requests, as in "The Tail at Scale").

Invariant: a request goes only to nodes in the plan of the session's load-balancing policy.
"""

import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any

from cassandra import ConsistencyLevel, policies
from cassandra.cluster import ResponseFuture, Session
from cassandra.pool import Host
from cassandra.protocol import QueryMessage

from ._balancing import LocalFirstPolicy, is_local, unwrapped
from ._calls import guard
from ._health import AVOID_MAX_S, LATE_MIN_S, LATE_SCAN_S, PROBE_INTERVAL_S, NodeHealth, Standing

# It needs no permission, no disk and no other node.
PROBE = "SELECT key FROM system.local"

_SERIAL = (ConsistencyLevel.SERIAL, ConsistencyLevel.LOCAL_SERIAL)
# These choose a set of nodes. With any other policy, the order may matter to the application.
_ROUND_ROBIN = (
    LocalFirstPolicy,
    policies.RoundRobinPolicy,
    policies.DCAwareRoundRobinPolicy,
    policies.WhiteListRoundRobinPolicy,
)
_SYSTEM = re.compile(r"system(_(auth|distributed|schema|traces|views|virtual_schema))?")
# With these, even a query of one CQL partition can read far more rows than it returns.
_SCAN_WORDS = {"count", "sum", "avg", "min", "max", "group", "filtering", "ann"}
_TOKEN = re.compile(r"""'[^']*'|\$\$.*?\$\$|/\*.*?\*/|(?:--|//)[^\n]*|("[^"]*"|\w+)""", re.DOTALL)

Start = Callable[[Host | None], ResponseFuture]
"""Sends a request to a node, or to the one that the load-balancing policy chooses."""


class Router:
    """Chooses the coordinators of one session."""

    def __init__(self, session: Session, balancer: Any) -> None:
        self._session = session
        self._balancer = balancer
        self._nodes: dict[Host, NodeHealth] = {}
        self._detects_stalls = type(unwrapped(balancer)) in _ROUND_ROBIN

    def send(self, start: Start, statement: Any, preferred: Host | None = None) -> ResponseFuture:
        """Returns the future whose result counts. `statement` is `None` for a PREPARE."""
        sent = time.monotonic()
        host = self._coordinator(statement, preferred if self._detects_stalls else None)
        first = start(host)
        if host and not first.attempted_hosts:  # Its connection is closed or full.
            first = start(None)
        if not (self._detects_stalls and first.attempted_hosts):
            return first
        origin = host = first.attempted_hosts[0]
        futures = {origin: first}
        ended = SimpleQueue[Host]()
        self._report(first, origin, sent, ended)
        # A copy's error never counts, because the stall may end at any moment.
        first.add_errback(lambda _: ended.put(origin))
        while not (responder := self._wait(statement, host, sent, ended)):
            others = [it for it in self._plan(statement, origin) if it not in futures]
            host = min(others, key=self._standing, default=None)
            has_other = host and self._standing(host) < Standing.STALLED
            if not (has_other and _is_repeatable(statement, self._session.keyspace)):
                return futures[ended.get()]
            sent = time.monotonic()
            futures[host] = start(host)
            self._report(futures[host], host, sent, ended)
        return futures[responder]

    def avoid(self, host: Host) -> None:
        """Avoids a node after an error that another coordinator may not have."""
        self._health(host).failed_until = time.monotonic() + AVOID_MAX_S

    def _health(self, host: Host) -> NodeHealth:
        if health := self._nodes.get(host):
            return health
        for former in self._nodes.copy().keys() - self._session.cluster.metadata.all_hosts():
            self._nodes.pop(former, None)
        return self._nodes.setdefault(host, NodeHealth())

    def _standing(self, host: Host) -> Standing:
        return self._health(host).standing(time.monotonic())

    def _coordinator(self, statement: Any, preferred: Host | None) -> Host | None:
        if preferred and is_local(statement):
            is_remote = self._balancer.distance(preferred) != policies.HostDistance.LOCAL
            preferred = None if is_remote else preferred
        # The preferred node has just responded, while a sound one may have stalled unnoticed.
        if preferred and self._standing(preferred) <= Standing.AVOIDED:
            return preferred
        now = time.monotonic()
        if all(it.standing(now) == Standing.SOUND for it in self._nodes.copy().values()):
            return None
        plan = sorted(self._plan(statement, preferred), key=lambda host: host != preferred)
        best = min(plan, key=self._standing, default=None)
        if best and self._standing(best) == Standing.FAILED:  # Try all of them again in turn.
            for host in plan:
                self._health(host).failed_until = now
        return best

    def _plan(self, statement: Any, beside: Host | None = None) -> list[Host]:
        """Returns the connected nodes of the policy's plan. A local level keeps its data center."""
        hosts = self._balancer.make_query_plan(self._session.keyspace, statement)
        plan = [host for host in hosts if self._is_connected(host)]
        if plan and is_local(statement):
            return [host for host in plan if host.datacenter == (beside or plan[0]).datacenter]
        return plan

    def _is_connected(self, host: Host) -> bool:
        pool = self._session._pools.get(host)
        return bool(pool and pool.open_count)

    def _report(self, future: Any, host: Host, sent: float, ended: SimpleQueue[Host]) -> None:
        """Measures a successful response, and puts its node into `ended`."""
        health = self._health(host)

        def succeeded(_rows: object) -> None:
            now = time.monotonic()
            health.record_response(now - sent, now)
            ended.put(host)

        future.add_callback(succeeded)

    def _wait(self, statement: Any, host: Host, sent: float, ended: SimpleQueue[Host]) -> Any:
        """Returns the node that has ended a request, or `None` if `host` has stalled before."""
        health = self._health(host)
        pause = LATE_MIN_S
        while True:
            with suppress(Empty):
                return ended.get(timeout=pause)
            now = time.monotonic()
            silence = now - max(sent, health.last_response)
            if health.is_stalled and (silence >= LATE_SCAN_S or not _may_scan(statement)):
                return None
            remaining = health.patience() - silence
            if remaining <= 0 and len(self._session._pools) > 1:
                self._suspect(host)
            pause = max(min((now - sent) / 4, PROBE_INTERVAL_S), remaining)

    def _suspect(self, host: Host) -> None:
        health = self._health(host)
        if not health.prober.locked():
            watch = partial(Context().run, self._watch, host, health)  # It belongs to no call.
            with suppress(RuntimeError):  # The process is exiting, or has too many threads.
                threading.Thread(target=watch, daemon=True).start()

    def _watch(self, host: Host, health: NodeHealth) -> None:
        """Probes a node until it is no longer avoided."""
        if not health.prober.acquire(blocking=False):
            return
        try:
            until = time.monotonic()
            while not self._session.is_shutdown:
                penalty = self._check(host, health)
                now = time.monotonic()
                health.record_activity(now)
                until = max(until, now + penalty)
                time.sleep(min(until - now, PROBE_INTERVAL_S))
                if time.monotonic() >= until:
                    return
        finally:
            health.is_stalled = health.is_avoided = False
            health.prober.release()

    def _check(self, host: Host, health: NodeHealth) -> float:
        """Sends one probe, and returns for how long to avoid the node from now on."""
        sent = since = time.monotonic()
        ended = self._probe(host, health)
        pause = health.limit
        while not ended.wait(pause) and not self._session.is_shutdown:
            is_alone = health.last_response <= since and self._is_another_prompt(host, pause / 4)
            if is_alone and health.last_response <= since and not ended.is_set():
                health.is_stalled = health.is_avoided = True
                ended.wait(AVOID_MAX_S)
                return health.end_stall(time.monotonic() - sent)
            since = time.monotonic()
            pause *= 2
        return 0

    def _is_another_prompt(self, late: Host, limit_min: float) -> bool:
        def rank(host: Host) -> tuple[bool, float]:
            # A node that is being probed may have stalled at the same moment.
            health = self._health(host)
            return not health.prober.locked(), health.last_response

        others = filter(self._is_connected, self._session._pools.copy().keys() - {late})
        other = max(others, key=rank, default=None)
        if other is None:
            return False
        sent = time.monotonic()
        ended = self._probe(other, self._health(late))
        is_prompt = ended.wait(max(self._health(other).limit, limit_min))
        if not is_prompt and other.datacenter == late.datacenter:
            self._suspect(other)  # A whole data center may have stalled.
        # If a delay of all nodes has just ended, the first probe's response is about to arrive.
        time.sleep(time.monotonic() - sent)
        return is_prompt and self._is_connected(other)

    def _probe(self, host: Host, payer: NodeHealth) -> threading.Event:
        payer.charge_probe()
        message = QueryMessage(PROBE, ConsistencyLevel.ONE)
        future = send_message(self._session, message, AVOID_MAX_S, host)
        ended = threading.Event()
        future.add_callbacks(lambda _: ended.set(), lambda _: ended.set())
        return ended


def send_message(session: Session, message: Any, timeout: float, host: Host | None) -> Any:
    """Sends a protocol message once, and returns its future."""
    once = policies.FallthroughRetryPolicy()
    future = ResponseFuture(session, message, None, timeout, retry_policy=once, host=host)
    guard(future)
    future.send_request()
    return future


def _words(statement: Any) -> list[str]:
    cql = getattr(statement, "prepared_statement", statement).query_string
    return [word for word in _TOKEN.findall(cql.lower()) if word]


def _may_scan(statement: Any) -> bool:
    """Whether it is a SELECT that may read many rows for one page."""
    if statement is None or (words := _words(statement))[:1] != ["select"]:
        return False
    return statement.routing_key is None or not _SCAN_WORDS.isdisjoint(words)


def _is_repeatable(statement: Any, keyspace: str | None) -> bool:
    """Whether it is a PREPARE or a plain read. The rows of a system table depend on the node."""
    if statement is None:
        return True
    words = _words(statement)
    if words[:1] != ["select"] or "from" not in words[:-1]:
        return False
    names = words[words.index("from") + 1].strip('"'), keyspace or ""
    return statement.consistency_level not in _SERIAL and not any(map(_SYSTEM.fullmatch, names))
