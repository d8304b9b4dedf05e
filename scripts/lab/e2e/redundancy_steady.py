"""A healthy pair on the default timers moves no VLAN, however busy the CPUs are: `./scripts/soak steady`."""

import json
import os
import time

from ..parts import Part, Tier
from ..report import Report
from ..timers import Stalls
from .pair import GATEWAYS, UP, Pair

PART = Part(command="soak steady", tier=Tier.LONG)
_PER_SECOND = 10


class DefaultPair(Pair):
    """Sets neither the fail-over timers nor those of BFD."""

    TIMERS = None

    def document(self) -> str:
        site = json.loads(super().document())
        del site["tunnelZones"][0]["bfd"]
        return json.dumps(site)


def _cpu_ticks() -> tuple[int, int]:
    """The idle and the total time of all CPUs."""
    with open("/proc/stat", encoding="ascii") as file:
        ticks = [int(word) for word in file.readline().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)


def _watch_minute(pair: Pair, minute: int, cursors: dict[str, str]) -> None:
    """Events show a move that is too short for the streams, and the streams one that no event records."""
    streams, stalls, (idle, total) = pair.streams, Stalls(), _cpu_ticks()
    first = streams.settled()
    time.sleep(60)
    last, (idle_now, total_now) = streams.settled(), _cpu_ticks()
    events = []
    for name, cursor in cursors.items():
        answer = pair.gateways[name].read("events", after=cursor, kinds="takeover,forwarding,tunnel")
        cursors[name] = answer["cursor"]
        events += answer.get("events", [])
    moves = sum(event["action"] in ("failover", "switchover") for event in events)
    trunks = [name for name in GATEWAYS if streams.newest(UP, f"trunk of {name}") >= first]
    lost = sum(streams.lost_at(name, way.sink, first, last) for name, way in streams.ways.items())
    pair.report.check(
        f"minute {minute}: {moves} moves, {lost} frames lost, forwarded by {' and '.join(trunks) or 'nobody'}; CPUs "
        f"{1 - (idle_now - idle) / (total_now - total):.0%} busy, {stalls.seconds():.1f} s taken by the hypervisor",
        not moves and len(trunks) == 1,
        "\n".join(sorted(f"{event['time']} {event['host']}: {event['message']}" for event in events)))


def run(report: Report) -> None:
    minutes = int(os.environ.get("SLUICE_LAB_MINUTES", "60"))
    burners = int(os.environ.get("SLUICE_LAB_BURNERS", 2 * len(os.sched_getaffinity(0))))
    report.title(f"A healthy pair on the default timers for {minutes} minutes, beside {burners} busy processes")
    with DefaultPair(report) as pair:
        pair.form()
        pair.watch(_PER_SECOND)
        report.check("frames pass, and the VLAN has a backup", pair.settle() and pair.is_redundant())
        cursors = {name: pair.gateways[name].read("events")["cursor"] for name in GATEWAYS}
        for _ in range(burners):
            pair.lab.spawn(pair.stations, "sha256sum", "/dev/zero")
        for minute in range(1, minutes + 1):
            _watch_minute(pair, minute, cursors)
        report.check("no frame has arrived twice", not pair.streams.strays, pair.streams.strays[:10])
        report.eventually("the VLAN still has a backup", pair.is_redundant)
        for name in GATEWAYS:
            report.say(f"longest heartbeat gap of {name}: {pair.gateways[name].read('status')['pulseGapMax']}")
