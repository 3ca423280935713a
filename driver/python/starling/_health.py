"""The rules for when a node is late, and for how long it is avoided. This module does no I/O.

The Rust driver has the same rules in `stalls/health.rs`. Times are in seconds.
"""

import math
import threading
from enum import IntEnum

# Schedulers cause shorter delays on healthy machines.
LATE_MIN_S = 0.02
# A response is late after this many average round trips.
LATE_FACTOR = 4
LATE_UNMEASURED_S = 0.25
# A scan delays the probes on its connection, so it leaves a node only after this silence.
LATE_SCAN_S = 1
PROBE_INTERVAL_S = 1
# A node is avoided for this many times the length of its stall.
AVOID_FACTOR = 10
AVOID_MAX_S = 30
# This many responses pay for one probe.
PROBE_COST = 250
# Each unpaid probe beyond these doubles the wait for the next, up to `PROBE_INTERVAL_S`.
FREE_PROBES = 3
DEBT_MAX = 10 * PROBE_COST


class Standing(IntEnum):
    """How suitable a node is as a coordinator, from best to worst."""

    SOUND = 0
    AVOIDED = 1
    FAILED = 2
    STALLED = 3


class NodeHealth:
    """The measurements of one node. A race between threads loses at most a sample."""

    def __init__(self) -> None:
        self.is_stalled = False
        self.is_avoided = False
        self.failed_until = -math.inf
        self.last_response = -math.inf
        self.prober = threading.Lock()
        self._round_trip: float | None = None
        self._debt = 0

    @property
    def limit(self) -> float:
        """The time after which a response is late."""
        if self._round_trip is None:
            return LATE_UNMEASURED_S
        return max(LATE_FACTOR * self._round_trip, LATE_MIN_S)

    def standing(self, now: float) -> Standing:
        if self.is_stalled:
            return Standing.STALLED
        if now < self.failed_until:
            return Standing.FAILED
        return Standing.AVOIDED if self.is_avoided else Standing.SOUND

    def record_response(self, took: float, now: float) -> None:
        # Neither a stall nor one slow statement may hide the next stall.
        sample = min(took, self.limit)
        if self._round_trip is None:
            self._round_trip = sample
        elif not self.is_avoided:
            self._round_trip += (sample - self._round_trip) / 8
        self._debt = max(self._debt - 1, 0)
        self.record_activity(now)

    def record_activity(self, now: float) -> None:
        self.last_response = now
        self.is_stalled = False

    def patience(self) -> float:
        """Returns for how long the node may respond to nothing before it is probed."""
        doublings = max(self._debt // PROBE_COST - FREE_PROBES, 0)
        return max(min(self.limit * (1 << doublings), PROBE_INTERVAL_S), self.limit)

    def charge_probe(self) -> None:
        if not self.is_avoided:
            self._debt = min(self._debt + PROBE_COST, DEBT_MAX)

    def end_stall(self, length: float) -> float:
        """Returns for how long to avoid the node after a stall of this length."""
        if length > AVOID_FACTOR * self.limit:
            self._debt = 0  # The probes have found a fault, and not the noise of a busy machine.
        return min(AVOID_FACTOR * length, AVOID_MAX_S)
