"""A LAG of an igb and a virtio NIC. The switch is a VM with the kernel's bonding under a VLAN-filtering bridge."""

import json
import socket

from lab.fabric import Station
from lab.netns import Lab, inside
from lab.stream import Stream

from .channel import PATIENCE
from .gateway import Appliance, Bench, eventually
from .hardware import VIRTIO, Cable, Hardware, Nic
from .image import BARE_INIT
from .vm import Launch, Vm

_MEMBERS = {"eth1": "igb", "eth2": VIRTIO}
_VIDS = (10, 20)
_FLOWS = 64
_COLLECTING_AND_DISTRIBUTING = 0x30
_SITE = json.dumps({
    "hosts": [{"name": "gw-a"}],
    "bridges": [{"name": f"net{vid}"} for vid in _VIDS],
    "gatewayBridges": [{"name": "gw"}],
    "lags": [{"name": "bond0", "members": [{"host": "gw-a", "interface": member} for member in _MEMBERS]}],
    "trunks": [{"name": "trunk0", "gatewayBridge": "gw", "lag": "bond0"}],
    "vlanLinks": [{"gatewayBridge": "gw", "vid": vid, "bridge": f"net{vid}"} for vid in _VIDS],
    "accessPorts": [{"name": f"p{vid}", "bridge": f"net{vid}", "host": "gw-a", "interface": f"client{vid}"} for vid in _VIDS]})


class _Switch:
    """bond0 carries the VLANs tagged, and each VLAN has one access port."""

    def __init__(self, bench: Bench, nics: list[Nic]) -> None:
        self.vm = Vm(bench.lab, "switch", bench.image, Hardware(nics, memory_mib=256, number=1), Launch(init=BARE_INIT))
        self.vm.wait_booted()
        self.vm.run("echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6; modprobe virtio_net")
        self._names = {nic.name: self.vm.kernel_name(nic.name) for nic in nics}
        ports = {vid: self._names[f"server{vid}"] for vid in _VIDS}
        self.vm.run("\n".join([
            "modprobe bonding max_bonds=0; modprobe bridge",
            "ip link add br0 up type bridge vlan_filtering 1 vlan_default_pvid 0 mcast_snooping 0",
            # The slow rate: a stall of the emulation must not expire the gateway.
            "ip link add bond0 type bond mode 802.3ad miimon 100 lacp_rate slow xmit_hash_policy layer3+4",
            *(f"ip link set {self._names[member]} master bond0" for member in _MEMBERS),
            *(f"ip link set {port} master br0 up" for port in ("bond0", *ports.values())),
            *(f"bridge vlan add dev bond0 vid {vid}; bridge vlan add dev {port} vid {vid} pvid untagged"
              for vid, port in ports.items())]))

    def bundled(self) -> set[str]:
        """The members that both ends use."""
        links = json.loads(self.vm.run("ip -json -details link show master bond0"))
        states = {link["ifname"]: link["linkinfo"]["info_slave_data"] for link in links}
        return {member for member in _MEMBERS if (state := states[self._names[member]])["mii_status"] == "UP"
                and state["ad_actor_oper_port_state"] & state["ad_partner_oper_port_state"] & _COLLECTING_AND_DISTRIBUTING
                == _COLLECTING_AND_DISTRIBUTING}

    def received(self) -> list[int]:
        """Frames by member."""
        files = (f"/sys/class/net/{self._names[member]}/statistics/rx_packets" for member in _MEMBERS)
        return [int(count) for count in self.vm.run(f"cat {' '.join(files)}").split()]

    def describe(self) -> str:
        return self.vm.run("cat /proc/net/bonding/bond0")


def _station(lab: Lab, name: str, number: int) -> tuple[Station, Nic]:
    """A network stack of this machine, and the NIC that it is cabled to. All are in one subnet, so only VLANs part them."""
    namespace = lab.quiet_namespace(name)
    nic = Nic(name, VIRTIO, Cable.tap(lab, namespace, "eth0"))
    return Station(lab, name, number, namespace), nic


def run(bench: Bench) -> None:
    lab = bench.lab
    cables = {member: Cable.between_vms(lab, member) for member in _MEMBERS}
    servers, server_nics = zip(*(_station(lab, f"server{vid}", vid) for vid in _VIDS), strict=True)
    clients, client_nics = zip(*(_station(lab, f"client{vid}", 100 + vid) for vid in _VIDS), strict=True)
    switch = _Switch(bench, [*(Nic(member, VIRTIO, cables[member][0]) for member in _MEMBERS), *server_nics])
    gateway = Appliance(bench, Hardware(
        [*(Nic(member, model, cables[member][1]) for member, model in _MEMBERS.items()), *client_nics], has_iommu=True))
    gateway.boot()
    gateway.install()
    gateway.write_node_file()
    gateway.set_up()
    gateway.apply(_SITE)

    gateway.require("the kernel's bonding bundles both members", eventually(lambda: switch.bundled() == set(_MEMBERS)),
                    switch.describe())
    for vid, client, server in zip(_VIDS, clients, servers, strict=True):
        gateway.require(f"VLAN {vid}: a client reaches its server", client.reaches(server, "-w", int(PATIENCE)))
        done = client.ping_all(server, "-M", "do", "-s", 1472)
        gateway.check(f"VLAN {vid}: full-size pings are answered, each once",
                      " 0% packet loss" in done.stdout and "DUP" not in done.stdout, done.stdout)
    strays = [str(frame) for station in (clients[1], servers[1]) for frame in station.recorder.since()
              if frame.source in (clients[0].mac, servers[0].mac)]
    gateway.check(f"no frame of VLAN {_VIDS[0]} has reached VLAN {_VIDS[1]}", not strays, strays)
    _spread(gateway, switch, clients[0], servers[0])
    for member in _MEMBERS:
        _pull_cable(gateway, switch, member, clients[0], servers[0])
    gateway.check_accounting()


def _spread(gateway: Appliance, switch: _Switch, client: Station, server: Station) -> None:
    def arrived() -> int:
        return sum(frame.payload[28:32] == b"flow" for frame in server.recorder.since()) if server.recorder else 0

    before = switch.received()
    with inside(client.namespace), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for port in range(20000, 20000 + _FLOWS):
            sender.sendto(b"flow", (server.v4, port))
    is_complete = eventually(lambda: arrived() == _FLOWS)
    shares = [after - earlier for after, earlier in zip(switch.received(), before, strict=True)]
    gateway.check(f"{_FLOWS} flows use both members", is_complete and min(shares) >= _FLOWS // 4,
                  f"{arrived()} arrived, by member {shares}")


def _pull_cable(gateway: Appliance, switch: _Switch, member: str, client: Station, server: Station) -> None:
    def set_link(*, up: bool) -> None:
        for vm in (gateway.vm, switch.vm):
            vm.set_link(member, up=up)

    def is_reported() -> bool:
        return any(reason == "LAG_MEMBER_OUT" for reason, _ in gateway.conditions())

    # Several flows each way, so that some were on the member that fails.
    streams = [Stream(source.namespace, target.namespace, target.v4, per_second=10, port=port)
               for source, target in ((client, server), (server, client)) for port in range(7000, 7004)]
    set_link(up=False)
    gateway.check(f"the cable of {member} is pulled: the status says so, and every flow goes on over the other member",
                  eventually(lambda: switch.bundled() == set(_MEMBERS) - {member} and is_reported())
                  and all(stream.wait_delivery() for stream in streams), switch.describe())
    set_link(up=True)
    gateway.require(f"it is plugged in again: {member} rejoins, and every flow goes on",
                    eventually(lambda: switch.bundled() == set(_MEMBERS) and not is_reported())
                    and all(stream.wait_delivery() for stream in streams), switch.describe())
    gateway.check("no datagram came twice", sum(stream.stop(lossy=True).doubled for stream in streams) == 0)
