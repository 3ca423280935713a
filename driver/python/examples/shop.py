"""A web shop whose carts stay writable while nodes are down, and lose no edit.

Its checkout is a transaction, which reserves the stock, charges the customer and stores the order.

Start the playground, Compose or the test container, and then:

    pip install ./driver/python flask gunicorn
    cd driver/python/examples
    gunicorn --preload --workers 4 shop:app

Open http://127.0.0.1:8000. SHOP_HOSTS names other nodes, as in "db1,db2:9142". The shop has no
login: a real one takes the customer from its session, and protects its forms against CSRF.
"""

import dataclasses
import os
import uuid

from flask import Flask, abort, redirect, render_template_string, request, url_for
from flask.typing import ResponseReturnValue as Response

import starling

TABLES = [
    """CREATE TABLE IF NOT EXISTS webshop.carts (who text PRIMARY KEY, items set<text>,
       address text) WITH conflict = 'merge' AND sloppy_quorum = true""",
    """CREATE TABLE IF NOT EXISTS webshop.orders (who text, id uuid, items set<text>,
       address text, PRIMARY KEY (who, id)) WITH conditional_only = true""",
    """CREATE TABLE IF NOT EXISTS webshop.stock (item text PRIMARY KEY, units int)
       WITH conditional_only = true""",
    """CREATE TABLE IF NOT EXISTS webshop.accounts (who text PRIMARY KEY, balance int)
       WITH conditional_only = true""",
    """CREATE TABLE IF NOT EXISTS webshop.checkouts (who text, id uuid, done boolean,
       PRIMARY KEY ((who, id))) WITH conditional_only = true""",
]

PAGE = """<!doctype html><title>Shop</title><h1>The cart of {{ who }}</h1><p>{{ notice }}</p>
<form method=post action=add><input name=item aria-label=Item required> <button>Add</button></form>
<form method=post action=address>
  <input type=hidden name=context value="{{ context }}">
  <input type=hidden name=order value="{{ order }}">
  <input type=hidden name=original value="{{ address }}">
  <input name=address value="{{ address }}" aria-label=Address> <button>Save the address</button>
  <ul>{% for item in items %}
    <li>{{ item }} <input type=hidden name=shown value="{{ item }}">
    <button formaction=remove name=item value="{{ item }}">Remove</button>
  {% endfor %}</ul>
  <button formaction=checkout>Check out</button>
</form>"""

OR = "  or  "  # No saved address has two spaces in a row.
INCOMPLETE = "Some of our servers are down, so your cart may be incomplete."
# The shop has no catalog and no bank, so all items and all new customers are alike.
PRICE, FIRST_UNITS, FIRST_BALANCE = 5, 10, 100
ITEMS_MAX = 29  # A transaction covers 32 partitions, and a checkout needs three besides the items.


class Declined(Exception):
    """Ends a checkout without any write. Its message is for the customer."""


@dataclasses.dataclass
class Cart:
    who: str
    items: set[str]
    address: str | None


@dataclasses.dataclass
class Order(Cart):
    id: uuid.UUID


app = Flask(__name__)
db = starling.connect(*os.environ.get("SHOP_HOSTS", "127.0.0.1").split(","), retry_for=15)
replicas = min(len(db.session.cluster.metadata.all_hosts()), 3)  # Nodes that are down count too.
replication = {"class": "SimpleStrategy", "replication_factor": replicas}
db.execute(f"CREATE KEYSPACE IF NOT EXISTS webshop WITH replication = {replication}")
for statement in TABLES:
    db.execute(statement)
# The rule shows concurrent addresses side by side, until the customer saves one.
carts = db.table("webshop.carts", Cart, address=lambda values: OR.join(sorted(set(values))))
orders = db.table("webshop.orders", Order)
stock, accounts = db.table("webshop.stock"), db.table("webshop.accounts")
checkouts = db.table("webshop.checkouts")


@app.get("/")
def home() -> Response:
    return back("guest")


@app.get("/<who>/")
def show(who: str, notice: str = "") -> str:
    reading = carts.read(who, sloppy=True)
    cart, context = reading
    notice = f"{notice} {INCOMPLETE}" if reading.sloppy else notice
    shown = {"items": sorted(cart.items), "address": cart.address or ""} if cart else {}
    return render_template_string(
        PAGE, who=who, notice=notice, context=context, order=uuid.uuid4(), **shown
    )


@app.post("/<who>/add")
def add(who: str) -> Response:
    item = field("item") or abort(400, "Name an item.")
    # This edit does not depend on the row, so an old or empty one will do.
    carts.change(who, lambda cart: cart.items.add(item), sloppy=True)
    return back(who)


@app.post("/<who>/remove")
def remove(who: str) -> Response:
    item = field("item")
    # With the form's context, an item that was added again since then stays.
    carts.change(who, lambda cart: cart.items.discard(item), context=request.form["context"])
    return back(who)


@app.post("/<who>/address")
def save_address(who: str) -> Response:
    if request.form["address"] != request.form["original"]:
        address = field("address") or None
        # Clearing the address of an empty row would remove nothing, so that needs a strict read.
        saving = carts.using(sloppy=address is not None)
        saving.update(who, address=address, context=request.form["context"])
    return back(who)


@app.post("/<who>/checkout")
def checkout(who: str) -> Response:
    order = request.form.get("order", type=uuid.UUID) or abort(400)
    shown = set(request.form.getlist("shown")), field("address")
    cart, context = carts.read(who)

    def place(tx: starling.Transaction) -> None:
        if not (cart and cart.items and cart.address) or OR in cart.address:
            raise Declined("Add an item, and save one address.")
        if (cart.items, cart.address) != shown:
            raise Declined("The cart has changed. Please check it.")
        if len(cart.items) > ITEMS_MAX:
            raise Declined(f"An order can have at most {ITEMS_MAX} items.")
        for item in cart.items:
            units = row.units if (row := tx.get(stock, item)) else FIRST_UNITS
            if units < 1:
                raise Declined(f"We have run out of {item}.")
            tx.put(stock, item, units=units - 1)
        balance = row.balance if (row := tx.get(accounts, who)) else FIRST_BALANCE
        if balance < (total := PRICE * len(cart.items)):
            raise Declined(f"The order costs {total}, but your balance is {balance}.")
        tx.put(accounts, who, balance=balance - total)
        tx.put(orders, Order(who, cart.items, cart.address, order))

    try:
        # The form names the order, so sending it twice orders and charges once.
        db.transact(place, once=(checkouts, (who, order)), timeout=15)
    except starling.AlreadyApplied:
        return show(who, f"You have already placed order {order}. Please check the cart."), 409
    except starling.Refused:
        return show(who, "The order has failed, and you were not charged. Please try again."), 409
    except Declined as reason:
        return show(who, str(reason)), 409
    carts.delete(who, context=context)  # Later additions stay.
    return show(who, f"Thank you. Your order is {order}.")


@app.errorhandler(starling.InvalidContext)
def expired(_: Exception) -> Response:
    return show((request.view_args or {})["who"], "The form has expired. Please try again."), 409


@app.errorhandler(starling.Error)
def unavailable(error: Exception) -> Response:
    app.logger.error("%r", error)
    return "That may not have worked. Please send the form again.", 503


def field(name: str) -> str:
    value = " ".join(request.form[name].split())
    return value if len(value) <= 200 else abort(400, f"The {name} exceeds 200 characters.")


def back(who: str) -> Response:
    return redirect(url_for("show", who=who), 303)
