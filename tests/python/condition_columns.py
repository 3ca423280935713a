"""The metadata flags in the results of prepared conditional statements, in protocol v5.

usage: condition_columns.py NODE KEYSPACE,KEYSPACE,...

Expects a table users (k int PRIMARY KEY, name text, age int) in each keyspace. Drivers hide these
flags, so the script writes its own frames. It asks to skip the metadata, as the Java driver does.
Prints the distinct results of each statement over all keyspaces.
"""

import io
import json
import socket
import struct
import sys

from cassandra.segment import SegmentCodec

STARTUP, RESULT, PREPARE, EXECUTE = 1, 8, 9, 10
QUORUM, SKIP_METADATA = 4, 2
FLAGS = {4: "No_metadata", 8: "Metadata_changed"}
HEADER_BYTES = 9

STATEMENTS = {
    "insert": "INSERT INTO {0}.users (k, age) VALUES (1, 7) IF NOT EXISTS",
    "batch": "BEGIN BATCH UPDATE {0}.users SET age = 8 WHERE k = 1 IF age = 7; APPLY BATCH",
    "select": "SELECT age FROM {0}.users WHERE k = 1",
    "delete": "DELETE FROM {0}.users WHERE k = 1 IF EXISTS",
}


def main(node, keyspaces):
    connection = socket.create_connection((node, 9042), timeout=30).makefile("rwb")
    # STARTUP and READY are not in segments.
    connection.write(frame(STARTUP, b"\0\1" + short(b"CQL_VERSION") + short(b"3.0.0")))
    connection.flush()
    connection.read(HEADER_BYTES)
    seen = {}
    for keyspace in keyspaces:
        for name, text in STATEMENTS.items():
            text = text.format(keyspace).encode()
            prepared = call(connection, PREPARE, struct.pack(">i", len(text)) + text + bytes(4))
            ids = short(take_short(prepared)) + short(take_short(prepared))
            for _ in range(2):
                result = call(connection, EXECUTE, ids + struct.pack(">Hi", QUORUM, SKIP_METADATA))
                flags, columns = struct.unpack(">ii", result.read(8))
                shown = " ".join([str(columns), *(it for bit, it in FLAGS.items() if flags & bit)])
                seen.setdefault(name, set()).add(shown)
    print(json.dumps({name: sorted(results) for name, results in seen.items()}))


def call(connection, opcode, body):
    """Returns the body of the RESULT, after its kind."""
    SegmentCodec().encode(connection, frame(opcode, body))
    connection.flush()
    length = int.from_bytes(connection.read(6)[:3], "little") & 0x1FFFF
    reply = connection.read(length + 4)[:length]
    assert (reply[1], reply[4]) == (0, RESULT), reply
    return io.BytesIO(reply[HEADER_BYTES + 4 :])


def frame(opcode, body):
    return struct.pack(">BBhBi", 5, 0, 0, opcode, len(body)) + body


def short(data):
    return struct.pack(">H", len(data)) + data


def take_short(body):
    return body.read(struct.unpack(">H", body.read(2))[0])


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2].split(","))
