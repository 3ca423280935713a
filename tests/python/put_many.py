"""Measures the client's CPU time of `put_many`, as a multiple of that of handwritten batches.

usage: put_many.py NODE [POINTS]

Each way writes a million points to a last-write-wins table. The handwritten batches have 100 points
of one device, as plain values. The ways take turns, so that noise affects them alike.
"""

import itertools
import json
import sys
import time
from dataclasses import dataclass

import starling

POINTS = int(sys.argv[2]) if sys.argv[2:] else 1_000_000
ROUND_POINTS = 20_000
BATCH_POINTS = 100
INSERT = "INSERT INTO points (device, at, value) VALUES (?, ?, ?); "
BATCH = f"BEGIN UNLOGGED BATCH {INSERT * BATCH_POINTS} APPLY BATCH"


@dataclass
class Point:
    device: str
    at: int
    value: float


def by_hand(name):
    for first in range(0, ROUND_POINTS, BATCH_POINTS):
        times = range(first, first + BATCH_POINTS)
        db.execute(BATCH, [value for at in times for value in (name, at, 1.5)])


def of_devices(count):
    def write(name):
        devices = itertools.cycle([f"{name}-{number}" for number in range(count)])
        points = (Point(next(devices), at, 1.5) for at in range(ROUND_POINTS))
        assert table.put_many(points) == ROUND_POINTS

    return write


with starling.connect(sys.argv[1], keyspace="app") as db:
    columns = "device text, at bigint, value double, PRIMARY KEY (device, at)"
    db.execute(f"CREATE TABLE points ({columns}) WITH conflict = 'lww'")
    table = db.table("points", Point)
    ways = {
        "by_hand": by_hand,
        "one_device": of_devices(1),
        "100_devices": of_devices(100),
        "a_device_per_point": of_devices(ROUND_POINTS),
    }
    seconds = dict.fromkeys(ways, 0.0)
    for turn in range(POINTS // ROUND_POINTS):
        for name, write in ways.items():
            began = time.process_time()
            write(f"{name}-{turn}")
            seconds[name] += time.process_time() - began

plain = seconds.pop("by_hand")
ratios = {name: round(it / plain, 2) for name, it in seconds.items()}
print(json.dumps({"by_hand_us": round(plain / POINTS * 1e6, 1), **ratios}))
