"""Faults of a pair of gateways of OVN, in mode `lease`."""

from ..report import Report
from .ovn_pair import OvnPair


def run(report: Report) -> None:
    report.title("OVN: two gateways with a lease")
    with OvnPair(report) as pair:
        pair.form()
        pair.try_faults()
