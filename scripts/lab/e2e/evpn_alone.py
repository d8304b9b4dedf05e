"""One gateway with the privileges of its unit, on unnumbered eBGP. GoBGP makes up routes, and FRR and the mirror come to harm."""

import contextlib
import json
import os
import pathlib
import re
import shlex
import signal
import socket
import struct
import tarfile
from unittest import mock

from .. import numbered
from ..bgp import ASN, GoBgp
from ..capture import Port
from ..fabric import Fabric, add_address
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, inside, wait_until, write_sysctl
from ..parts import Part, Weight
from ..report import Report
from ..wire import BROADCAST, ethernet, mac_bytes
from .evpn_pair import add_frr, expect, is_up, remote_macs, start_leaf, wait_up
from .fabric_metrics import fabric_series, serve_metrics
from .pair import FABRIC_MTU, VNI

PART = Part(weight=Weight.HEAVY, packages=("gobgpd",), command="soak fabric")
_UNIT = pathlib.Path(__file__).parents[3] / "packaging" / "sluiced.service"
_VTEP = "10.254.0.1"
_VTEP_V6 = "fd00:254::1"
_ANYCAST = "10.254.0.100"
_LEAVES = ["10.255.20.8", "10.255.20.9"]
_ESI = "esi ARBITRARY 11:22:33:44:55:66:77:88:99"
_LOCAL, _SINGLE, _MULTIHOMED, _IRREGULAR, _MIGRANT = 1, 2, 3, 4, 5
_ZONE = {"name": "dc", "kind": "vxlan", "hosts": ["gw-a"], "controlPlane": "evpn"}
_SITE = {
    "hosts": [{"name": "gw-a", "vtep": _VTEP,
               "underlay": [{"interface": "up0", "addresses": f"{_VTEP}/32", "kernel": "tap0"}]}],
    "tunnelZones": [_ZONE],
    "bridges": [{"name": "web", "vni": VNI, "neighborSuppression": True}],
    "accessPorts": [{"name": "vm", "bridge": "web", "host": "gw-a", "interface": "guest"}],
}


def _confined(lab: Lab, frr_folder: pathlib.Path) -> str:
    """A program that runs the daemon without root and with the unit's capabilities. Sysctls and FRR's folder are read-only."""
    names = " ".join(re.findall(r"^AmbientCapabilities=(.*)", _UNIT.read_text(), re.MULTILINE)).lower().split()
    capabilities = ",".join(["-all", *(name.replace("cap_", "+") for name in names)])
    lines = [["mount", "-o", "bind,ro", path, path] for path in ("/proc/sys", str(frr_folder))]
    lines += [["export", f"RUNTIME_DIRECTORY={lab.folder}"],
              ["exec", "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--no-new-privs", "--pdeathsig=keep",
               "--securebits=+no_setuid_fixup",
               *(f"--{kind}={capabilities}" for kind in ("inh-caps", "ambient-caps", "bounding-set")),
               os.environ["SLUICED"]]]
    # `ip netns exec` gives it a mount namespace of its own.
    program = pathlib.Path(lab.path("confined"))
    program.write_text("#!/bin/sh -e\n" + "\n".join(map(shlex.join, lines)) + ' "$@"\n')
    program.chmod(0o700)
    return str(program)


class Scene:
    def __init__(self, report: Report, lab: Lab) -> None:
        self.report, self.lab = report, lab
        fabric, self.space, self.vm = Fabric(lab, mtu=FABRIC_MTU), lab.quiet_namespace("gw-a"), lab.quiet_namespace("vm")
        fabric.attach("gw-a", 1, self.space, capture=False)
        lab.veth((self.space, "guest"), (self.vm, "eth0"))
        with inside(self.space):
            write_sysctl("net/ipv6/conf/default/disable_ipv6", 0)
        self.far = fabric.kernel_host("gobgp", 20, capture=False)
        for address in _LEAVES:
            add_address(self.far.namespace, self.far.device, f"{address}/24")
        self.gobgp = GoBgp(lab, self.far)
        start_leaf(fabric).tell(
            "configure", f"router bgp {ASN}", "neighbor gw-a interface v6only remote-as external", "address-family ipv4 unicast",
            "redistribute connected", "exit", "address-family l2vpn evpn", "neighbor gw-a activate")
        self.gateway = Gateway(lab, self.space, {"up0": {"kind": "af_packet", "mtu": FABRIC_MTU}, "guest": {"kind": "af_packet"}})
        self.frr = add_frr(self.gateway)
        serve_metrics(self.gateway)
        self.vtep = _VTEP

    def shell(self, command: str) -> str:
        return str(self.lab.execute(self.space, "sh", "-ec", command).stdout)

    def route(self, command: str, vtep: str, vni: int = VNI) -> None:
        self.gobgp.rib(f"{command} rd {vtep}:{vni} rt {ASN}:{vni} encap vxlan nexthop {vtep}")

    def sent_to(self, station: int, copies: int = 1, seconds: float = 3) -> list[str]:
        """The VTEPs that get a frame for a station. Waits up to `seconds` for so many copies, and briefly for one too many."""
        with contextlib.closing(Port(self.vm, "eth0")) as vm, contextlib.closing(Port(self.far.namespace, "up0")) as far:
            frame = numbered.frame(_LOCAL, 0, None, station)
            vm.send(frame)

            def seen() -> list[str]:
                return sorted(".".join(map(str, one.raw[30:34])) for one in far.recorder.since() if one.raw[50:] == frame)
            wait_until(lambda: len(seen()) >= copies, seconds)
            wait_until(lambda: len(seen()) > copies, 0.2)
            return seen()

    def is_advertised(self) -> bool:
        return any(numbered.address(_LOCAL) in route for route in self.gobgp.routes(self.vtep))

    def lacks_peers(self) -> bool:
        return "FABRIC_NO_PEERS" in self.gateway.said("status")

    def configure_frr(self) -> None:
        # The leaf runs no BFD on this session.
        options = ("--asn", "65001", "--external", "--neighbor", "tap0", "--no-bfd")
        self.frr.configure(self.gateway.cli("fabric", "frr", *options).stdout)

    def start(self) -> None:
        self.shell(f"ip link add theirs type vxlan id {VNI} dstport 4789")
        # FRR prefers these routes to the leaf's, so every frame below follows a route that is not in the kernel.
        self.shell("ip link add mgmt up type veth peer name mgmt-far; ip link set mgmt-far up\n"
                   "ip address add 198.51.100.1/24 dev mgmt\n"
                   "for to in default 10.255.0.0/16 10.255.20.0/24; do\n"
                   "ip route add $to via 198.51.100.254 proto dhcp metric 100; done")
        self.gateway.start(json.dumps(_SITE))
        for claim, text in (("a missing FRR", "FRR does not answer"),
                            ("a VNI that the kernel uses already", f"cannot create slvx{VNI}")):
            told = wait_until(lambda text=text: text in self.gateway.said("status"), PATIENCE, 0.2)
            self.report.check(f"{claim} is a condition", told, self.gateway.said("status"))
        self.shell("ip link delete theirs")
        self.configure_frr()
        wait_up(self.gateway)
        expect(self.report, "a VNI that no peer has is a condition", self.lacks_peers, True)
        addresses = self.shell("ip address show group 21324")
        self.report.check("the mirror's devices have no addresses", "slbr" in addresses and "inet" not in addresses, addresses)

    def routes(self) -> None:
        report, gateway, (first, second) = self.report, self.gateway, _LEAVES
        single, multihomed = numbered.address(_SINGLE), numbered.address(_MULTIHOMED)
        per_segment = f"a-d {_ESI} etag 4294967295 label 0"
        for vtep in _LEAVES:
            self.route(f"add multicast {vtep} etag 0 pmsi ingress-repl {VNI} {vtep}", vtep)
            self.route(f"add {per_segment} esi-label 0", vtep)
            self.route(f"add a-d {_ESI} etag 0 label {VNI}", vtep)
        self.route("add macadv 02:00:00:00:00:99 0.0.0.0 etag 0 label 99", first, 99)
        self.route(f"add macadv {multihomed} 0.0.0.0 {_ESI} etag 0 label {VNI}", first)
        addresses = ("10.0.10.7", "fd00::7")
        for address in addresses:
            self.route(f"add macadv {single} {address} etag 0 label {VNI}", second)
        expect(report, "MACs arrive, one behind two leaves, none of an unknown VNI",
               lambda: remote_macs(gateway), {single: [second], multihomed: _LEAVES})
        expect(report, "the VNI has peers now", self.lacks_peers, False)
        expect(report, "unknown unicast goes to both peers, by a link-local next hop", lambda: self.sent_to(99, 2), _LEAVES)
        expect(report, "a MAC that has never sent a frame is not flooded", lambda: self.sent_to(_SINGLE), [second])
        expect(report, "MAC/IP routes feed suppression",
               lambda: all(address in gateway.said("suppression", "show") for address in addresses), True)
        [used] = self.sent_to(_MULTIHOMED, seconds=PATIENCE)
        self.route(f"del {per_segment}", used)
        expect(report, "when a leaf leaves the segment, the other gets the frames",
               lambda: self.sent_to(_MULTIHOMED), [vtep for vtep in _LEAVES if vtep != used])
        expect(report, "GoBGP has the local MAC", self.is_advertised, True)

    def addresses(self) -> None:
        station, addresses = numbered.address(_LOCAL), (socket.inet_aton("10.0.10.5"), socket.inet_aton("10.0.10.1"))
        request = struct.pack("!HHBBH6s4s6x4s", 1, 0x0800, 6, 4, 1, mac_bytes(station), *addresses)

        def has_route() -> bool:
            return any(station in route and "10.0.10.5" in route for route in self.gobgp.routes(self.vtep))

        def speaks_and_has_route() -> bool:
            """The station has no kernel that would answer the gateway, so it has to keep speaking."""
            with contextlib.closing(Port(self.vm, "eth0")) as vm:
                vm.send(ethernet(BROADCAST, station, 0x0806, request))
            return has_route()
        former = f"macadv {numbered.address(_SINGLE)} 10.0.10.5 etag 0 label {VNI}"
        self.route(f"add {former}", _LEAVES[1])
        expect(self.report, "a leaf has the address", lambda: "10.0.10.5" in self.gateway.said("suppression", "show"), True)
        expect(self.report, "the sender of an ARP request takes it, and is advertised with it", speaks_and_has_route, True)
        self.route(f"del {former}", _LEAVES[1])
        for name, key, what in (("accessPorts/vm", "sourceGuard=10.0.10.6", "a source guard refuses it"),
                                ("tunnelZones/dc", "addressRoutes=false", "address routes are off")):
            self.gateway.cli("set", name, key)
            expect(self.report, f"but not while {what}", lambda: (speaks_and_has_route(), self.is_advertised()), (False, True))
            self.gateway.cli("undo")
            expect(self.report, "it returns when that is undone", speaks_and_has_route, True)
        self.gateway.cli("suppression", "flush", "--all")
        expect(self.report, "and without it once the address is forgotten",
               lambda: (has_route(), self.is_advertised()), (False, True))

    def migration(self) -> None:
        mac = numbered.address(_MIGRANT)
        route, rarp = f"macadv {mac} 0.0.0.0 etag 0 label {VNI}", mac_bytes(BROADCAST) + mac_bytes(mac) + b"\x80\x35"
        # The MAC begins at the leaf, because GoBGP outbids only a route that has a sequence number.
        self.route(f"add {route}", _LEAVES[0])
        expect(self.report, "a leaf has another MAC", lambda: mac in remote_macs(self.gateway), True)
        with contextlib.closing(Port(self.vm, "eth0")) as vm:
            vm.send(numbered.frame(_MIGRANT, 0, None, _LOCAL))
            expect(self.report, "it is advertised when it speaks on a local port",
                   lambda: any(mac in one for one in self.gobgp.routes(self.vtep)), True)
            self.route(f"add {route}", _LEAVES[0])
            expect(self.report, "when a route moves it back, its former port is told",
                   lambda: any(one.raw.startswith(rarp) for one in vm.recorder.since()), True)
        self.route(f"del {route}", _LEAVES[0])
        expect(self.report, "it goes with that route", lambda: mac in remote_macs(self.gateway), False)

    def segments(self) -> None:
        """The segments for which FRR gives the kernel no next-hop group. GoBGP's CLI cannot make a single-active one."""
        first, second = _LEAVES
        esi, mac = "esi ARBITRARY 44:44:44:44:44:44:44:44:44", numbered.address(_IRREGULAR)
        station, per_segment = f"macadv {mac} 0.0.0.0 {esi} etag 0 label {VNI}", f"a-d {esi} etag 4294967295 label 0"

        def goes_to(claim: str, vtep: str) -> None:
            expect(self.report, claim, lambda: (remote_macs(self.gateway).get(mac), self.sent_to(_IRREGULAR)), ([vtep], [vtep]))
        self.route(f"add {station}", first)
        expect(self.report, "a segment without A-D routes is named", lambda: "44:44:44" in self.gateway.said("status"), True)
        for vtep in _LEAVES:
            self.route(f"add {per_segment} esi-label 0", vtep)
        goes_to("without routes per EVI, the leaf that advertises the MAC gets its frames", first)
        self.route(f"add {station}", second)
        self.route(f"del {per_segment}", first)
        goes_to("and the other after a mass withdrawal", second)
        for vtep in _LEAVES:
            self.route(f"del {station}", vtep)
        expect(self.report, "the MAC goes with its route", lambda: mac in remote_macs(self.gateway), False)

    def tools(self) -> None:
        report, gateway = self.report, self.gateway
        self.frr.tell("configure", "router bgp 65001", "neighbor 192.0.2.9 peer-group fabric", "neighbor 192.0.2.9 shutdown",
                      "neighbor 192.0.2.9 password PLANTED")
        wanted = {"state dc evpn up": 1, "bgp_sessions established": 1, "bgp_sessions down": 1, "vteps": 2,
                  "remote_macs": 2, "active_macs": 2, "local_macs": 1, "routes": True}
        expect(report, "the metrics count sessions, VTEPs, MACs and routes",
               lambda: (series := fabric_series(gateway)) | {"routes": series.get("routes", 0) > 0}, wanted)
        expect(report, "`fdb show` tells the MACs of BGP from learned ones",
               lambda: {entry["mac"]: entry["controller"] for entry in gateway.macs()},
               {numbered.address(_LOCAL): "", numbered.address(_SINGLE): "evpn", numbered.address(_MULTIHOMED): "evpn"})
        expect(report, "`sluice ping` follows a route of BGP to an address that is no peer",
               lambda: gateway.cli("ping", self.far.v4, "-c", "1", check=False).returncode, 0)
        archive = self.lab.path("bundle.tar.gz")
        gateway.cli("support-bundle", archive, timeout=8 * PATIENCE)
        with tarfile.open(archive) as bundle:
            files = {one.name.partition("/")[2]: data.read().decode() for one in bundle if (data := bundle.extractfile(one))}
        views = [files.get(name, "") for name in ("daemon/fabric-remote-macs.txt", "frr/bgp-evpn.txt")]
        report.check("the support bundle has the fabric and FRR's view of it",
                     all(numbered.address(_SINGLE) in view for view in views), files["contents.txt"])
        configuration = files.get("frr/running-config.txt", "")
        report.check("and FRR's configuration without its password",
                     "password [redacted]" in configuration and "PLANTED" not in "".join(files.values()), configuration)

    def anycast(self) -> None:
        def is_reported() -> list[bool]:
            return [f"FRR does not advertise {_ANYCAST}" in self.gateway.said(command) for command in ("status", "fabric")]
        self.gateway.cli("set", "hosts/gw-a", f"anycastVtep={_ANYCAST}")
        self.vtep = _ANYCAST
        expect(self.report, "an anycast VTEP that FRR's configuration lacks is a condition", is_reported, [True, True])
        self.configure_frr()
        expect(self.report, "which its advice cures", is_reported, [False, False])

    def restarts(self) -> None:
        report, gateway, single = self.report, self.gateway, numbered.address(_SINGLE)
        self.frr.stop()
        expect(report, "FRR stops, which the gateway notices", lambda: is_up(gateway), False)
        sent = self.sent_to(99, 2, PATIENCE), self.sent_to(_SINGLE, 1, PATIENCE)
        report.check("it goes on sending to peers and MACs", sent == (_LEAVES, _LEAVES[1:]), sent)
        self.route(f"del macadv {numbered.address(_MULTIHOMED)} 0.0.0.0 {_ESI} etag 0 label {VNI}", _LEAVES[0])
        self.frr.start()
        wait_up(gateway)
        # After an outage the gateway keeps stale entries for 15 s.
        wait_until(lambda: list(remote_macs(gateway)) == [single], PATIENCE, 0.2)
        expect(report, "FRR is back: what was withdrawn meanwhile goes", lambda: list(remote_macs(gateway)), [single])
        expect(report, "and the local MAC is advertised again", self.is_advertised, True)

        indexes = "cat /sys/class/net/sl*/ifindex"
        link_local = "ip -6 -brief address show dev tap0 scope link"
        before, address = self.shell(indexes), self.shell(link_local)
        gateway.kill()
        gateway.restart()
        wait_up(gateway)
        expect(report, "a new daemon forwards again", lambda: self.sent_to(_SINGLE), _LEAVES[1:])
        report.check("with the mirror of the old one", self.shell(indexes) == before)
        report.check("and the same link-local address", self.shell(link_local) == address, (address, self.shell(link_local)))

    def overrun(self) -> None:
        """More notifications than the socket holds, and behind them the loss of a device."""
        self.gateway.daemon.send_signal(signal.SIGSTOP)
        churn = "".join(f"neighbour replace 192.0.2.1 dev guest lladdr 02:00:00:00:00:0{turn % 2}\n" for turn in range(120_000))
        self.lab.execute(self.space, "ip", "-batch", "-", input=f"{churn}link delete slpt{VNI}\n", timeout=8 * PATIENCE)
        self.gateway.daemon.send_signal(signal.SIGCONT)
        expect(self.report, "a netlink overrun is noticed",
               lambda: "dropped netlink notifications" in self.gateway.log(1000), True)
        expect(self.report, "a device that was deleted unseen is back with its MAC",
               lambda: f"{numbered.address(_LOCAL)} dev slpt{VNI}" in self.shell("bridge fdb"), True)
        # BGP runs through the daemon, so its session may have ended meanwhile.
        wait_up(self.gateway)
        expect(self.report, "and frames go where they did", lambda: self.sent_to(_SINGLE), _LEAVES[1:])

    def ipv6_vtep(self) -> None:
        """Debian 12 and 13 have an FRR that would advertise a wrong next hop for it."""
        def is_refused() -> bool:
            return "needs FRR 10.6" in self.gateway.said("status")
        link = {"interface": "up0", "addresses": [f"{_VTEP}/32", f"{_VTEP_V6}/128"], "kernel": "tap0"}
        host = {"name": "gw-a", "vtep": [_VTEP, _VTEP_V6], "underlay": [link]}
        self.gateway.apply(json.dumps({**_SITE, "hosts": [host], "tunnelZones": [{**_ZONE, "ipVersion": "ipv6"}]}))
        expect(self.report, "an IPv6 VTEP with an FRR that lacks them is a condition", is_refused, True)
        expect(self.report, "and FRR gets no VXLAN device", lambda: self.shell("ip link show type vxlan"), "")
        self.gateway.cli("set", "tunnelZones/dc", "ipVersion=ipv4")
        expect(self.report, "the advice cures it", lambda: (is_refused(), self.is_advertised()), (False, True))

    def turn_off(self) -> None:
        expect(self.report, "GoBGP still has the local MAC", self.is_advertised, True)
        self.gateway.cli("set", "tunnelZones/dc", "controlPlane=none")
        expect(self.report, "without the key, the mirror and its routes go",
               lambda: (self.shell("ip link show group 21324"), self.gobgp.routes(self.vtep)), ("", []))


def run(report: Report) -> None:
    report.title("EVPN on one confined gateway")
    with Lab() as lab:
        scene = Scene(report, lab)
        with mock.patch.dict(os.environ, SLUICED=_confined(lab, scene.frr.folder)):
            scene.start()
            scene.routes()
            scene.addresses()
            scene.migration()
            scene.segments()
            scene.tools()
            scene.restarts()
            scene.overrun()
            scene.ipv6_vtep()
            scene.anycast()
            scene.turn_off()
