"""Many VLANs over two gateways: a failover takes no longer for their number (case 63), and a rebalance spreads them.

SLUICE_LAB_LINKS says how many; ./scripts/soak many has all 4094, which three daemons compile on the cores of this machine.
"""

import json
import os

from ..parts import Part, Tier, Weight
from . import rebalancing
from .pair import COMPUTE, VID, VNI, Pair
from .redundancy_lease import judge, play

PART = Part(weight=Weight.HEAVY, tier=Tier.CI)
LINKS = int(os.environ.get("SLUICE_LAB_LINKS", "500"))
ROUNDS = int(os.environ.get("SLUICE_LAB_ROUNDS", "2"))
SAMPLE = sorted({LINKS * ninths // 9 for ninths in range(1, 9)} - {0, VID})


class Many(Pair):
    """Beside the VLAN that is looked at, each other one leads into a bridge of its own."""

    FURTHER_GUESTS = tuple(rebalancing.guest(vid) for vid in SAMPLE)

    def document(self):
        site = json.loads(super().document())
        site["accessPorts"] += [{"name": f"p-{vid}", "bridge": f"b-{vid}", "host": COMPUTE,
                                 "interface": rebalancing.guest(vid)} for vid in SAMPLE]
        return json.dumps(site)

    def physical(self):
        others = [vid for vid in range(1, LINKS + 1) if vid != VID]
        return {**super().physical(),
                "bridges": [{"name": "web", "vni": VNI},
                            *({"name": f"b-{vid}", "vni": 10000 + vid} for vid in others)],
                "vlanLinks": [{"gatewayBridge": "gw", "vid": VID, "bridge": "web"},
                              *({"gatewayBridge": "gw", "vid": vid, "bridge": f"b-{vid}"} for vid in others)]}


def run(report):
    report.title(f"Two gateways with {LINKS} VLANs")
    with Many(report) as pair:
        pair.form()
        rebalancing.run(report, pair, SAMPLE, LINKS)
        pair.watch()
        pair.settle()
        for _ in range(ROUNDS):
            name = pair.forwarder()
            fault = play(pair, lambda name=name: pair.kill(name))
            judge(report, f"{name}, which forwards: killed with {LINKS} VLANs", fault)
        pair.streams.stop()
