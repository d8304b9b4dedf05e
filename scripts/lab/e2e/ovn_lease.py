"""Faults of a pair of gateways of OVN, in mode `lease`."""

from ..expectations import has
from ..netns import run as execute
from ..ovn import OVN_PACKAGES
from ..parts import Part, Tier, Weight
from ..report import Report
from .ovn_pair import OvnPair
from .pair import VID

PART = Part(weight=Weight.HEAVY, packages=OVN_PACKAGES, command="soak fabric", tier=Tier.LONG)


def run(report: Report) -> None:
    report.title("OVN: two gateways with a lease")
    with OvnPair(report) as pair:
        pair.form()
        pair.try_faults()
        pair.operator("To pin the VNI")
        pair.settle()
        pair.check_lossless_drain()
        _loop(report, pair)


def _loop(report: Report, pair: OvnPair) -> None:
    chassis, gateway = pair.chassis["hv-2"], pair.gateways[pair.holder()]
    pair.lab.veth((pair.hypervisors["hv-2"].namespace, "eth1"), (pair.segment, "chassis"))
    execute("ip", "-n", pair.segment, "link", "set", "chassis", "master", "lan")
    chassis.shell("ovs-vsctl add-br br-lan -- set bridge br-lan datapath_type=netdev -- add-port br-lan eth1"
                  " -- set open . external_ids:ovn-bridge-mappings=lan:br-lan")
    pair.central.nbctl("lsp-add", "web", "old", "", str(VID), "--", "lsp-set-type", "old", "l2gateway", "--", "lsp-set-addresses",
                       "old", "unknown", "--", "lsp-set-options", "old", "network_name=lan", "l2gateway-chassis=hv-2")
    report.eventually("an `l2gateway` port in the same VLAN makes a loop, which is cut", gateway.conditions,
                      has("LOOP_CUT", pair.hypervisors["hv-2"].v4))
