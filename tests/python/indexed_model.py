"""The object mapper of the unmodified Python driver, with a column that has index=True.

usage: indexed_model.py NODE KEYSPACE

Prints the indexes that the driver knows, and the keys that a query finds before and after a change.
"""

import json
import os
import sys

from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.models import Model
from timeouts import TIMEOUTS


class Film(Model):
    k = columns.Integer(primary_key=True)
    genre = columns.Text(index=True)
    # CAST is a keyword, but not a reserved one.
    cast = columns.Text(index=True)


def westerns() -> list[int]:
    return sorted(film.k for film in Film.objects(genre="western"))


def main(node: str, keyspace: str) -> None:
    os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
    connection.setup([node], keyspace, **TIMEOUTS)
    connection.get_session().default_timeout = 30
    cluster = connection.get_cluster()
    try:
        # The second call must recognize the index in the schema.
        management.sync_table(Film)
        management.sync_table(Film)
        for k, genre in enumerate(["comedy", "western", "drama", "western"]):
            Film.create(k=k, genre=genre)
        before = westerns()
        Film.get(k=1).update(genre="drama")
        indexes = sorted(cluster.metadata.keyspaces[keyspace].tables["film"].indexes)
        print(json.dumps({"indexes": indexes, "before": before, "after": westerns()}))
    finally:
        cluster.shutdown()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
