"""The package `starling` and its examples while nodes are down.

usage: package_outages.py shop|chat|levels|datacenters NODE…

`tests/long/python_outages.rs` kills, pauses and starts the nodes that this script prints.
"""

import contextlib
import html
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor, as_completed
from datetime import datetime
from http.client import HTTPConnection
from multiprocessing import get_context
from pathlib import Path
from urllib.parse import urlencode

from cassandra.cluster import EXEC_PROFILE_DEFAULT, ExecutionProfile
from cassandra.policies import DCAwareRoundRobinPolicy, WhiteListRoundRobinPolicy
from timeouts import TIMEOUTS

import starling

SCENARIO, *NODES = sys.argv[1:]
EXAMPLES = Path(__file__).parents[2] / "driver/python/examples"
LOCAL = "SELECT key FROM system.local"
check = unittest.TestCase()


def nodes(request):
    print(request, flush=True)
    assert sys.stdin.readline()


def wait_until(condition):
    while not condition():
        time.sleep(0.2)


def in_child(function):
    child = get_context("fork").Process(target=function, daemon=True)
    child.start()
    child.join()
    check.assertEqual(child.exitcode, 0)


@contextlib.contextmanager
def serving(example, command):
    """Runs an example in a web server, whose command ends with the listener's descriptor."""
    source = Path(shutil.copy(EXAMPLES / f"{example}.py", "."))
    check.assertLess(len(source.read_text().splitlines()), 200)
    with socket.create_server((NODES[0], 0)) as listener:
        hosts = {f"{example.upper()}_HOSTS": f"{NODES[0]}:9042"}
        server = subprocess.Popen(
            [sys.executable, "-m", *f"{command}{listener.fileno()} {example}:app".split()],
            env=os.environ | hosts | {"HOME": os.getcwd()},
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

    def send(self, action, form, *statuses):
        with contextlib.closing(HTTPConnection(*self.address)) as http:
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
            body = urlencode(form, doseq=True)
            http.request("POST" if action else "GET", f"/{self.name}/{action}", body, headers)
            response = http.getresponse()
            page = response.read().decode()
        check.assertIn(response.status, statuses or [303], page)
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
    check.assertEqual(db.table("webshop.accounts").get(customer.name).balance, 95)


def compete_for_the_stock(address, db, pool):
    """Three customers click twice for two cakes. The loser is not charged, and takes no bun."""
    stock, accounts = db.table("webshop.stock"), db.table("webshop.accounts")
    stock.put("cake", units=2)
    customers = [Customer(address, f"buyer{number}") for number in range(3)]
    for customer in customers:
        customer.add("cake")
        customer.add("bun")
        customer.send("address", customer.form() | {"address": "north"})
    forms = [(customer, customer.form()) for customer in customers]
    clicks = [pool.submit(it.send, "checkout", form, 200, 409) for it, form in forms for _ in "ab"]
    pages = [click.result() for click in clicks]
    for notice in "Thank you", "already placed", "run out of cake":
        check.assertEqual(sum(notice in page for page in pages), 2, notice)
    check.assertEqual([row.units for row in stock.get_many(["cake", "bun"])], [0, 8])
    for customer in customers:
        orders = [*db.table("webshop.orders").range(customer.name)]
        account = accounts.get(customer.name)
        outcome = len(orders), account and account.balance, customer.form()["shown"]
        check.assertIn(outcome, [(1, 90, []), (0, None, ["bun", "cake"])])


def shop():
    gunicorn = "gunicorn --preload --workers 2 --threads 4 --timeout 0 --bind fd://"
    db = starling.connect(NODES[0], **TIMEOUTS)
    with db, serving("shop", gunicorn) as address, ThreadPoolExecutor(4) as pool:
        use_the_forms(Customer(address, "forms"), db)
        compete_for_the_stock(address, db, pool)
        customers = [Customer(address, f"c{number}") for number in range(40)]

        def add(*items):
            for call in [pool.submit(it.add, item) for it in customers for item in items]:
                call.result()

        add("tea")
        check.assertNotIn("incomplete", customers[0].send("", {}, 200))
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
        with check.assertRaisesRegex(starling.Unavailable, "sloppy=True"):
            for customer in customers:
                strict.get(customer.name)
        check.assertIn("your cart may be incomplete", customers[0].send("", {}, 200))
        add("jam", "milk")
        # The only live replica may have missed writes, so an edit can only add.
        sloppy = db.table("webshop.carts").using(sloppy=True)
        edits = [
            lambda cart: setattr(cart, "address", f"{cart.address} 2"),
            lambda cart: (cart.items.add("egg"), cart.items.discard("tea")),
            lambda cart: None,
        ]
        for edit in edits:
            check.assertRaisesRegex(starling.Unavailable, "only add", sloppy.change, "c0", edit)
        with check.assertRaisesRegex(starling.Unavailable, "renew"):
            sloppy.change("c0", lambda cart: cart.items.add("egg"), ttl=60)
        # Without that option, stand-ins answer for a row that they have received.
        check.assertRaisesRegex(starling.Unavailable, "only add", strict.change, "c0", edits[0])
        customers[0].send("address", customers[0].form() | {"address": "north"})
        # With all replicas down, the edit of an empty row must not replace what the form has read.
        nodes(f"kill {third}")
        lists.change("c0", lambda row: row.items.add("jam"), context=context, sloppy=True)
        nodes("start")
        wait_until(lambda: lists.get("c0").items == {"tea", "jam"})
        items = ["jam", "milk", "tea"]
        wait_until(lambda: all(it.form()["shown"] == items for it in customers))
        wait_until(lambda: customers[0].form()["address"] == ["north"])


def check_types():
    """The checkers find the package through its `py.typed`, as in an application."""
    right = (EXAMPLES / "chat.py").read_text()
    os.mkdir("app")
    Path("app/right.py").write_text(right)
    Path("app/wrong.py").write_text(right.replace("message.likes.add", "message.lieks.add"))
    with Path("app/wrong.py").open("a") as wrong:
        wrong.write("async def f(it: Messages) -> None:\n")
        wrong.write("    await it.change(1, lambda message: message.txet)\n")
    for checker in ["mypy", "--strict"], ["pyright", "--pythonpath", sys.executable]:
        command = [sys.executable, "-m", *checker, "right.py", "wrong.py"]
        output = subprocess.run(command, cwd="app", text=True, capture_output=True, check=False)
        errors = re.findall(r'(\w+)\.py:.* error: (?:.*attribute "(\w+)")?', output.stdout)
        check.assertEqual(errors, [("wrong", "lieks"), ("wrong", "txet")], output)


def chat():
    def call(method, path, body=None):
        with contextlib.closing(HTTPConnection(*address)) as http:
            headers = {"Content-Type": "application/json"}
            http.request(method, f"/rooms/lobby/messages{path}", json.dumps(body), headers)
            response = http.getresponse()
            return response.status, json.loads(response.read() or "null")

    def like(who):
        for path in paths:
            # Only an acknowledged like counts, so the client repeats the others.
            while (status := call("PUT", f"{path}/likes/{who}")[0]) == 503:
                pass
            check.assertEqual(status, 200)

    check_types()
    uvicorn = "uvicorn --no-access-log --fd "
    with serving("chat", uvicorn) as address, ThreadPoolExecutor(100) as pool:
        sent = [call("POST", "", {"text": str(number)})[1] for number in range(6)]
        sent.sort(key=lambda it: (datetime.fromisoformat(it["at"]), it["id"]), reverse=True)
        deleted, *paths = (f"/{it['at']}/{it['id']}" for it in sent)
        check.assertEqual(call("DELETE", deleted)[0], 204)
        check.assertEqual(call("PUT", f"{deleted}/likes/late")[0], 404)
        check.assertEqual(call("GET", "?at=0001-01-01T00:00:00%2B01:00")[0], 422)
        users = [f"user{number}" for number in range(200)]
        calls = [pool.submit(like, who) for who in users]
        next(as_completed(calls)).result()
        nodes("kill 0")
        for it in calls:
            it.result()
        nodes("start")
        first = call("GET", "?limit=2")[1]
        rest = call("GET", "?" + urlencode({"at": first[-1]["at"], "id": first[-1]["id"]}))[1]
        shown = [it | {"likes": set(it["likes"])} for it in first + rest]
        check.assertEqual(shown, [it | {"likes": set(users)} for it in sent[1:]])


def use_numpy_and_pandas(db):
    import numpy
    import pandas

    db.execute("CREATE TABLE app.docs (k int PRIMARY KEY, items int, e vector<float, 2>)")
    db.execute("INSERT INTO app.docs (k, items) VALUES (?, ?)", numpy.array([1, 2]))
    docs = db.table("app.docs")
    check.assertEqual(docs.update(numpy.int32(1), e=numpy.ones(2, "f")), docs.get(1))
    frame = pandas.DataFrame(map(vars, docs.find()))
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
        in_child(lambda: parent.execute(LOCAL))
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


def coordinator(db, level="QUORUM"):
    return db.execute("SELECT data_center FROM system.local", consistency=level)[0].data_center


def datacenters():
    """The first two nodes are in the north, and the others in the south."""
    patient = {"timeout": 600, "idle_heartbeat_interval": 0}
    db = starling.connect(NODES[0], NODES[2], **patient, **TIMEOUTS)
    hasty = starling.wrap(db.session, retry_for=0)
    check.assertEqual({coordinator(hasty, "LOCAL_ONE") for _ in NODES}, {"north"})
    replication = {"class": "SimpleStrategy", "replication_factor": 5}
    db.execute(f"CREATE KEYSPACE app WITH replication = {replication}")
    columns = "k int PRIMARY KEY, items set<int>"
    db.execute(f"CREATE TABLE app.sets ({columns}) WITH conflict = 'merge' AND cdc = true")
    sets = db.table("app.sets")
    changes = sets.follow(next(sets.follow()).position)
    profiles = {EXEC_PROFILE_DEFAULT: ExecutionProfile(DCAwareRoundRobinPolicy())}
    pinned = starling.connect(NODES[0], execution_profiles=profiles, retry_for=0, **TIMEOUTS)

    def add(item):
        sets.change(0, lambda row: row.items.add(item))
        next(page for page in changes for row in page.rows if item in row.items)

    def stays_local():
        check.assertEqual(coordinator(db), "south")
        local = starling.wrap(db.session, retry_for=0)
        for level in "LOCAL_ONE", "LOCAL_QUORUM", "LOCAL_SERIAL":
            check.assertRaisesRegex(starling.NotApplied, "any hosts", coordinator, local, level)

    with db, pinned:
        with db.lock("across", ttl=600, table="app.locks"):
            add(1)
            nodes("kill 0 1")
            add(2)
        stays_local()
        in_child(stays_local)
        check.assertRaises(starling.NotApplied, coordinator, pinned)
        with starling.connect(NODES[0], NODES[2], **TIMEOUTS) as late:
            check.assertEqual(coordinator(late, "LOCAL_ONE"), "south")
        nodes("start")
        wait_until(lambda: len(db.session.get_pool_state()) == len(NODES))
        wait_until(lambda: {coordinator(db) for _ in NODES} == {"north"})
        # No timeout ends these reads. Only the probes can find the south.
        nodes("pause 0 1")
        add(3)
        nodes("start")
        check.assertEqual(sets.get(0).items, {1, 2, 3})


signal.signal(signal.SIGALRM, lambda *_: check.fail("the scenario has timed out"))
signal.alarm(300)
assert Path(starling.__file__).resolve().is_relative_to(Path.cwd())
{"shop": shop, "chat": chat, "levels": levels, "datacenters": datacenters}[SCENARIO]()
