"""EVPN in mode `lease`, with one VTEP for both gateways."""

from .. import numbered
from ..foreign import FLOOD
from ..parts import Part, Tier, Weight
from ..report import Report
from .evpn_pair import ANYCAST, EvpnPair, expect
from .fabric_pair import SERVER

PART = Part(weight=Weight.HEAVY, command="soak fabric", tier=Tier.LONG)


def run(report: Report) -> None:
    report.title("EVPN with an anycast VTEP, mode lease")
    with EvpnPair(report) as pair:
        as_one_vtep(report, pair)
        pair.check_result()
        fail_over(report, pair)
        pair.check_lossless_drain()


def as_one_vtep(report: Report, pair: EvpnPair) -> None:
    pair.follow_guide(shares_vtep=True)
    pair.reaches("a guest of hv-1", "hv-1", 11)
    pair.reaches("it migrates", "hv-2", 11)
    expect(report, "a hypervisor floods once for both gateways",
           lambda: pair.vteps_at("hv-1", FLOOD), {ANYCAST, pair.hypervisors["hv-2"].v4})
    expect(report, "and has the server behind the shared address",
           lambda: pair.vteps_at("hv-1", numbered.address(SERVER)), {ANYCAST})


def fail_over(report: Report, pair: EvpnPair) -> None:
    pair.fail_over()
    routes = pair.leaf.tell("show bgp l2vpn evpn route type macip")
    ours = [route for route in routes.split("[2]:") if ANYCAST in route]
    report.check("no takeover has moved a MAC in BGP", bool(ours) and not any("MM:" in route for route in ours), routes)
