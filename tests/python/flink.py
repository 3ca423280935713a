"""Flink reads the lines of `starling changes --debezium` after random writes of all scalar types.

Arguments: the program, a node, a directory, and the manual's Flink statements. Prints the rows that
Flink ends with and those of a SELECT, for each table.
"""

import json
import random
import subprocess
import sys
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

from cassandra.cluster import Cluster
from cassandra.util import Date, Duration, SortedSet, Time
from pyflink.common import Configuration, RowKind
from pyflink.table import EnvironmentSettings, TableEnvironment

PROGRAM, HOST, HOME, MANUAL = sys.argv[1:]

# For each CQL type: Flink's type, and some literals.
TYPES = {
    "ascii": ("STRING", ["''", "'a\"b'"]),
    "bigint": ("BIGINT", ["-9223372036854775808", "9223372036854775807"]),
    "blob": ("BYTES", ["0x", "0xcafe01", "0xfffe"]),
    "boolean": ("BOOLEAN", ["true", "false"]),
    "date": ("INT", ["'1815-12-10'", "'2024-05-06'"]),
    "decimal": ("DECIMAL(38, 10)", ["-1.25", "1E+5", "12345678901234567890.0123456789"]),
    "double": ("DOUBLE", ["0.1", "1e300", "NaN", "-Infinity"]),
    "duration": ("STRING", ["14mo3d4h5m6s", "-1d500ms"]),
    "float": ("FLOAT", ["0.1", "Infinity"]),
    "inet": ("STRING", ["'192.0.2.1'", "'2001:db8::1'"]),
    "int": ("INT", ["0", "-2147483648"]),
    "smallint": ("SMALLINT", ["-32768", "7"]),
    "text": ("STRING", ["'é\n\t🐦'", "'null'"]),
    "time": ("BIGINT", ["'00:00:00'", "'23:59:59.999999999'"]),
    "timestamp": ("TIMESTAMP_LTZ(3)", ["-1", "'2024-05-06 07:08:09.123Z'"]),
    "timeuuid": ("STRING", ["now()"]),
    "tinyint": ("TINYINT", ["-128", "7"]),
    "uuid": ("STRING", ["uuid()"]),
    "varint": ("DECIMAL(38, 0)", ["-1", "123456789012345678901234567890"]),
}
SELECTED = {
    "date": "TIMESTAMPADD(DAY, of_date, DATE '1970-01-01')",
    "float": "CAST(of_float AS DOUBLE)",  # PyFlink cannot return an infinite FLOAT.
    "timestamp": "CAST(of_timestamp AS STRING)",
}
INTERVALS = {14: "P1Y2M3DT4H5M6S", 0: "P0Y0M-1DT0H0M-0.5S"}

session = Cluster([HOST], connect_timeout=60, control_connection_timeout=60).connect("shop")
session.default_timeout = 60
settings, definition, _ = MANUAL.split(";")
configuration = Configuration()
configuration.set_string(*settings.split("'")[1::2])
configuration.set_string("parallelism.default", "1")
configuration.set_string("table.local-time-zone", "UTC")
for option in "rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host":
    configuration.set_string(option, "localhost")
flink = TableEnvironment.create(
    EnvironmentSettings.new_instance().with_configuration(configuration).build()
)


def comparable(value: Any) -> Any:
    """Converts a value of either client to JSON."""
    match value:
        case bytes() | bytearray():
            return value.hex()
        case bool() | str() | None:
            return value
        case int() | Decimal():
            return str(value.as_integer_ratio())
        case datetime():
            return value.isoformat(" ", "milliseconds")
        case float() | date() | Date() | UUID():
            return str(value)
        case Time():
            return comparable(value.nanosecond_time)
        case Duration():
            return INTERVALS[value.months]
        case list() | SortedSet():
            return [comparable(it) for it in value]
    raise TypeError(repr(value))


def follow(table: str) -> None:
    files = ["--position-file", table, "--output", f"{table}.jsonl"]
    options = ["--host", HOST, "--snapshot", "--debezium", "--until-idle"]
    subprocess.run([PROGRAM, "changes", f"shop.{table}", *files, *options], cwd=HOME, check=True)


def compare(table: str, create: str, columns: str, selected: str) -> dict[str, Any]:
    file = Path(HOME, f"{table}.jsonl")
    flink.execute_sql(create.replace("/srv/sink.jsonl", str(file)))
    rows = []
    with flink.execute_sql(f"SELECT {selected} FROM `{table}`").collect() as changes:
        for change in changes:
            if change.get_row_kind() in (RowKind.INSERT, RowKind.UPDATE_AFTER):
                rows.append(comparable(list(change)))
            else:
                rows.remove(comparable(list(change)))
    stored = [comparable(list(it)) for it in session.execute(f"SELECT {columns} FROM {table}")]
    lines = file.read_bytes().count(b"\n")
    return {"flink": sorted(rows, key=str), "table": sorted(stored, key=str), "lines": lines}


def write_randomly(mode: str, rng: random.Random) -> None:
    p, c, verb = f"0x{rng.randrange(6):02x}", rng.randrange(6), rng.randrange(4)
    where = f"WHERE p = {p} AND c = {c}"
    values = {f"of_{kind}": rng.choice([*it, "null"]) for kind, (_, it) in TYPES.items()}
    # A row with siblings has no single content.
    if verb == 0 or mode == "siblings":
        session.execute(f"DELETE FROM {mode} {where}")
    if verb == 1:
        name = rng.choice(list(values))
        session.execute(f"UPDATE {mode} SET {name} = {values[name]} {where}")
        if mode == "merge":
            session.execute(f"UPDATE {mode} SET n += 3 {where}")
    elif verb > 1:
        names, literals = ", ".join(values), ", ".join(values.values())
        session.execute(f"INSERT INTO {mode} (p, c, {names}) VALUES ({p}, {c}, {literals})")


def check_mode(mode: str) -> dict[str, Any]:
    columns = ", ".join(f"of_{kind} {kind}" for kind in TYPES)
    session.execute(
        f"CREATE TABLE {mode} (p blob, c int, n {'counter' if mode == 'merge' else 'bigint'}, "
        f"{columns}, PRIMARY KEY (p, c)) WITH conflict = '{mode}' AND cdc = true"
    )
    rng = random.Random(mode)
    for _ in range(10):
        for _ in range(30):
            write_randomly(mode, rng)
        follow(mode)
    columns = ", ".join(f"of_{kind} {theirs}" for kind, (theirs, _) in TYPES.items())
    return compare(
        mode,
        f"CREATE TABLE `{mode}` (p BYTES, c INT, n BIGINT, {columns}, "
        f"PRIMARY KEY (p, c) NOT ENFORCED) WITH {definition.split('WITH')[1]}",
        "p, c, n, " + ", ".join(f"of_{kind}" for kind in TYPES),
        "p, c, n, " + ", ".join(SELECTED.get(kind, f"of_{kind}") for kind in TYPES),
    )


session.execute("ALTER TABLE carts WITH cdc = true")
session.execute("INSERT INTO carts (who, items) VALUES ('alice', {'milk', 'tea'})")
follow("carts")
carts = compare("carts", definition, "who, items", "*")
print(json.dumps({"carts": carts} | {it: check_mode(it) for it in ("siblings", "merge", "lww")}))
