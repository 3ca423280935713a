"""Keeps a session of cassandra-driver usable after a fork, and after all nodes have moved."""

import logging
import os
import re
import socket
import threading
import time
import weakref
from collections.abc import Iterator
from concurrent.futures import as_completed
from contextlib import ExitStack, suppress
from functools import lru_cache, partial
from typing import Any

from cassandra import AuthenticationFailed, DriverException, InvalidRequest, Unauthorized
from cassandra.cluster import EXEC_PROFILE_DEFAULT, NoHostAvailable, Session
from cassandra.connection import DefaultEndPoint, EndPoint
from cassandra.policies import HostDistance
from cassandra.protocol import PrepareMessage
from cassandra.query import PreparedStatement, tuple_factory

from ._balancing import LocalFirstPolicy, unwrapped
from ._calls import Cancelled, guard
from ._cluster import Cluster
from ._errors import InvalidStatement, NotApplied, PermissionDenied, Unavailable
from ._stalls import Router, send_message

log = logging.getLogger("starling")

REDIAL_PAUSE_S = 1


class Connection:
    """A session. Without the `options` of its `Cluster`, it is the application's."""

    def __init__(self, session: Session, options: dict[str, Any] | None = None) -> None:
        self._options = options
        self._is_closed = False
        self._opening = threading.Lock()
        self._use(session)
        _connections.add(self)

    @property
    def session(self) -> Session:
        """The session. In the child of a fork, the first use connects again."""
        if self._pid != os.getpid() and not self._is_closed:
            if self._options is None:
                raise NotApplied("a wrapped session does not survive a fork: use connect()")
            with self._opening:
                if self._pid != os.getpid():
                    # The contact points may be down by now, so add the nodes that the parent used.
                    used = (host.endpoint for host in self._session.get_pool_state())
                    points = [*self._session.cluster.contact_points, *used]
                    policy = unwrapped(self.profile.load_balancing_policy)
                    local_dc = getattr(policy, "local_dc", None)
                    session = open_session(points, self._options, self.keyspace, local_dc)
                    session.cluster._user_types.update(self._session.cluster._user_types)
                    self._use(session)
        return self._session

    @property
    def keyspace(self) -> str | None:
        keyspace: str | None = self._session.keyspace
        return keyspace

    def execute(self, statement: Any, preferred: Any, **options: Any) -> Any:
        """Sends a statement, if possible to the `preferred` node, and returns its future."""
        execute = partial(self.session.execute_async, statement, **options)

        def start(host: Any) -> Any:
            try:
                return execute(host=host, execution_profile=self.profile)
            except ValueError:  # A session with legacy settings, like cqlengine's, has no profiles.
                return execute(host=host)

        return self.router.send(start, statement, preferred)

    def refresh(self, cql: str) -> None:
        """Forgets the prepared statements if the markers of this one now have other types."""
        known = self.prepare(cql, self.keyspace)
        if _prepare(self.session, self.router, cql).query_id != known.query_id:
            self.prepare.cache_clear()

    def redial(self) -> None:
        """Dials the contact points in the background, if no node is connected."""
        pools = self._session.get_pool_state().values()
        if not any(pool["open_count"] for pool in pools) and self._dialing.acquire(blocking=False):
            threading.Thread(target=self._dial_contact_points, daemon=True).start()

    def close(self) -> None:
        if self._options is not None:
            self._is_closed = True
            self._session.cluster.shutdown()

    def abandon(self) -> None:
        """Runs in the child of a fork, where a shutdown would wait for the parent's threads."""
        self._opening = threading.Lock()
        if self._options is not None:
            for inherited in self._session, self._session.cluster:
                inherited.is_shutdown = True
                inherited.shutdown = lambda: None

    def _use(self, session: Session) -> None:
        self._session = session
        self._dialing = threading.Lock()
        if (guard, (), {}) not in session._request_init_callbacks:
            session.add_request_init_listener(guard)
        self.profile = session.execution_profile_clone_update(
            EXEC_PROFILE_DEFAULT, row_factory=tuple_factory
        )
        router = self.router = Router(session, self.profile.load_balancing_policy)
        self.prepare = lru_cache(1000)(lambda cql, _keyspace: _prepare(session, router, cql))
        self._pid = os.getpid()

    def _dial_contact_points(self) -> None:
        # cassandra-driver resolves them once, and forgets those that are not a node's own address.
        # It has no public call for this, and a new session would break users of `db.session`.
        cluster = self._session.cluster
        control = cluster.control_connection
        try:
            endpoints = _resolve(cluster)
            if hasattr(cluster, "_resolve_hostnames"):
                # scylla-driver dials them itself, but some releases then open no pool.
                endpoints = iter(())
                self._session.update_created_pools()
            for endpoint in endpoints:
                host, is_new = cluster.add_host(endpoint, signal=False)
                try:
                    control._set_new_connection(control._try_connect(host))
                    cluster.on_up(host)
                    break
                except Exception:
                    log.debug("cannot connect to %s", endpoint, exc_info=True)
                    if is_new:
                        cluster.metadata.remove_host(host)
            time.sleep(REDIAL_PAUSE_S)
        except Cancelled:
            log.debug("the connection was closed while dialing")
        finally:
            self._dialing.release()


def open_session(
    points: list[Any], options: dict[str, Any], keyspace: str | None, local_dc: str | None = None
) -> Session:
    with ExitStack() as cleanup:
        try:
            cluster = cleanup.enter_context(Cluster(points, **options))
            _replace_default_policy(cluster, options, local_dc)
            session = cluster.connect()
            # That has waited for any one node, but a local level needs a local one.
            for _ in as_completed(session._initial_connect_futures):
                if HostDistance.LOCAL in map(cluster.profile_manager.distance, [*session._pools]):
                    break
            if keyspace is not None:
                session.set_keyspace(keyspace)
        except (NoHostAvailable, DriverException) as cause:
            hosts = ", ".join(map(str, points))
            raise _failure_class(cause)(f"cannot connect to {hosts}: {cause!r}") from cause
        cleanup.pop_all()
        return session


def contact_point(host: Any) -> Any:
    """Splits `host:port` and `[IPv6]:port`. Other forms are left to cassandra-driver."""
    match = isinstance(host, str) and re.fullmatch(r"(\[.+\]|[^:]+)(?::([^:]*))?", host)
    if not match:
        return host
    name, port = match.groups()
    if port is None:
        return name.strip("[]")
    if not (port.isdecimal() and 0 < int(port) < 65536):
        raise ValueError(f"invalid port in {host!r}: expected a number from 1 to 65535")
    return name.strip("[]"), int(port)


def _failure_class(cause: Exception) -> type[NotApplied]:
    causes = [cause, *(getattr(cause, "errors", None) or {}).values()]
    if any(isinstance(it, AuthenticationFailed | Unauthorized) for it in causes):
        return PermissionDenied
    if any(isinstance(it, InvalidRequest) for it in causes):  # The keyspace is missing.
        return InvalidStatement
    return Unavailable


def _replace_default_policy(cluster: Cluster, options: Any, local_dc: str | None) -> None:
    """Works in place, because a policy among the options forbids profiles or legacy settings."""
    profile = (options.get("execution_profiles") or {}).get(EXEC_PROFILE_DEFAULT)
    if options.get("load_balancing_policy") or profile and profile._load_balancing_policy_explicit:
        return
    policy = cluster.profile_manager.default.load_balancing_policy
    if getattr(unwrapped(policy), "local_dc", None) == "":  # Or else it was assigned later.
        child = policy._child_policy = LocalFirstPolicy(local_dc)
        policy.make_query_plan = partial(child.restrict, policy.make_query_plan)


def _prepare(session: Session, router: Router, cql: str) -> PreparedStatement:
    """Replaces `Session.prepare`, which cannot avoid a node. Other nodes prepare on first use."""
    start = partial(send_message, session, PrepareMessage(cql), session.default_timeout)
    reply = router.send(start, None).result().one()
    cluster = session.cluster
    # Newer releases of scylla-driver require this argument, and the others refuse it.
    extra = {"is_lwt": reply.is_lwt} if hasattr(reply, "is_lwt") else {}
    prepared = PreparedStatement.from_message(
        query_id=reply.query_id,
        column_metadata=reply.bind_metadata,
        pk_indexes=reply.pk_indexes,
        cluster_metadata=cluster.metadata,
        query=cql,
        prepared_keyspace=None,
        protocol_version=cluster.protocol_version,
        result_metadata=reply.column_metadata,
        result_metadata_id=reply.result_metadata_id,
        column_encryption_policy=cluster.column_encryption_policy,
        **extra,
    )
    cluster.add_prepared(reply.query_id, prepared)
    return prepared


def _resolve(cluster: Cluster) -> Iterator[EndPoint]:
    for point in cluster.contact_points:
        if isinstance(point, EndPoint):
            yield point
            continue
        name, port = point if isinstance(point, tuple) else (point, cluster.port)
        with suppress(OSError):
            for *_, address in socket.getaddrinfo(name, port, type=socket.SOCK_STREAM):
                yield DefaultEndPoint(*address[:2])


def _abandon_all() -> None:
    for connection in _connections:
        connection.abandon()


_connections = weakref.WeakSet[Connection]()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_abandon_all)
