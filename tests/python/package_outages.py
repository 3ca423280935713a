"""The package `starling` and its web shop while nodes are down.

usage: package_outages.py shop|levels NODE…

`tests/long/python_outages.rs` kills and starts the nodes that this script prints.
"""

import contextlib
import html
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from multiprocessing import get_context
from pathlib import Path
from urllib.parse import urlencode

import numpy
import pandas
from cassandra.policies import WhiteListRoundRobinPolicy
from timeouts import TIMEOUTS

import starling

SCENARIO, *NODES = sys.argv[1:]
SHOP = Path(__file__).parents[2] / "driver/python/examples/shop.py"
LOCAL = "SELECT key FROM system.local"
check = unittest.TestCase()


def nodes(request):
    print(request, flush=True)
    assert sys.stdin.readline()


def wait_until(condition):
    while not condition():
        time.sleep(0.2)


@contextlib.contextmanager
def gunicorn():
    shutil.copy(SHOP, ".")
    with socket.create_server((NODES[0], 0)) as listener:
        options = f"--preload --workers 2 --threads 4 --timeout 0 --bind fd://{listener.fileno()}"
        server = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *options.split(), "shop:app"],
            env=os.environ | {"SHOP_HOSTS": f"{NODES[0]}:9042", "HOME": os.getcwd()},
            pass_fds=[listener.fileno()],
            stdout=sys.stderr,
        )
        address = listener.getsockname()
    with server:
        try:
            yield address
        finally:
            server.terminate()


class Customer:
    def __init__(self, address, name):
        self.address = address
        self.name = name

    def send(self, action, form, status=303):
        with contextlib.closing(HTTPConnection(*self.address)) as http:
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
            body = urlencode(form, doseq=True)
            http.request("POST" if action else "GET", f"/{self.name}/{action}", body, headers)
            response = http.getresponse()
            page = response.read().decode()
        check.assertEqual(response.status, status, page)
        check.assertNotIn("<script>", page)
        return page

    def add(self, item):
        self.send("add", {"item": item})

    def form(self):
        form = {"shown": []}
        for name, value in re.findall(r'name=(\w+) value="(.*?)"', self.send("", {}, 200)):
            form.setdefault(name, []).append(html.unescape(value))
        return form


def use_the_forms(customer, db):
    customer.add("tea")
    customer.add('"><script>')
    old = customer.form()
    customer.add("tea")
    for item in old["shown"]:
        customer.send("remove", old | {"item": item})
    for address in "north", "south", "":
        customer.send("address", old | {"address": address})
    form = customer.form()
    check.assertEqual((form["shown"], form["address"]), (["tea"], ["north  or  south"]))
    customer.send("checkout", form, 409)
    for context in "cafe", "no":
        customer.send("address", form | {"address": "east", "context": context}, 409)
    customer.send("address", form | {"address": "south"})
    form = customer.form()
    customer.send("checkout", form | {"shown": []}, 409)
    customer.send("checkout", form, 200)
    customer.send("checkout", form, 409)
    # The old form neither changes its order nor empties a refilled cart.
    customer.add("tea")
    for address in "south", "west":
        customer.send("address", customer.form() | {"address": address})
        page = customer.send("checkout", form | {"address": address}, 409)
        check.assertIn("already placed", page)
        check.assertEqual(customer.form()["shown"], ["tea"])
    [order] = db.table("webshop.orders").find()
    check.assertEqual((order.items, order.address), ({"tea"}, "south"))


def shop():
    check.assertLess(len(SHOP.read_text().splitlines()), 150)
    db = starling.connect(NODES[0], **TIMEOUTS)
    with db, gunicorn() as address, ThreadPoolExecutor(4) as pool:
        use_the_forms(Customer(address, "forms"), db)
        customers = [Customer(address, f"c{number}") for number in range(40)]

        def add(*items):
            for call in [pool.submit(it.add, item) for it in customers for item in items]:
                call.result()

        add("tea")
        db.session.cluster.refresh_keyspace_metadata("webshop")
        replicas = db.session.cluster.metadata.get_replicas("webshop", b"c0")
        third, first, second = sorted(NODES.index(host.address) for host in replicas)
        db.execute("CREATE TABLE webshop.lists (who text PRIMARY KEY, items set<text>)")
        lists = db.table("webshop.lists", items=starling.union)
        lists.using(consistency="ALL").put("c0", items={"tea"})
        _, context = lists.read("c0")
        nodes(f"kill {first} {second}")
        # Without the option, this outage refuses some of the carts.
        strict = starling.wrap(db.session, retry_for=2).table("webshop.carts")
        with check.assertRaisesRegex(starling.NotApplied, "sloppy=True"):
            for customer in customers:
                try:
                    strict.get(customer.name)
                except starling.NotApplied as error:
                    # Soon after a kill, a read can time out in cassandra-driver with this message.
                    if "Connection defunct" not in str(error):
                        raise
        add("jam", "milk")
        # With all replicas down, the edit of an empty row must not replace what the form has read.
        nodes(f"kill {third}")
        lists.change("c0", lambda row: row.items.add("jam"), context=context, sloppy=True)
        nodes("start")
        wait_until(lambda: lists.get("c0").items == {"tea", "jam"})
        items = ["jam", "milk", "tea"]
        wait_until(lambda: all(it.form()["shown"] == items for it in customers))


def use_numpy_and_pandas(db):
    db.execute("CREATE TABLE app.docs (k int PRIMARY KEY, items int, e vector<float, 2>)")
    db.execute("INSERT INTO app.docs (k, items) VALUES (?, ?)", numpy.array([1, 2]))
    docs = db.table("app.docs")
    check.assertEqual(docs.update(numpy.int32(1), e=numpy.ones(2, "f")), docs.get(1))
    frame = pandas.DataFrame(docs.find())
    check.assertEqual(frame.to_dict("records"), [{"k": 1, "items": 2, "e": [1, 1]}])


class OneNode(WhiteListRoundRobinPolicy):
    """Sends all requests to `address`."""

    address = NODES[0]

    def make_query_plan(self, *_):
        return [host for host in super().make_query_plan() if host.address == self.address]


def levels():
    policy = OneNode(NODES)
    db = starling.connect(NODES[0], load_balancing_policy=policy, timeout=30, **TIMEOUTS)
    replication = {"class": "SimpleStrategy", "replication_factor": 2}
    db.execute(f"CREATE KEYSPACE app WITH replication = {replication}")
    use_numpy_and_pandas(db)
    handles = []
    for mode in "siblings", "merge":
        options = f"conflict = '{mode}' AND speculative_retry = 'NEVER'"
        db.execute(f"CREATE TABLE app.{mode} (k int PRIMARY KEY, n int) WITH {options}")
        plain = db.table(f"app.{mode}").using(consistency="ONE")
        handles.append((plain, plain.using(causal=True), {}))
    with starling.connect(NODES[1], **TIMEOUTS) as parent:
        wait_until(lambda: len(parent.session.get_pool_state()) == 2)
        nodes("kill 1")
        # The child of a fork connects although its contact point is down.
        child = get_context("fork").Process(target=parent.execute, args=[LOCAL], daemon=True)
        child.start()
        child.join()
        check.assertEqual(child.exitcode, 0)
    for _, causal, contexts in handles:
        for key in range(30):
            causal.put(key, n=7)
        contexts.update((key, causal.read(key)[1]) for key in range(10))
    check.assertEqual(len(db.execute("SELECT n FROM app.merge", consistency="ONE")), 30)
    nodes("start")
    policy.address = NODES[1]
    for plain, causal, contexts in handles:
        for key, context in contexts.items():
            check.assertEqual(plain.read(key, context=context)[0].n, 7)
            check.assertEqual(causal.get(key + 10).n, 7)
        check.assertIn(None, [plain.get(key) for key in range(20, 30)])
    db.close()


signal.signal(signal.SIGALRM, lambda *_: check.fail("the scenario has timed out"))
signal.alarm(300)
assert Path(starling.__file__).resolve().is_relative_to(Path.cwd())
{"shop": shop, "levels": levels}[SCENARIO]()
