"""The unmodified Python driver: a transaction as a simple, a prepared and a batch statement.

usage: transaction_batch.py NODE STATEMENT...

The last statement has one bind marker, for an id. Sends each kind twice with one id, and prints
`was_applied` and `[failed]` of both, for each protocol version.
"""

import itertools
import json
import sys
from collections.abc import Iterator

from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster, Session
from cassandra.query import (
    BatchStatement,
    PreparedStatement,
    SimpleStatement,
    Statement,
    dict_factory,
)
from timeouts import TIMEOUTS


def main(node: str, statements: list[str]) -> None:
    outcomes = {}
    ids = itertools.count()
    for version in [4, 5]:
        cluster = Cluster([node], protocol_version=version, **TIMEOUTS)
        try:
            session = cluster.connect()
            session.default_timeout = 30
            session.row_factory = dict_factory
            session.default_consistency_level = ConsistencyLevel.QUORUM
            # The driver can prepare this on another node only while it is referenced.
            insert = session.prepare(statements[-1])
            outcomes[version] = {
                kind: [outcome(session, request) for _ in range(2)]
                for kind, request in requests(session, statements, insert, ids).items()
            }
        finally:
            cluster.shutdown()
    print(json.dumps(outcomes))


def requests(
    session: Session, statements: list[str], insert: PreparedStatement, ids: Iterator[int]
) -> dict[str, Statement]:
    text = f"BEGIN BATCH {'; '.join(statements)}; APPLY BATCH"
    batch = BatchStatement()
    for statement in statements[:-1]:
        batch.add(statement)
    batch.add(insert, [next(ids)])
    return {
        "simple": SimpleStatement(text.replace("?", str(next(ids)))),
        "prepared": session.prepare(text).bind([next(ids)]),
        "batch": batch,
    }


def outcome(session: Session, request: Statement) -> tuple[bool, list[int]]:
    result = session.execute(request)
    return result.was_applied, result.one()["[failed]"]


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
