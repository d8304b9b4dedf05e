"""The Proxmox section of the EVPN guide, with eBGP and route targets. `evpn_guests` adds the VRF."""

from ..bgp import ASN
from ..expectations import has
from ..netns import run as execute
from ..parts import Part, Tier, Weight
from ..report import Report
from .evpn_hypervisors import NETWORKS, RoutedPair, mesh, proxmox_devices

PART = Part(weight=Weight.HEAVY, command="soak fabric", tier=Tier.CI)


def run(report: Report) -> None:
    report.title("EVPN with hypervisors that share an anycast gateway")
    with RoutedPair(report) as pair:
        for number in (1, 2):
            node = pair.add_namespace(number)
            targets = {vni: f"{ASN}:{vni}" for vni in NETWORKS}
            configuration = mesh(ASN + number, node.address, pair.addresses, "external", targets)
            pair.set_up(node, proxmox_devices(node.address, has_vrf=False), configuration)
        pair.follow_guide("--external")
        pair.check_addresses()
        _loop(report, pair)


def _loop(report: Report, pair: RoutedPair) -> None:
    leg, gateway = pair.fabric.legs["hv-1"], pair.gateways[pair.holder()]
    pair.lab.veth((leg.namespace, "eth1"), (pair.segment, "leaf"))
    execute("ip", "-n", pair.segment, "link", "set", "leaf", "master", "lan")
    pair.nodes[0].shell("ip link set eth1 master web")
    report.eventually("a leaf that also joins the VLAN makes a loop, which is cut", gateway.conditions, has("LOOP_CUT", leg.v4))
