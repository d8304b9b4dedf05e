"""EVPN in mode `mlag`, with one VTEP for both gateways."""

from ..parts import Part, Tier, Weight
from ..report import Report
from .evpn_anycast import as_one_vtep, fail_over
from .evpn_pair import EvpnBond

PART = Part(weight=Weight.HEAVY, command="soak fabric", tier=Tier.LONG)


def run(report: Report) -> None:
    report.title("EVPN with an anycast VTEP, mode mlag")
    with EvpnBond(report) as pair:
        as_one_vtep(report, pair)
        fail_over(report, pair)
