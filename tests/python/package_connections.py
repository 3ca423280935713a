"""The package `starling` after a fork, and after its nodes have moved. Usage as in `package.py`."""

import contextlib
import os
import signal
import socket
import traceback
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from timeouts import TIMEOUTS

import starling
from package import NODE, LossyProxy, connect, create, db, main

DATA_CENTER = "SELECT data_center FROM system.local"


def in_child(function):
    """Calls a function after a fork, and returns the exit status."""
    if child := os.fork():
        return os.waitpid(child, 0)[1]
    signal.alarm(90)
    try:
        function()
        db.close()
        os._exit(0)
    finally:
        traceback.print_exc()
        os._exit(1)


class Address(LossyProxy):
    """An address of the node that can disappear."""

    def __init__(self):
        super().__init__()
        self.port = self.listener.getsockname()[1]
        self.sockets = [self.listener]

    def accept(self):
        with contextlib.suppress(OSError):
            super().accept()

    def forward(self, source, target):
        self.sockets.append(source)
        super().forward(source, target)

    def disappear(self):
        for end in self.sockets:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class Connections(unittest.TestCase):
    def test_children_connect_again_while_the_parent_works(self):
        name = create(mode="merge")
        carts = db.table(name)

        def add():
            carts.change("a", lambda cart: cart.tags.add(str(os.getpid())))
            self.assertTrue(db.execute(f"SELECT who FROM {name}"))

        with ThreadPoolExecutor(2) as pool:
            reads = pool.map(carts.get, ["b"] * 500)
            self.assertEqual([in_child(add) for _ in range(3)], [0] * 3)
            self.assertFalse(any(reads))
        self.assertEqual(in_child(lambda: None), 0)
        self.assertEqual(len(carts.get("a").tags), 3)

    def test_a_wrapped_session_fails_after_a_fork(self):
        carts = starling.wrap(db.session).table(create())
        expected = starling.NotApplied, "fork"
        self.assertEqual(in_child(lambda: self.assertRaisesRegex(*expected, carts.get, "a")), 0)

    def test_a_contact_point_is_resolved_again(self):
        address = Address()
        real = socket.getaddrinfo

        def resolve(name, port, *rest, **options):
            return real(NODE, address.port if name == "db.invalid" else port, *rest, **options)

        with (
            mock.patch("socket.getaddrinfo", resolve),
            starling.connect("db.invalid:1", retry_for=90, **TIMEOUTS) as moving,
        ):
            carts = moving.table(f"app.{create()}")
            for n in range(2):
                carts.update("a", n=n)
                address.disappear()
                address = Address()
                self.assertEqual(carts.get("a").n, n)

    def test_a_local_level_avoids_a_remote_replica(self):
        name = create(mode="lww")
        with connect() as other:
            carts = starling.wrap(other.session, retry_for=0).table(name)
            profile = other.session.cluster.profile_manager.default
            policy = starling._balancing.unwrapped(profile.load_balancing_policy)
            self.assertEqual(policy.local_dc, db.execute(DATA_CENTER)[0].data_center)
            policy.local_dc = "elsewhere"
            self.assertIsNone(carts.get("a"))
            local = carts.using(consistency="LOCAL_ONE")
            self.assertRaisesRegex(starling.NotApplied, "any hosts", local.get, "a")

    def test_an_invalid_port_is_named(self):
        for host in f"{NODE}:", f"{NODE}:x", "[::1]:65536":
            self.assertRaisesRegex(ValueError, "invalid port", starling.connect, host)

    def test_the_session_cannot_be_replaced(self):
        self.assertRaises(AttributeError, setattr, db, "session", None)

    def test_a_legacy_setting_breaks_no_call(self):
        with connect() as other:
            carts = other.table(create(mode="lww"))
            other.session.default_timeout = 30
            self.assertEqual(carts.put("a", n=1), carts.get("a"))


main()
