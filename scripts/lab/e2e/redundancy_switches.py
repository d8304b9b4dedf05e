"""Every single failure around a pseudowire, and its repair: `./scripts/soak switches`.

No gap may exceed the tree's own time by more than the manual allows, and a repair is held to what a plain cable's costs.
SLUICE_LAB_ONLY selects faults by a regular expression.
"""

import collections
import dataclasses
import os
import re
import time
from collections.abc import Callable, Iterator
from operator import methodcaller

from .. import gaps
from ..netns import wait_until
from ..parts import Part, Tier, Weight
from ..report import Report
from .chaos import were_under_way
from .pair import GATEWAYS
from .plain_cable import CABLE, repair_gaps
from .rack import LEASE_SECONDS, PATIENCE
from .two_switches import DIRECT, EAST, SWITCHES, WEST, LacpSpanRack, Repair, RingRack, Rstp, RstpWithoutAutoEdge, SpanRack, Stp

PART = Part(weight=Weight.LONGEST, command="soak switches", tier=Tier.LONG)
_MARGIN_SECONDS = 2
_STEADY_SECONDS = 1
_STATUS_SECONDS = 10  # for which status may lag behind the frames
# The faults that the network does not survive, and why. Only SLUICE_LAB_ONLY runs them.
_HOLES = {
    "(802.1D|RSTP): frames from gw-a to west": "a known hole: the other trunk is blocked, so only LACP misses these frames",
    "802.1D: frames from west to east": "802.1D then opens both paths and loops, as it does with plain cables",
}


@dataclasses.dataclass(frozen=True)
class Fault:
    title: str
    cause: Callable[[RingRack], Repair]
    # The port that has to open sees no loss of carrier, so the tree first waits for a BPDU to age out.
    is_indirect: bool = True
    # The switch whose servers have no path left.
    cut_off: str | None = None
    # The plain cables whose loss is the same to the switches.
    cables: tuple[str, ...] = (CABLE,)


DIRECT_CUT = Fault("the direct cable is pulled", methodcaller("pull", (WEST, DIRECT)), is_indirect=False, cables=(DIRECT,))


def _faults() -> Iterator[Fault]:
    yield DIRECT_CUT
    for switch, name in zip(SWITCHES, GATEWAYS, strict=True):
        yield Fault(f"the {switch} switch is off", methodcaller("switch_off", switch), cut_off=switch, cables=(DIRECT, CABLE))
        yield Fault(f"the trunk of {name} is pulled", methodcaller("unplug", name))
        yield Fault(f"{name} is killed", methodcaller("kill", name))
        yield Fault(f"{name} is frozen", methodcaller("freeze", name))
        yield Fault(f"the underlay of {name} is pulled", methodcaller("isolate", name))
        yield Fault(f"frames from {switch} to {name} are lost", methodcaller("lose_outbound", switch, name))
        yield Fault(f"frames from {name} to {switch} are lost", methodcaller("lose_inbound", switch, name))
    yield Fault("the gateways lose each other", methodcaller("separate"))
    yield Fault("frames from east to west are lost", methodcaller("lose_outbound", EAST, DIRECT), cut_off=EAST, cables=(DIRECT,))
    yield Fault("frames from west to east are lost", methodcaller("lose_outbound", WEST, DIRECT), cables=(DIRECT,))


class Watch:
    """The streams that have a path, and status, from now on."""

    def __init__(self, rack: RingRack, cut_off: str | None = None) -> None:
        self._rack, self._first = rack, rack.streams.mark()
        self._ways = {way for way in rack.streams.ways if cut_off not in way.split()}
        self._began = self._down_at = self._true_at = time.monotonic()
        self._untruth = ""
        self._earlier_strays = len(rack.streams.strays)

    def _is_steady(self) -> bool:
        down, now = self._ways.intersection(self._rack.down()), time.monotonic()
        # The compute host runs through every fault, and has the verdicts of the whole site.
        vlans = self._rack.status(self._rack.HOSTS[-1]).get("vlans", {})
        is_true = bool(down) != (vlans.get("passing", 0) == vlans.get("total"))
        self._down_at, self._true_at = now if down else self._down_at, now if is_true else self._true_at
        if now > self._true_at + _STATUS_SECONDS:
            self._untruth = f"{len(down)} streams are down, and status says: {vlans.get('summary')}"
        return is_true and now > self._down_at + _STEADY_SECONDS

    def _excuse_frames_under_way(self) -> None:
        """RSTP changes its root port at once, so these can arrive once more, also with plain cables."""
        rack, first = self._rack, self._earlier_strays
        strays = rack.streams.strays[first:]
        if issubclass(rack.protocol, Rstp) and strays and were_under_way(strays, rack.PER_SECOND // 2):
            rack.report.block(f"RSTP has repeated {len(strays)} frames")
            del rack.streams.strays[first:]

    def judge(self, title: str, own_seconds: float, is_over: Callable[[float], bool], row: str = "spanning tree") -> None:
        """Watches until traffic is steady and `is_over(seconds since the start)`."""
        # Nobody has read status during the fault or repair itself, which may be a boot of many seconds.
        rack, self._true_at = self._rack, time.monotonic()
        returns = wait_until(lambda: self._is_steady() and is_over(time.monotonic() - self._began), 2 * PATIENCE, 0.25)
        gap = rack.streams.longest_loss(self._ways, self._first)
        limit = own_seconds + gaps.limit(row, lease_seconds=LEASE_SECONDS)
        self._excuse_frames_under_way()
        rack.check(f"{title}: gap {gap:.1f} of {limit:.0f} s; no loop, status true",
                   returns and gap <= limit and not self._untruth)
        rack.report.block(self._untruth)


def inject(rack: RingRack, fault: Fault, *, lingers: bool = False) -> Repair:
    """With `lingers`, the fault lasts until the tree's timers have run out, even if no stream has noticed it."""
    longest = rack.protocol.AGE_SECONDS + rack.protocol.OPEN_SECONDS
    watch, repair = Watch(rack, fault.cut_off), fault.cause(rack)
    watch.judge(fault.title, longest if fault.is_indirect else rack.protocol.OPEN_SECONDS,
                lambda seconds: not lingers or seconds > longest + _MARGIN_SECONDS)
    return repair


def _play(rack: RingRack, fault: Fault, plain_gap: float) -> None:
    repair = inject(rack, fault, lingers=True)
    watch = Watch(rack)
    repair()
    own_seconds, row = ((rack.protocol.OPEN_SECONDS, "spanning tree") if DIRECT in fault.cables
                        else (plain_gap, "returning pseudowire"))
    watch.judge(f"  repaired (a plain cable: {plain_gap:.1f} s)", own_seconds, lambda _: rack.obstacle() is None, row)


def run(report: Report) -> None:
    only = os.environ.get("SLUICE_LAB_ONLY", "")
    of_trunks = [fault for fault in _faults() if re.match("frames .*gw-", fault.title)]
    of_open_end = [fault for fault in _faults() if re.match("the trunk of gw-a|gw-a is killed", fault.title)]
    for title, make_rack, protocol, candidates in ((Stp.NAME, SpanRack, Stp, _faults()), (Rstp.NAME, SpanRack, Rstp, _faults()),
                                                   (RstpWithoutAutoEdge.NAME, SpanRack, RstpWithoutAutoEdge, of_open_end),
                                                   ("802.1D and LACP", LacpSpanRack, Stp, of_trunks)):
        report.title(f"A pseudowire between two switches with {title}")
        faults = collections.deque()
        for fault in candidates:
            name = f"{title}: {fault.title}"
            if not only and (hole := next((why for part, why in _HOLES.items() if re.match(part, name)), None)):
                report.block(f"left out: {fault.title}: {hole}")
            elif re.search(only, name):
                faults.append(fault)
        plain_gaps = repair_gaps(protocol, {fault.cables for fault in faults}) if faults else {}
        # A failure must not spoil the faults after it, so those get a new rack.
        while faults:
            with make_rack(report, protocol) as rack:
                rack.form()
                failed = report.failed
                while faults and report.failed == failed:
                    fault = faults.popleft()
                    _play(rack, fault, plain_gaps[fault.cables])
