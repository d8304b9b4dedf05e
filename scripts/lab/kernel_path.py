"""A server, a gateway and a Linux VTEP in a row, on veths with the offloads that Linux gives them.

The gateway is Sluice on `af_packet`, or a Linux bridge with a VXLAN device. The server is in the trunk's native VLAN,
because not every kernel has VLAN devices.
"""

import contextlib
import json

from .gateway import Gateway
from .netns import PATIENCE, Lab, LabError, inside, run, wait_until, write_sysctl

SERVER, GUEST = "10.1.0.1", "10.1.0.11"
_VID, _VNI, _UNDERLAY_MTU = 100, 10100, 1600
# By IP version: the gateway's address, the VTEP's, and the length of their prefix.
_UNDERLAY = {4: ("192.0.2.1", "192.0.2.11", 24), 6: ("2001:db8::1", "2001:db8::11", 64)}


def _ip(namespace: str, *lines: str) -> None:
    run("ip", "-n", namespace, "-batch", "-", input="\n".join(lines) + "\n")


def _make_vtep(namespace: str, local: str, remote: str, prefix: int) -> None:
    # A host that has loaded br_netfilter would pass every bridged frame to its firewall.
    with inside(namespace), contextlib.suppress(FileNotFoundError):
        write_sysctl("net/bridge/bridge-nf-call-iptables", 0)
    _ip(namespace, f"address add {local}/{prefix} dev up0{' nodad' if ':' in local else ''}",
        "link add br0 up type bridge mcast_snooping 0",
        f"link add vx mtu 1500 master br0 type vxlan id {_VNI} dstport 4789 local {local} remote {remote}",
        "link set vx up")


class KernelPath:
    """The namespaces `server` and `vtep` have the addresses SERVER and GUEST, and reach each other."""

    def __init__(self, lab: Lab, *, with_sluice: bool, ip_version: int = 4, name: str = "") -> None:
        name = name or ("sluice" if with_sluice else "linux")
        self.server: str = lab.namespace(f"{name}-server")
        self.vtep: str = lab.namespace(f"{name}-vtep")
        self.gateway: Gateway | None = None
        middle = lab.namespace(f"{name}-gateway", quiet=with_sluice)
        for near, far, far_end, mtu in (("eth1", self.server, "eth0", 1500), ("up0", self.vtep, "up0", _UNDERLAY_MTU)):
            _ip(middle, f"link add {near} mtu {mtu} up type veth peer name {far_end} mtu {mtu} netns {far}")
            _ip(far, f"link set {far_end} up")
        ours, theirs, prefix = _UNDERLAY[ip_version]
        _make_vtep(self.vtep, theirs, ours, prefix)
        _ip(self.vtep, f"address add {GUEST}/24 dev br0")
        _ip(self.server, f"address add {SERVER}/24 dev eth0")
        if with_sluice:
            self.gateway = _start_sluice(lab, middle, name, ip_version)
        else:
            _make_vtep(middle, ours, theirs, prefix)
            _ip(middle, "link set eth1 master br0")
        ping = ("ping", "-c", 1, "-W", 1, GUEST)
        if not wait_until(lambda: lab.execute(self.server, *ping, check=False).returncode == 0, PATIENCE):
            raise LabError(f"no ping crosses the {name} gateway:\n{self.gateway.log() if self.gateway else ''}")


def _start_sluice(lab: Lab, namespace: str, name: str, ip_version: int) -> Gateway:
    ours, theirs, prefix = _UNDERLAY[ip_version]
    gateway = Gateway(lab, namespace, {"eth1": {"kind": "af_packet"}, "up0": {"kind": "af_packet", "mtu": _UNDERLAY_MTU}}, name)
    gateway.start(json.dumps({
        "hosts": [{"name": gateway.name, "vtep": ours, "underlay": [{"interface": "up0", "addresses": [f"{ours}/{prefix}"]}]}],
        "bridges": [{"name": "web", "vni": _VNI}],
        "gatewayBridges": [{"name": "gw"}],
        "trunks": [{"name": "t", "gatewayBridge": "gw", "host": gateway.name, "interface": "eth1",
                    "native": _VID, "nativeEgress": "untagged"}],
        "vlanLinks": [{"gatewayBridge": "gw", "vid": _VID, "bridge": "web"}],
        "tunnelZones": [{"name": "dc", "kind": "vxlan", "ipVersion": f"ipv{ip_version}", "hosts": [gateway.name]}],
        "tunnels": [{"name": "vtep", "zone": "dc", "remote": theirs, "bridges": ["web"]}]}))
    return gateway
