"""Locks with leases and fencing tokens, on the statements of `docs/how-to/locks.md`.

Invariant: the tokens of a lock rise with every acquisition. Each claim names the token that it
read, so a delayed claim cannot apply after another one has.
"""

import math
import os
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from ._calls import Call, Cancelled, sleep
from ._errors import Error, LeaseLost, LockHeld, NotApplied
from ._requests import Attempts, Client, Request, is_invalid, log
from ._schema import parse_name, quoted

DEFAULT_KEYSPACE = "starling_locks"
TTL_MAX_S = 20 * 365 * 86400


@dataclass
class Lease:
    """A held lock. Its holder may pause, so the protected resource must check the token."""

    token: int
    """The fencing token, which is greater than that of every earlier lease of the lock."""
    expires_at: float
    """The `time.monotonic()` at which to stop working. Each renewal advances it."""

    @property
    def held(self) -> bool:
        """Whether the holder may continue to work."""
        return time.monotonic() < self.expires_at


class Claim:
    """One acquisition of a lock, with its renewals and its release."""

    def __init__(self, client: Client, table: str, name: str, ttl: float) -> None:
        if not 2 <= ttl <= TTL_MAX_S:
            raise ValueError(f"invalid ttl {ttl}: a lease lasts from 2 seconds to 20 years")
        self._client = client
        self._keyspace, table = parse_name(table, client.connection.keyspace)
        self._table = quoted([self._keyspace, table], ".")
        self._set_owner = f"UPDATE {self._table} USING TTL ? SET owner = ? WHERE name = ?"
        self._name = name
        self._owner = _new_owner()
        # The token that the last claim has read, and its new one, if that claim may be applied.
        self._claimed: tuple[int | None, int] | None = None
        self._ttl = math.ceil(ttl)
        # The margin allows for clock skew between the nodes.
        self._usable_s = self._ttl - max(self._ttl / 10, 1)
        renew = f"{self._set_owner} IF owner = ?"
        self._renewal = self._request(renew, self._ttl, self._owner, name, self._owner)

    @contextmanager
    def hold(self, wait: float) -> Iterator[Lease]:
        try:
            lease = self._create_and_acquire(wait)
        except BaseException as error:
            if self._claimed and not isinstance(error, Exception):
                Call(is_independent=True).run(self._release, False, self._claimed)
            raise
        renewals = Call(is_independent=True)
        renewer = threading.Thread(target=self._keep, args=(lease, renewals), daemon=True)
        try:
            renewer.start()
            yield lease
        finally:
            renewals.cancel()
            was_kept = Call(is_independent=True).run(self._release, lease.held)
            if renewer.is_alive():
                renewer.join()
            lease.expires_at = -math.inf
        if not was_kept:
            raise LeaseLost(f"the lease of the lock {self._name!r} ended before its release")

    def _create_and_acquire(self, wait: float) -> Lease:
        try:
            return self._acquire(wait)
        except NotApplied as error:
            if not is_invalid(error):
                raise
        self._create_table()
        return self._acquire(wait)

    def _acquire(self, wait: float) -> Lease:
        select = f"SELECT owner, fencing_token FROM {self._table} WHERE name = ?"
        give_up_at = time.monotonic() + wait
        attempts = Attempts(self._client.retry_for)
        while True:
            try:
                self._client.statement(self._renewal)  # Preparing it later could outlast the lease.
                rows = self._client.send(Request(select, [self._name], "SERIAL")).rows
                owner, token = rows[0] if rows else (None, None)
                sent_at = time.monotonic()
                if owner is None:
                    last, token = token, max((token or 0) + 1, time.time_ns() // 1000)
                    is_ours = self._claim(last, token)
                else:  # An earlier attempt may have been applied.
                    is_ours = owner == self._owner and self._renew()
            except Error as error:
                attempts.failed(error)
                continue
            # A slow claim leaves too little of the lease, so the next round renews it first.
            slowest_s = self._usable_s / 3 if owner is None else self._usable_s
            if is_ours and time.monotonic() - sent_at < slowest_s:
                return Lease(token, sent_at + self._usable_s)
            # A claim can lose against a delayed attempt of its own, which the next read shows.
            if owner not in (None, self._owner):
                self._claimed = None
                if time.monotonic() >= give_up_at:
                    raise LockHeld(f"another client holds the lock {self._name!r} (owner {owner})")
            attempts.deadline = time.monotonic() + self._client.retry_for
            attempts.pause()

    def _claim(self, last: int | None, token: int) -> bool:
        # `TTL 0` keeps the token even if the table has a default TTL.
        cql = (
            f"BEGIN BATCH {self._set_owner} IF owner = null AND fencing_token = ?; "
            f"UPDATE {self._table} USING TTL 0 SET fencing_token = ? WHERE name = ?; APPLY BATCH"
        )
        request = self._request(cql, self._ttl, self._owner, self._name, last, token, self._name)
        earlier, self._claimed = self._claimed, (last, token)
        try:
            return bool(self._client.send(request).rows[0][0])
        except NotApplied:
            self._claimed = earlier
            raise

    def _renew(self) -> bool:
        return bool(self._client.send(self._renewal).rows[0][0])

    def _keep(self, lease: Lease, renewals: Call) -> None:
        """Renews the lease whenever a third of its remaining time has passed."""
        with suppress(Cancelled), renewals:
            while True:
                sleep(max((lease.expires_at - time.monotonic()) / 3, 0.05))
                if not lease.held:
                    return
                sent_at = time.monotonic()
                try:
                    lease.expires_at = sent_at + self._usable_s if self._renew() else -math.inf
                except Error as error:
                    log.warning("cannot renew the lock %r: %s", self._name, error)

    def _release(self, was_held: bool, claimed: tuple[int | None, int] | None = None) -> bool:
        """Frees the lock. Returns whether the lease has lasted until now."""
        cql = f"UPDATE {self._table} SET owner = null WHERE name = ? IF owner = ?"
        attempts = Attempts(min(self._client.retry_for, self._ttl))
        try:
            if claimed:  # The claim may still be on its way. It fails once its token is used.
                last, token = claimed
                use_token = (
                    f"UPDATE {self._table} USING TTL 0 SET fencing_token = ? WHERE name = ? "
                    "IF owner = null AND fencing_token = ?"
                )
                self._client.run(self._request(use_token, token, self._name, last), attempts)
            result = self._client.run(self._request(cql, self._name, self._owner), attempts)
        except Error as error:
            log.warning("cannot release the lock %r, so it will expire: %s", self._name, error)
            return was_held
        # The condition is also false if an earlier attempt has released the lock.
        return was_held and bool(result.rows[0][0] or attempts.unknown)

    def _request(self, cql: str, *values: object) -> Request:
        # A node that hangs must leave time to ask another.
        return Request(cql, values, "QUORUM", min(max(self._ttl / 4, 1), self._client.timeout))

    def _create_table(self) -> None:
        attempts = Attempts(self._client.retry_for)
        if self._keyspace == DEFAULT_KEYSPACE:
            factor = min(len(self._client.session.cluster.metadata.all_hosts()), 3)
            replication = {"class": "SimpleStrategy", "replication_factor": factor}
            cql = f"CREATE KEYSPACE IF NOT EXISTS {self._keyspace} WITH replication = {replication}"
            self._client.run(Request(cql), attempts)
        columns = "name text PRIMARY KEY, owner uuid, fencing_token bigint"
        cql = f"CREATE TABLE IF NOT EXISTS {self._table} ({columns}) WITH conflict = 'siblings'"
        self._client.run(Request(cql), attempts)


def _new_owner() -> uuid.UUID:
    """Returns a random id that names this process, in the format of `driver/src/lock/holder.rs`."""
    owner = bytearray(uuid.uuid4().bytes)
    owner[:7] = b"\0\0\0\0SL" + bytes([0x80 | owner[6] & 0x0F])
    owner[13:] = os.getpid().to_bytes(4, "big")[1:]
    return uuid.UUID(bytes=bytes(owner))
