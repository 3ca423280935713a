"""Measures the client's CPU time of a typed `get`, as a multiple of an untyped one's.

usage: typed_get.py NODE

The tables take turns in short rounds, so that noise affects them alike.
"""

import json
import sys
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from uuid import UUID, uuid4

import pydantic

import starling

ROUNDS = 200
CALLS = 100


@dataclass
class Message:
    room: str
    at: datetime
    id: UUID
    text: str
    likes: set[str] = field(default_factory=set)


class Model(pydantic.BaseModel):
    room: str
    at: datetime
    id: UUID
    text: str
    likes: set[str] = set()


with starling.connect(sys.argv[1], keyspace="app") as db:
    columns = "room text, at timestamp, id uuid, text text, likes set<text>"
    db.execute(f"CREATE TABLE chat ({columns}, PRIMARY KEY (room, at, id)) WITH conflict = 'merge'")
    tables = {
        "untyped": db.table("chat"),
        "dataclass": db.table("chat", Message),
        "pydantic": db.table("chat", Model),
    }
    key = "lobby", datetime.now(UTC), uuid4()
    tables["dataclass"].put(Message(*key, "hello", set("abcde")))
    seconds = dict.fromkeys(tables, 0.0)
    for _ in range(ROUNDS):
        for name, table in tables.items():
            began = time.process_time()
            for _ in range(CALLS):
                assert table.get(key)
            seconds[name] += time.process_time() - began

untyped = seconds.pop("untyped")
ratios = {name: round(it / untyped, 3) for name, it in seconds.items()}
print(json.dumps({"untyped_us": round(untyped / ROUNDS / CALLS * 1e6), **ratios}))
