"""Connecting, and the entry points to tables, transactions, locks and statements."""

import math
import os
import ssl
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any, overload

from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Session
from cassandra.policies import ExponentialReconnectionPolicy

from ._commit import Commit
from ._connection import Connection, contact_point, open_session
from ._lock import DEFAULT_KEYSPACE, Claim, Lease
from ._reader import Reader
from ._requests import Client, Request
from ._table import BaseTable, Table, TypedTable, open_table
from ._transaction import Transaction, operation_id
from ._values import Row, Rule, T


class Database(AbstractContextManager["Database"]):
    """A connection to a cluster; see `connect` and `wrap`. Threads can share it and its tables."""

    def __init__(self, client: Client) -> None:
        self._client = client

    @property
    def session(self) -> Session:
        """The session of cassandra-driver. The child of a fork has its own."""
        return self._client.session

    @overload
    def table(self, name: str, /, **rules: Rule) -> Table: ...
    @overload
    def table(self, name: str, cls: type[T], /, **rules: Rule) -> TypedTable[T]: ...
    def table(self, name: str, cls: Any = None, /, **rules: Rule) -> Any:
        """Opens a table or a view, whose rows are objects of a dataclass or a pydantic model.

        Without a class, they are `Row`s. Each rule merges the concurrent values of one column.
        """
        return open_table(Reader(self._client, name, cls, rules))

    def transact(
        self,
        function: Callable[[Transaction], T],
        /,
        *,
        once: tuple[BaseTable[Any], Any] | None = None,
        timeout: float = 30,
    ) -> T:
        """Calls `function(tx)`, writes all its edits or none, and returns its result.

        If another client has changed a row that it has read, the function is called again, so it
        must have no other effects. After `timeout` seconds of that, `Unavailable` is raised.

        `once` is a table with a column `done boolean`, and a key that names this operation. It
        makes the call safe to repeat: a later call raises `AlreadyApplied`, or `Refused` if the
        operation was given up. Without it, a lost response raises `OutcomeUnknown`.
        """
        commit = Commit[T](self._client, timeout, operation_id(once))
        return commit.run(lambda plan: Transaction(plan)._run(function))

    def lock(
        self,
        name: str,
        ttl: float = 30,
        *,
        wait: float = math.inf,
        table: str = f"{DEFAULT_KEYSPACE}.locks",
    ) -> AbstractContextManager[Lease]:
        """Holds a lock during a `with` block, and renews it in a thread. Creates a missing table.

        Raises `LockHeld` after `wait` seconds, and `LeaseLost` if the block outlives the lease.
        """
        return Claim(self._client, table, name, ttl).hold(wait)

    def execute(
        self, cql: str, values: Sequence[Any] = (), *, consistency: str | None = None
    ) -> list[Row]:
        """Executes a statement with `?` markers, and returns all its rows without merging them."""
        client = self._client.at(consistency)
        request = Request(cql, list(values) if hasattr(values, "__array__") else values)
        columns, rows, request.paging_state = client.run(request)
        if request.paging_state:
            rows.extend(client.rows(request))
        return [Row(**dict(zip(columns, row, strict=True))) for row in rows]

    def close(self) -> None:
        """Closes the connections that `connect` has opened. A wrapped session stays open."""
        self._client.connection.close()

    def __exit__(self, *_: object) -> None:
        self.close()


def connect(
    host: str,
    *hosts: str,
    keyspace: str | None = None,
    user: str | None = None,
    password: str | None = None,
    tls: str | os.PathLike[str] | ssl.SSLContext | None = None,
    consistency: str = "QUORUM",
    timeout: float = 12,
    retry_for: float = 30,
    **options: Any,
) -> Database:
    """Connects to a cluster through any of these nodes, each a `"host"` or a `"host:port"`.

    `tls` is the file of the trusted CAs, or a context. `timeout` limits one attempt in seconds, and
    `retry_for` the retries of a request. cassandra-driver's `Cluster` gets the other options.
    """
    if (user is None) != (password is None):
        raise ValueError("a login needs both user and password")
    if tls is not None and not isinstance(tls, ssl.SSLContext):
        tls = ssl.create_default_context(cafile=tls)
    defaults = {
        "auth_provider": None if user is None else PlainTextAuthProvider(user, password),
        "ssl_context": tls,
        "protocol_version": 4,
        "control_connection_timeout": timeout,
        # By default, a hung node delays each new statement, and reconnecting takes up to 10 min.
        "prepare_on_all_hosts": False,
        "reconnection_policy": ExponentialReconnectionPolicy(0.2, 5, max_attempts=None),
        # Each attempt to reach a silent node blocks a thread, and so does a wait for schema
        # agreement. With the default of two, a statement's first use on a node queues behind them.
        "executor_threads": 64,
    }
    points = [contact_point(it) for it in (host, *hosts)]
    options = defaults | options
    connection = Connection(open_session(points, options, keyspace), options)
    try:
        return Database(Client(connection, consistency, timeout, retry_for))
    except ValueError:
        connection.close()
        raise


def wrap(
    session: Session, *, consistency: str = "QUORUM", timeout: float = 12, retry_for: float = 30
) -> Database:
    """Uses a session of cassandra-driver, but not its consistency level or retry policy."""
    return Database(Client(Connection(session), consistency, timeout, retry_for))
