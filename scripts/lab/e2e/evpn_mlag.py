"""EVPN in mode `mlag`, each gateway with its own VTEP."""

from ..parts import Part, Tier, Weight
from ..report import Report
from .evpn_pair import EvpnBond

PART = Part(weight=Weight.HEAVY, command="soak fabric", tier=Tier.LONG)


def run(report: Report) -> None:
    report.title("EVPN, mode mlag")
    with EvpnBond(report) as pair:
        pair.follow_guide()
        pair.reaches("a guest of hv-1", "hv-1", 11)
        pair.reaches("it migrates", "hv-2", 11)
        pair.fail_over()
