"""The unmodified Python driver's object mapper on merge tables, at the driver's default level.

usage: saves.py NODE

The cluster has three nodes, and `merge` as its default conflict mode. The application sends no
contexts. Prints what it reads back.
"""

import json
import os
import sys
import time
import warnings

from cassandra import ConsistencyLevel
from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.models import Model
from timeouts import TIMEOUTS

KEYSPACE = "saves"

# A siblings table would refuse the save after siblings.max, which is 100.
SAVES = 120


class User(Model):
    __keyspace__ = KEYSPACE
    id = columns.Integer(primary_key=True)
    email = columns.Text()
    nickname = columns.Text()
    tags = columns.Set(columns.Text)
    scores = columns.List(columns.Integer)
    points = columns.Map(columns.Text, columns.Integer)


class Page(Model):
    __keyspace__ = KEYSPACE
    path = columns.Text(primary_key=True)
    views = columns.Counter()


def get(model, is_current, **key):
    """Reads at the default level until the replica that responds has the last write."""
    deadline = time.monotonic() + 30
    while True:
        try:
            found = model.get(**key)  # Raises MultipleObjectsReturned for siblings.
            if is_current(found):
                return found
        except model.DoesNotExist:
            found = None
        assert time.monotonic() < deadline, found and dict(found)
        time.sleep(0.01)


def save_users():
    user = User.create(id=1, nickname="a", tags={"a", "b"}, scores=[1], points={"x": 1, "y": 1})
    for number in range(SAVES):
        user.email = f"ann{number}@example.org"
        user.save()
        get(User, lambda found: found.email == user.email, id=1)
    user.nickname, user.tags, user.scores, user.points = None, {"b", "c"}, [0, 1, 2], {"x": 2}
    user.save()
    User.create(id=2, email="bob@example.org").delete()
    user = get(User, lambda found: dict(found) == dict(user), id=1)
    return [user.email, user.nickname, sorted(user.tags), user.scores, user.points]


def count_views():
    def views():
        return Page.objects(path="/").consistency(ConsistencyLevel.ALL).get().views

    for _ in range(30):
        Page.objects(path="/").update(views=1)
    counts = [views()]
    page = get(Page, lambda found: found.views == 30, path="/")
    page.views -= 5
    page.save()
    counts.append(views())
    page.delete()
    Page.create(path="/", views=1)
    return counts + [views()]


def main():
    os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
    warnings.simplefilter("ignore")
    connection.setup([sys.argv[1]], KEYSPACE, **TIMEOUTS)
    session = connection.get_session()
    session.default_timeout = 30
    management.create_keyspace_simple(KEYSPACE, 3)
    for model in [User, Page, User, Page]:  # The second time finds that nothing has changed.
        management.sync_table(model)
    found = {"user": save_users(), "views": count_views()}
    found["level"] = ConsistencyLevel.value_to_name[session.default_consistency_level]
    found["users"] = User.objects.consistency(ConsistencyLevel.ALL).count()
    select = f"SELECT conflicts(email) AS hidden FROM {KEYSPACE}.user WHERE id = 1"
    found["conflicts"] = session.execute(select).one()["hidden"]
    connection.get_cluster().shutdown()
    print(json.dumps(found))


if __name__ == "__main__":
    main()
