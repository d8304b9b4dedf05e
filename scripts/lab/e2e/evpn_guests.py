"""EVPN hypervisors that need a kernel of their own, as QEMU guests: Proxmox's VRF, and one VXLAN device for all VNIs."""

from appliance.hardware import VIRTIO, Cable, Hardware, Nic
from appliance.image import BARE_INIT, Image
from appliance.vm import Launch, Vm

from ..bgp import ASN
from ..netns import run as execute
from ..parts import Part, Tier, Weight
from ..report import Report
from .evpn_hypervisors import GUEST_VNI, NETWORKS, Hypervisor, RoutedPair, anycast_gateway, mesh, proxmox_devices
from .evpn_pair import ROUTE_TARGETS
from .pair import FABRIC_MTU, VNI

PART = Part(weight=Weight.LONGEST, command="soak hypervisors", tier=Tier.LONG)
_START_FRR = """cat >/etc/frr/frr.conf
    sed -i -E 's/^(bgpd|bfdd)=no/\\1=yes/' /etc/frr/daemons
    /usr/lib/frr/frrinit.sh start >/run/frr.log 2>&1"""


def _boot(pair: RoutedPair, number: int) -> Hypervisor:
    lab, name, address = pair.lab, f"hv-{number}", pair.addresses[1 + number]
    guest = lab.namespace(f"guest-{number}")
    nics = [Nic("up0", VIRTIO, Cable.tap(lab, pair.fabric.space, name)), Nic("guest", VIRTIO, Cable.tap(lab, guest, "eth0"))]
    execute("ip", "-n", pair.fabric.space, "link", "set", name, "master", "segment")
    pair.add_guest(guest)
    vm = Vm(lab, name, Image.with_frr(), Hardware(nics, memory_mib=512, number=number), Launch(init=BARE_INIT))
    vm.wait_booted()
    vm.run("modprobe -a virtio_net bridge vxlan vrf 8021q; ip link set lo up")
    vm.run("\n".join(f"ip link set {vm.kernel_name(nic.name)} name {nic.name}" for nic in nics))
    vm.run(f"ip link set up0 mtu {FABRIC_MTU} up; ip address add {address}/24 dev up0")
    return Hypervisor(address, vm.run, lambda configuration: vm.run(_START_FRR, configuration))


def _single_device(address: str) -> str:
    """One bridge, whose VLANs map to the VNIs of one VXLAN device."""
    lines = ["ip link add br0 up type bridge vlan_filtering 1 vlan_default_pvid 0",
             f"ip link add vx0 up master br0 type vxlan external vnifilter local {address} dstport 4789 nolearning",
             "bridge link set dev vx0 vlan_tunnel on neigh_suppress on learning off"]
    for vni, vid in NETWORKS.items():
        lines += [f"bridge vlan add dev br0 vid {vid} self", f"bridge vlan add dev vx0 vid {vid}",
                  f"bridge vni add dev vx0 vni {vni}", f"bridge vlan add dev vx0 vid {vid} tunnel_info id {vni}",
                  f"ip link add vlan{vid} link br0 type vlan id {vid}", anycast_gateway(f"vlan{vid}", vni),
                  f"bridge fdb add a2:00:00:00:00:{vid} dev br0 vlan {vid} self local"]
    return "\n".join([*lines, "ip link set guest up master br0",
                      f"bridge vlan add dev guest vid {NETWORKS[GUEST_VNI]} pvid untagged"])


def run(report: Report) -> None:
    report.title("EVPN with Proxmox's devices, in a VRF")
    with RoutedPair(report) as pair:
        for node in (_boot(pair, 1), _boot(pair, 2)):
            pair.set_up(node, proxmox_devices(node.address, has_vrf=True),
                        mesh(ASN, node.address, pair.addresses, str(ASN), {}, has_vrf=True))
        pair.follow_guide()
        pair.check_addresses()

    report.title("EVPN with one VXLAN device for all VNIs, and a route target of its own")
    with RoutedPair(report) as pair:
        for node in (_boot(pair, 1), _boot(pair, 2)):
            pair.set_up(node, _single_device(node.address), mesh(ASN, node.address, pair.addresses, str(ASN), {VNI: "64512:100"}))
        pair.follow_guide(more=ROUTE_TARGETS)
        pair.check_addresses()
