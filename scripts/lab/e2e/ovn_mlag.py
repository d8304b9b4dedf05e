"""Faults of a pair of gateways of OVN, in mode `mlag`."""

from typing import Any

from ..ovn import OVN_PACKAGES
from ..parts import Part, Tier, Weight
from ..report import Report
from .ovn_pair import OvnPair
from .redundancy_mlag import Bond

PART = Part(weight=Weight.HEAVY, packages=OVN_PACKAGES, command="soak fabric", tier=Tier.LONG)


class _OvnBond(OvnPair, Bond):
    def overlay(self) -> dict[str, Any]:
        return super().overlay() | self.physical()


def run(report: Report) -> None:
    report.title("OVN: one LACP bond over two gateways")
    with _OvnBond(report) as bond:
        bond.form()
        bond.try_faults()
