"""Faults of a pair of gateways of OVN, in mode `lease`."""

from ..ovn import OVN_PACKAGES
from ..parts import Part, Tier, Weight
from ..report import Report
from .ovn_pair import OvnPair

PART = Part(weight=Weight.HEAVY, packages=OVN_PACKAGES, command="soak fabric", tier=Tier.LONG)


def run(report: Report) -> None:
    report.title("OVN: two gateways with a lease")
    with OvnPair(report) as pair:
        pair.form()
        pair.try_faults()
        pair.operator("To pin the VNI")
        pair.settle()
        pair.check_lossless_drain()
