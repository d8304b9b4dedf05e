"""EVPN in mode `lease`, each gateway with its own VTEP: guests that come and move, GoBGP's view, and fail-over."""

from .. import numbered
from ..bgp import ASN, GoBgp
from ..parts import Part, Tier, Weight
from ..report import Report
from .evpn_pair import CHECK, EvpnPair, expect, remote_macs, type_in
from .fabric_pair import SERVER
from .pair import GATEWAYS, VID, VNI

PART = Part(weight=Weight.HEAVY, packages=("gobgpd",), command="soak fabric", tier=Tier.CI)


def run(report: Report) -> None:
    report.title("EVPN, mode lease")
    with EvpnPair(report) as pair:
        gobgp = GoBgp(pair.lab, pair.fabric.kernel_host("gobgp", 20, capture=False))
        pair.follow_guide(with_ospf=GATEWAYS[1])
        _guests(report, pair)
        _routes(report, pair, gobgp)
        expect(report, "OSPF comes up at the underlay's MTU, and gives the route to a hypervisor's link",
               lambda: "10.255.11.0/24" in pair.gateways[GATEWAYS[1]].said("fabric", "routes"), True)
        pair.check_result()
        pair.fail_over()
        pair.check_drain_warning("one `anycastVtep`")


def _guests(report: Report, pair: EvpnPair) -> None:
    gateway = pair.gateways[pair.holder()]
    site, history = gateway.cli("export").stdout, gateway.json("history")
    report.check("the site has neither tunnels nor routes", "tunnels:" not in site and "routes:" not in site, site)
    for what, hypervisor, guest in (("a guest of hv-1", "hv-1", 11), ("a guest of hv-2", "hv-2", 12),
                                    ("it migrates", "hv-1", 12)):
        pair.reaches(what, hypervisor, guest)
    mac, vtep = numbered.address(12), pair.hypervisors["hv-1"].v4
    expect(report, "BGP has told of the migration", lambda: remote_macs(gateway).get(mac), [vtep])
    shown = type_in(gateway, CHECK)
    report.check("the guide's commands show source, peer, MAC and route",
                 all(word in shown for word in ("evpn", vtep, mac, "10.255.0.0/16")), shown)

    numbered.speak(pair.stations, "server", 12, VID)
    expect(report, "the MAC moves to the VLAN, and the fabric follows",
           lambda: pair.vteps_at("hv-2", mac), {pair.fabric.legs[gateway.name].v4})
    pair.add_hypervisor("hv-3")
    pair.reaches("it moves on to a third hypervisor, which has just joined", "hv-3", 12)
    expect(report, "the gateway has given the MAC up", lambda: pair.vteps_at("hv-2", mac), {pair.hypervisors["hv-3"].v4})
    report.check("none of this has made a revision", gateway.json("history") == history, gateway.said("history"))


def _routes(report: Report, pair: EvpnPair, gobgp: GoBgp) -> None:
    def advertisers(*parts: str) -> list[str]:
        wanted = (*parts, "[etag:0]", f"[{ASN}:{VNI}]", "[VXLAN]")
        return [name for name in GATEWAYS for route in gobgp.routes(pair.fabric.legs[name].v4)
                if all(part in route for part in wanted)]
    expect(report, "GoBGP reads a route of type 3 from each gateway",
           lambda: advertisers("type:multicast", f"ingress-repl, label: {VNI}"), list(GATEWAYS))
    expect(report, "and one of type 2 for the server from the DF",
           lambda: advertisers("type:macadv", numbered.address(SERVER), f"[{VNI}]"), [pair.holder()])
    expect(report, "and no other MAC", lambda: advertisers("type:macadv"), [pair.holder()])
