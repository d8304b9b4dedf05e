"""The manual's pseudowire is never cut, amid changes and beside busy CPUs: `./scripts/soak steady MINUTES stp`."""

import itertools
import json
import os
import time

from ..parts import Part, Tier
from ..report import Report
from .pair import GATEWAYS
from .two_switches import Rstp, SpanRack

PART = Part(command="soak steady 10 stp", tier=Tier.LONG)
_CHANGE_SECONDS = 3
_VLAN = {"bridges": [{"name": "extra", "vni": 9000}], "vlanLinks": [{"gatewayBridge": "gw", "vid": 900, "bridge": "extra"}]}


class ManualRack(SpanRack):
    """The trunks of the manual's example, on the default timers."""

    TIMERS = {"heartbeatInterval": "5ms", "multiplier": 4}  # noqa: RUF012

    def physical(self) -> dict[str, object]:
        site = super().physical()
        for trunk in site["trunks"]:
            trunk.update(allowed="1-4094", native=1, nativeEgress="untagged")
        return site

    def cuts(self) -> list[str]:
        """The log shows a cut that is too short for status."""
        return [line for log in self.logs().values() for line in log.read_text().splitlines()
                if "the pseudowire passes no data" in line]


def run(report: Report) -> None:
    minutes = int(os.environ.get("SLUICE_LAB_MINUTES", "10"))
    burners = int(os.environ.get("SLUICE_LAB_BURNERS", 2 * len(os.sched_getaffinity(0))))
    report.title(f"A pseudowire for all VLANs, on the default timers for {minutes} minutes, beside {burners} busy processes")
    with ManualRack(report, Rstp) as rack:
        rack.form()
        for _ in range(burners):
            rack.lab.spawn(rack.stations, "sha256sum", "/dev/zero")
        changes = itertools.cycle((("apply", "-f", "-"), ("delete", "vlanLinks/gw/900", "bridges/extra")))
        for minute in range(1, minutes + 1):
            before, first, end, count = set(rack.cuts()), rack.streams.mark(), time.monotonic() + 60, 0
            while time.monotonic() < end:
                rack.change(GATEWAYS[0], *next(changes), text=json.dumps(_VLAN))
                count += 1
                time.sleep(_CHANGE_SECONDS)
            cuts, gap = sorted(set(rack.cuts()) - before), rack.streams.longest_loss(rack.streams.ways, first)
            rack.check(f"minute {minute}: {count} changes, {len(cuts)} cuts, longest gap {gap:.1f} s",
                       not cuts and rack.pseudowire_problem() is None)
            report.block("\n".join(cuts))
