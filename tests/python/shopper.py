"""Changes a cart, increments a counter and takes a lock with the package `starling`.

usage: shopper.py NAME SEED HOST…

It logs like `tests/bin/shopper.rs`, and `counted` for each increment. It exits when stdin closes.
"""

import itertools
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from cassandra.policies import AddressTranslator
from timeouts import TIMEOUTS

import starling


class BehindProxies(AddressTranslator):
    """See `tests/harness/src/address_map.rs`."""

    def translate(self, address):
        network, _, host = address.rpartition(".")
        return f"{network}.{int(host) % 100 + 100}"


def say(line):
    with output:
        print(line)


def shop(step):
    tried = []

    def edit(cart):
        if cart.items and chance.randrange(3) == 0:
            verb, item = "remove", chance.choice(list(cart.items))
        else:
            verb, item = "add", f"{name}/{step}"
        getattr(cart.items, verb)(item)
        say(f"{verb} tried {item}")
        tried.append((verb, item))

    try:
        for item in gone.intersection(carts.change("family", edit).items):
            say(f"revived {item}")
    except starling.OutcomeUnknown as error:
        say(f"unknown {error!r}")
        return
    [(verb, item)] = tried
    say(f"{verb} done {item}")
    if verb == "remove":
        gone.add(item)


def count(step):
    hits.increment(step % 8, n=1)
    say("counted")


def lock(_):
    with db.lock("till", ttl=120, table="shop.locks") as lease:
        say(f"token {lease.token}")


def repeat(action):
    for step in itertools.count():
        action(step)
        if ended.wait(0.03):
            return


name, seed, *hosts = sys.argv[1:]
chance, gone, ended, output = random.Random(seed), set(), threading.Event(), threading.Lock()
db = starling.connect(*hosts, retry_for=120, address_translator=BehindProxies(), **TIMEOUTS)
carts, hits = db.table("shop.carts", items=starling.CausalSet), db.table("shop.hits")
with db, ThreadPoolExecutor(3) as pool:
    results = pool.map(repeat, [shop, count, lock])
    sys.stdin.read()
    ended.set()
    list(results)
