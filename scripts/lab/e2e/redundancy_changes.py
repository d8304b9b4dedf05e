"""The gap of a fail-over with 4094 VLANs during a stream of changes, beside the gap with one VLAN (case 63).

`./scripts/bench cluster` runs it on the default timers. SLUICE_LAB_LINKS and SLUICE_LAB_ROUNDS change its size.
"""

import concurrent.futures
import functools
import json
import os
import statistics
import threading
import time
from collections.abc import Callable

from ..netns import LabError, wait_until
from ..parts import Part, Tier
from ..report import Report
from .pair import GATEWAYS, VID, WITNESS, Pair
from .redundancy_lease import lead, play

PART = Part(command="bench cluster", tier=Tier.LONG)
LINKS = int(os.environ.get("SLUICE_LAB_LINKS", "4094"))
ROUNDS = int(os.environ.get("SLUICE_LAB_ROUNDS", "3"))
TARGET = 1.5
OTHERS = [vid for vid in range(1, LINKS + 1) if vid != VID]


def _bridge(vid: int) -> dict[str, str | int]:
    return {"name": f"b-{vid}", "vni": 10000 + vid}


class Changes:
    """One client that changes bridge after bridge as fast as it is answered."""

    def __init__(self, pair: Pair) -> None:
        self._pair = pair
        self.count = 0
        self.seconds = 0.0

    def _run(self, host: str, stop: threading.Event) -> None:
        began = time.monotonic()
        while not stop.is_set():
            bridge = _bridge(OTHERS[self.count % len(OTHERS)]) | {"ageing": f"{301 + self.count}s"}
            self._pair.gateways[host].apply(json.dumps({"bridges": [bridge]}))
            self.count += 1
        self.seconds += time.monotonic() - began

    def kill(self, name: str) -> Callable[[], None]:
        """Kills a gateway while the other one takes changes. They go on until the fault is mended."""
        stop, before = threading.Event(), self.count
        pool = concurrent.futures.ThreadPoolExecutor(1)
        client = pool.submit(self._run, next(one for one in GATEWAYS if one != name), stop)
        if not wait_until(lambda: self.count >= before + 3, 60):
            stop.set()
            raise LabError(f"the site takes no changes: {client.exception()}")
        restart = self._pair.kill(name)

        def mend() -> None:
            stop.set()
            pool.shutdown()
            client.result()
            restart()
        return mend


def _gap(report: Report, pair: Pair, what: str, kill: Callable[[str], Callable[[], None]]) -> float:
    """The median over the rounds of the longest gap of any stream, in milliseconds."""
    gaps: list[float] = []
    for _ in range(ROUNDS):
        # A Raft election would stop the changes just when they count.
        if not (lead(pair, WITNESS) and wait_until(pair.is_redundant, 60, 0.1)):
            raise LabError("the witness does not lead, or no backup stands ready")
        fault = play(pair, functools.partial(kill, pair.forwarder()))
        gaps.append(max(outcome.gap_ms for outcome in fault.during.values()))
        report.check(f"{what}: no frame twice", fault.once, fault)
        report.check(f"{what}: traffic returns, after {gaps[-1]:.1f} ms", not fault.trouble, fault)
    return statistics.median(gaps)


def run(report: Report) -> None:
    report.title(f"The forwarder is killed: one VLAN, and {LINKS} during a stream of changes")
    with Pair(report) as pair:
        pair.form()
        pair.watch()
        pair.settle()
        one = _gap(report, pair, "one VLAN", pair.kill)
        pair.gateways[GATEWAYS[0]].apply(json.dumps({
            "bridges": [_bridge(vid) for vid in OTHERS],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": vid, "bridge": f"b-{vid}"} for vid in OTHERS]}))
        pair.settle()
        changes = Changes(pair)
        many = _gap(report, pair, f"{LINKS} VLANs and changes", changes.kill)
        pair.streams.stop()
    report.check(f"the gap is {many:.1f} ms with {LINKS} VLANs and {changes.count / changes.seconds:.0f} changes a second, "
                 f"and {one:.1f} ms with one VLAN: {many / one:.2f} times, of at most {TARGET}", many <= TARGET * one)
