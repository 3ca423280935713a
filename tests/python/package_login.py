"""The package `starling` logs in over TLS, and needs only SELECT and MODIFY.

usage: package_login.py NODE CA_FILE PASSWORD_FILE

Prints the value of a counter that it has incremented once.
"""

import ssl
import sys
import unittest
from functools import partial
from pathlib import Path

from timeouts import TIMEOUTS

import starling

node, ca_file, password = *sys.argv[1:3], Path(sys.argv[3]).read_text()
connect = partial(starling.connect, node, tls=ca_file, timeout=30, **TIMEOUTS)
refused = partial(unittest.TestCase().assertRaisesRegex, starling.NotApplied)
denied = partial(unittest.TestCase().assertRaisesRegex, starling.PermissionDenied)

with connect(user="admin", password=password) as db, db.lock("creates the table"):
    db.execute("CREATE TABLE app.hits (k int PRIMARY KEY, n counter)")
    db.execute("CREATE ROLE shop WITH PASSWORD = 'a long password' AND LOGIN = true")
    for table in "app.hits", "starling_locks.locks":
        db.execute(f"GRANT SELECT, MODIFY ON {table} TO shop")
    assert any(row.ssl_enabled for row in db.execute("SELECT * FROM system_views.clients"))

refused("closed", db.table, "app.hits")
denied("incorrect", connect, user="admin", password="wrong")
denied("requires authentication", connect)
refused("CERTIFICATE_VERIFY_FAILED", connect, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

with connect(user="shop", password="a long password") as db, db.lock("report"):
    denied("permission", db.execute, "DROP TABLE app.hits")
    db.table("app.hits").increment(1, n=1)
    print(db.table("app.hits").get(1).n)
