"""The unmodified Python driver logs in, in every combination of its connection settings.

usage: login.py NODE CA_FILE PASSWORD_FILE

Prints the number of combinations. Exits with an error if a login does not have the usual result.
"""

import itertools
import ssl
import sys
from pathlib import Path

from cassandra import AuthenticationFailed
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster, NoHostAvailable
from timeouts import TIMEOUTS

CLIENTS = "SELECT port, username, ssl_enabled, protocol_version FROM system_views.clients"


def connect(node, password, **options):
    login = password and PlainTextAuthProvider("admin", password)
    return Cluster([node], auth_provider=login, **TIMEOUTS, **options)


def expect_login(node, password, **options):
    with connect(node, password, **options) as cluster:
        rows = cluster.connect().execute(CLIENTS, timeout=30)
        seen = {row.port: (row.username, row.ssl_enabled, row.protocol_version) for row in rows}
        _, port = cluster.control_connection._connection._socket.getsockname()
        wanted = ("admin", options["ssl_context"] is not None, options["protocol_version"])
        assert seen[port] == wanted, (seen, port, options)


def expect_refusal(node, password, kind, text, **options):
    try:
        with connect(node, password, **options) as cluster:
            cluster.connect()
    except NoHostAvailable as refusal:
        [error] = refusal.errors.values()
        assert isinstance(error, kind) and text in str(error), (error, options)
    else:
        raise AssertionError(f"logged in with {options}")


def main(node, ca_file, password):
    # The default context verifies the chain and the node's address.
    contexts = [None, ssl.create_default_context(cafile=ca_file)]
    combinations = list(itertools.product(contexts, [4, 5], [False, "lz4"]))
    for context, version, compression in combinations:
        options = {"ssl_context": context, "protocol_version": version, "compression": compression}
        expect_login(node, password, **options)
        incorrect = "Provided username admin and/or password are incorrect"
        expect_refusal(node, "wrong", AuthenticationFailed, incorrect, **options)
        expect_refusal(node, None, AuthenticationFailed, "requires authentication", **options)
    untrusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    expect_refusal(node, password, OSError, "CERTIFICATE_VERIFY_FAILED", ssl_context=untrusting)
    print(len(combinations))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]).read_text())
