"""A pair of gateways whose BGP neighbours are the hypervisors themselves, which route for the VLAN by an anycast gateway.

The server is 10.0.10.1 in the trunks' native VLAN, which also has an IPv6 router.
Each hypervisor has a guest in another VNI, which it routes.
"""

import contextlib
import dataclasses
import json
import socket
import struct
import time
from collections.abc import Callable
from typing import Any

import yaml

from ..bgp import Router
from ..capture import Port
from ..expectations import contains, equals
from ..fabric import Station
from ..ipv6_router import Ipv6Router
from ..netns import PATIENCE, inside, run, wait_until, write_sysctl
from ..report import Report
from ..wire import BROADCAST, ethernet, mac_bytes
from .evpn_pair import PRINT_FOR_PROXMOX, add_frr, type_in, wait_up
from .fabric_pair import FabricPair
from .pair import GATEWAYS, VID, VNI

GUEST_VNI = 5002
# The subnets' third octet, by VNI.
NETWORKS = {VNI: 10, GUEST_VNI: 20}
# An owner that is asked four times in the ageing time loses its route after 25 s.
_AGEING_SECONDS, _WITHDRAWAL_SECONDS = 40, 35
_FLOATING = "10.0.10.77"


@dataclasses.dataclass(frozen=True)
class Hypervisor:
    """It has the devices `up0` and `guest`. `shell` returns what commands print, and `configure` loads FRR's configuration."""

    address: str
    shell: Callable[[str], str]
    configure: Callable[[str], object]


def anycast_gateway(device: str, vni: int) -> str:
    network = NETWORKS[vni]
    return f"""ip link set {device} address a2:00:00:00:00:{network} up
        echo 1 >/proc/sys/net/ipv4/conf/{device}/arp_accept
        ip address add 10.0.{network}.254/24 dev {device}
        ip address add fd00:0:{network}::fe/64 dev {device} nodad"""


def proxmox_devices(address: str, *, has_vrf: bool) -> str:
    """The kernel devices of an EVPN zone with two VNets."""
    def bridge(name: str, vni: int) -> str:
        return f"""ip link add {name} up {"master vrf_zone" if has_vrf else ""} type bridge forward_delay 0
            ip link add vxlan_{name} up master {name} type vxlan id {vni} local {address} dstport 4789 nolearning
            bridge link set dev vxlan_{name} learning off neigh_suppress on"""
    zone = ["ip link add vrf_zone up type vrf table 1001", bridge("zone", 1000)] if has_vrf else []
    return "\n".join([*zone, bridge("web", VNI), anycast_gateway("web", VNI), bridge("app", GUEST_VNI),
                      anycast_gateway("app", GUEST_VNI), "ip link set guest up master app"])


def mesh(asn: int, address: str, peers: list[str], remote_as: str, targets: dict[int, str], *, has_vrf: bool = False) -> str:
    """FRR for a node with a session to each peer, for EVPN only. Its BFD is slowed for a busy machine."""
    return "\n".join([
        "frr defaults datacenter", "bfd", "profile slow", "receive-interval 3000", "transmit-interval 3000", "exit", "exit",
        *(("vrf vrf_zone", "vni 1000", "exit-vrf") if has_vrf else ()),
        f"router bgp {asn}", f"bgp router-id {address}", "no bgp default ipv4-unicast", "neighbor VTEP peer-group",
        f"neighbor VTEP remote-as {remote_as}", "neighbor VTEP bfd", "neighbor VTEP bfd profile slow",
        *(f"neighbor {peer} peer-group VTEP" for peer in peers if peer != address),
        "address-family l2vpn evpn", "neighbor VTEP activate", "advertise-all-vni",
        *(f"vni {vni}\nroute-target both {target}\nexit-vni" for vni, target in targets.items()), "exit-address-family", "exit",
        *((f"router bgp {asn} vrf vrf_zone", f"bgp router-id {address}", "exit") if has_vrf else ()), ""])


class RoutedPair(FabricPair):
    def __init__(self, report: Report) -> None:
        super().__init__(report)
        self.routers = {name: add_frr(gateway) for name, gateway in self.gateways.items()}
        for gateway in self.gateways.values():
            with inside(gateway.namespace):
                write_sysctl("net/ipv6/conf/default/disable_ipv6", 0)
        self.nodes: list[Hypervisor] = []
        self.guests: list[Station] = []
        self.server, self.spare = self._add_server("server", 1), self._add_server("spare", 2)
        self.router = self._add_server("router", 3)
        self._routing = Ipv6Router(self.lab, self.router.namespace, NETWORKS[VNI])
        self.addresses = [self.fabric.place("", number, "").v4 for number in (1, 2, 11, 12)]

    def _add_server(self, name: str, number: int) -> Station:
        space = self.lab.namespace(name)
        self.lab.veth((space, "eth0"), (self.segment, f"to-{name}"))
        run("ip", "-n", self.segment, "link", "set", f"to-{name}", "master", "lan")
        return self._station(name, number, space, NETWORKS[VNI])

    def _station(self, name: str, number: int, space: str, network: int) -> Station:
        station = Station(self.lab, name, number, space, network=network, capture=False)
        for router in (f"10.0.{network}.254", f"fd00:0:{network}::fe"):
            run("ip", "-n", space, "route", "replace", "default", "via", router)
        return station

    def add_guest(self, space: str) -> None:
        """The namespace has `eth0`, whose far end is `guest` on a hypervisor."""
        self.guests.append(self._station("guest", 11 + len(self.guests), space, NETWORKS[GUEST_VNI]))

    def add_namespace(self, number: int) -> Hypervisor:
        """A hypervisor on this machine's kernel and FRR."""
        name = f"hv-{number}"
        leg, guest = self.fabric.kernel_host(name, 10 + number, capture=False), self.lab.namespace(f"guest-{number}")
        self.lab.veth((leg.namespace, "guest"), (guest, "eth0"))
        self.add_guest(guest)
        return Hypervisor(leg.v4, lambda script: self.lab.execute(leg.namespace, "sh", "-ec", script).stdout,
                          Router(self.lab, leg.namespace, name).configure)

    def set_up(self, node: Hypervisor, devices: str, configuration: str) -> None:
        node.shell(f"echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding\n{devices}")
        node.configure(configuration)
        self.nodes.append(node)

    def physical(self) -> dict[str, Any]:
        site = super().physical()
        return site | {"trunks": [trunk | {"native": VID, "nativeEgress": "untagged"} for trunk in site["trunks"]]}

    def overlay(self) -> dict[str, Any]:
        return yaml.safe_load(f"""
            hosts: {json.dumps([self.fabric.legs[name].host(kernel="tap0") for name in GATEWAYS])}
            tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw-a, gw-b], controlPlane: evpn, ipVersion: ipv4,
                            bfd: {{interval: 1s, multiplier: 5}}}}]
            bridges: [{{name: web, vni: {VNI}, ageing: {_AGEING_SECONDS}s}}, {{name: gw-a}}, {{name: gw-b}}]
            # The lab sees by an access port that a gateway runs, even one that stands by.
            accessPorts: [{{name: gw-a, bridge: gw-a, host: gw-a, interface: guest}},
                          {{name: gw-b, bridge: gw-b, host: gw-b, interface: guest}}]""")

    def settle(self) -> bool:
        """Without FRR, no gateway has a reason to forward yet."""
        return True

    def follow_guide(self, options: str = "", more: str = "") -> None:
        """`options` are for `sluice fabric frr`, and `more` is for the end of its output."""
        self.form()
        self.gateways[GATEWAYS[0]].wait_programmed()
        for name, router in self.routers.items():
            router.configure(type_in(self.gateways[name], f"{PRINT_FOR_PROXMOX.strip()} {options}") + more)
        for gateway in self.gateways.values():
            wait_up(gateway)

    def routes(self, *addresses: str) -> list[list[str | None]]:
        """For each hypervisor, the MAC that a MAC/IP route gives each address."""
        def of_node(node: Hypervisor) -> list[str | None]:
            rows = [row.split() for row in node.shell("ip neighbour show nud noarp").splitlines() if "extern_learn" in row]
            macs = {row[0]: row[row.index("lladdr") + 1] for row in rows}
            return [macs.get(address) for address in addresses]
        return list(map(of_node, self.nodes))

    def expect_routes(self, claim: str, addresses: tuple[str, ...], mac: str | None) -> None:
        self.report.eventually(claim, lambda: self.routes(*addresses), equals([[mac] * len(addresses)] * len(self.nodes)))

    def expect_flags(self, claim: str, *routers: Station) -> None:
        """The hypervisors have routes for the IPv6 addresses of server and router, and only those of `routers` have flag R."""
        wanted = {one.v6: one in routers for one in (self.server, self.router)}

        def of_node(node: Hypervisor) -> dict[str, bool]:
            rows = [row.split() for row in node.shell("ip -6 neighbour show nud noarp").splitlines() if "extern_learn" in row]
            return {row[0]: "router" in row for row in rows if row[0] in wanted}
        self.report.eventually(claim, lambda: list(map(of_node, self.nodes)), equals([wanted] * len(self.nodes)))

    def check_pings(self, when: str) -> None:
        for family in (4, 6):
            self.report.eventually(f"{when}, each guest reaches the server over IPv{family}",
                                   lambda family=family: [one.reaches(self.server, family=family, wait=1) for one in self.guests],
                                   all, seconds=2 * PATIENCE)

    def take_floating_address(self, station: Station) -> None:
        """As keepalived does, but with only one gratuitous ARP request."""
        run("ip", "-n", station.namespace, "address", "add", f"{_FLOATING}/32", "dev", "eth0")
        address = socket.inet_aton(_FLOATING)
        request = struct.pack("!HHBBH6s4s6x4s", 1, 0x0800, 6, 4, 1, mac_bytes(station.mac), address, address)
        with contextlib.closing(Port(station.namespace, "eth0")) as port:
            port.send(ethernet(BROADCAST, station.mac, 0x0806, request))

    def check_addresses(self) -> None:
        report, server, spare = self.report, self.server, self.spare
        self.check_pings("at first")
        for family in (4, 6):
            spare.ping(self.guests[0], family=family)
        self.expect_routes("the hypervisors have routes for the server's addresses", (server.v4, server.v6), server.mac)
        self.expect_routes("and for those of a second server", (spare.v4, spare.v6), spare.mac)
        report.eventually("the router reaches a guest", lambda: self.router.reaches(self.guests[0], family=6, wait=1))
        self.expect_flags("only the router's route says that it is one", self.router)
        report.eventually("the pair is redundant", self.is_redundant)
        for name, gateway in self.gateways.items():
            report.eventually(f"the status of {name} is OK", lambda gateway=gateway: gateway.said("status"), contains(" OK host"))

        run("ip", "-n", spare.namespace, "address", "flush", "dev", "eth0")
        server.forget_neighbours()
        self.take_floating_address(server)
        self.expect_routes("a floating address is advertised", (_FLOATING,), server.mac)
        silent_until, first = time.monotonic() + _AGEING_SECONDS + 2, self.holder()
        (second,) = set(GATEWAYS) - {first}
        self.stop(second)()
        wait_up(self.gateways[second])
        report.eventually(f"{second} has restarted, and the pair is redundant", self.is_redundant)
        self.gateways[first].kill()
        run("ip", "-n", server.namespace, "address", "delete", f"{_FLOATING}/32", "dev", "eth0")
        self.take_floating_address(spare)
        self.routers[first].stop()

        def advertised() -> bool:
            shown = run("ip", "-n", self.gateways[second].namespace, "neighbour", "show", "nud", "permanent").stdout.split()
            return server.v4 in shown and server.v6 in shown
        report.eventually(f"{first} is killed, and {second} advertises the silent server's addresses", advertised)
        self.expect_routes("the floating address, which moved in the gap, has its new owner", (_FLOATING,), spare.mac)
        run("ip", "-n", spare.namespace, "address", "flush", "dev", "eth0")
        report.eventually("it is withdrawn before it ages when that owner stops answering", lambda: self.routes(_FLOATING),
                          equals([[None]] * len(self.nodes)), seconds=_WITHDRAWAL_SECONDS)
        report.check("the others outlast the ageing time",
                     not wait_until(lambda: not advertised(), silent_until - time.monotonic(), 1))
        self.expect_routes("the hypervisors have them", (server.v4, server.v6), server.mac)
        self.expect_routes("the addresses that the second server gave up are withdrawn", (spare.v4, spare.v6), None)
        self.check_pings("after the fail-over")
        self.expect_flags("the router is still advertised as one", self.router)
        self._routing.set_forwarding(is_on=False)
        self.expect_flags("and no longer when it stops routing")
        self._routing.set_forwarding(is_on=True)

        run("ip", "-n", server.namespace, "address", "flush", "dev", "eth0")
        self.server = self._station("spare", 1, spare.namespace, NETWORKS[VNI])
        self.server.forget_neighbours()
        for family in (4, 6):
            self.server.ping(self.guests[0], family=family, wait=1)
        self.expect_routes("addresses that move to another server follow it", (server.v4, server.v6), spare.mac)
        self.check_pings("after the move")
