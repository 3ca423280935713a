"""Edits carts through one node, as `tests/long/cart/races.rs` commands.

usage: cart_client.py HOST

A command is a line `ACTION CART ARGUMENT`, and each reply is a line of JSON. A change replies with
the log that it has read, waits for a line, writes, and replies again.
"""

import json
import sys

from cassandra.policies import WhiteListRoundRobinPolicy
from timeouts import TIMEOUTS

import starling


def reply(value: object) -> None:
    print(json.dumps(value), flush=True)


def keep_all(addresses: list[str]) -> str:
    return " ".join(sorted(set(filter(None, addresses)), key=int))


def change(action: str, key: int, number: int) -> None:
    def edit(cart: starling.Row) -> None:
        reply(list(cart.log))
        input()
        cart.log.add(number)
        if action == "Address":
            cart.address = str(number)
        elif action == "Add":
            cart.items.add("tea")
            cart.saved.add("tea")
        else:
            cart.items.discard("tea")
            cart.saved.discard("tea")

    carts.change(key, edit, sloppy=True)


def read(key: int) -> dict[str, object]:
    cart, context = carts.read(key, sloppy=True)
    if cart is None:
        return {"context": context, "log": [], "content": [False, False, ""]}
    content = ["tea" in cart.items, "tea" in cart.saved, cart.address or ""]
    return {"context": context, "log": sorted(cart.log), "content": content}


policy = WhiteListRoundRobinPolicy(sys.argv[1:])
with starling.connect(sys.argv[1], load_balancing_policy=policy, **TIMEOUTS) as db:
    carts = db.table("shop.carts", saved=starling.CausalSet, address=keep_all)
    for line in sys.stdin:
        command, who, argument = line.split()
        if command == "Read":
            reply(read(int(who)))
            continue
        if command == "Checkout":
            carts.delete(int(who), context=argument)
        else:
            change(command, int(who), int(argument))
        reply(None)
