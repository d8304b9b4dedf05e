"""The manual's gateway with two NICs: underlay and trunk on one LAG, with Open vSwitch's LACP at the other end."""

import contextlib
import json
import pathlib
import re
import socket

from ..capture import Port
from ..expectations import is_balanced
from ..fabric import Leg, Station, device_mac, join
from ..foreign import KernelBridge, OpenVswitch
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, inside, wait_until
from ..netns import run as execute
from ..report import Report

_MANUAL = pathlib.Path(__file__).parents[3] / "docs" / "setup" / "tunnels.md"
[_EXAMPLE] = [block for block in re.findall(r"^```yaml\n(.*?)^```$", _MANUAL.read_text(), re.DOTALL | re.MULTILINE)
              if "lag: bond0" in block]
_OWN = {4: "192.0.2.1", 6: "2001:db8::1"}
_MEMBERS = {"eth1": "b1", "eth2": "b2"}  # the gateway's interface, and the switch's
_MTU, _FLOWS = 1600, 64
# VLAN 10 + N reaches an external VTEP over IP version N.
_SITE = _EXAMPLE + """\
gatewayBridges: [{name: gw}]
bridges: [{name: v4, vni: 4}, {name: v6, vni: 6}]
vlanLinks: [{gatewayBridge: gw, vid: 14, bridge: v4}, {gatewayBridge: gw, vid: 16, bridge: v6}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a]}]
tunnels:
  - {name: far4, zone: dc, remote: 192.0.2.9, bridges: [v4]}
  - {name: far6, zone: dc, remote: "2001:db8::9", bridges: [v6]}
"""


class Network:
    """The switch joins the gateway's LAG, a Linux VTEP in VLAN 40, and a server for each IP version of the underlay."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.space, self.switch_space = lab, lab.quiet_namespace("gw-a"), lab.quiet_namespace("sw")
        self.far = Leg("far", 9, lab.namespace("far"), "up0", "192.0.2.9", "2001:db8::9", "", "", routed=False)
        lab.veth((self.far.namespace, "up0"), (self.switch_space, "far"), _MTU)
        join(self.far)
        for ours, theirs in _MEMBERS.items():
            lab.veth((self.space, ours), (self.switch_space, theirs), _MTU)
        self.switch = OpenVswitch(lab, Leg("sw", 0, self.switch_space, "far", "", "", "", "", routed=False))
        self.switch.vsctl("set", "port", "far", "tag=40", "--", "add-bond", "phy", "bond0", *_MEMBERS.values(),
                          "bond_mode=balance-tcp", "lacp=active")
        self.pairs = {family: self._pair(family) for family in _OWN}
        interfaces = {name: {"kind": "af_packet", "mtu": _MTU} for name in _MEMBERS}
        self.gateway = Gateway(lab, self.space, interfaces | {"tap0": {"kind": "tap"}})

    def _pair(self, family: int) -> tuple[Station, Station]:
        """A server behind the trunk, and a machine behind the VTEP."""
        server, machine = f"server{family}", f"vm{family}"
        spaces = self.lab.namespace(server), self.lab.namespace(machine)
        self.lab.veth((self.switch_space, server), (spaces[0], "eth0"))
        self.switch.vsctl("add-port", "phy", server, f"tag={10 + family}")
        self.lab.veth((self.far.namespace, machine), (spaces[1], "eth0"))
        bridge = KernelBridge(self.far, family, family=family)
        bridge.add_remote(_OWN[family])
        bridge.add_port(machine)
        return (Station(self.lab, server, 1, spaces[0], network=family, capture=False),
                Station(self.lab, machine, 2, spaces[1], network=family, capture=False))

    def link(self) -> dict[str, object]:
        [link] = self.gateway.read("underlay")["links"]
        return dict(link)

    def wait_members(self, *members: str) -> bool:
        """Waits until both ends use exactly these members."""
        def agree() -> bool:
            ours = {one["interface"] for one in self.gateway.read("lagStatus")["lags"][0]["members"]
                    if one["state"] == "STATE_BUNDLED"}
            theirs = set(re.findall(r"^member (\w+): enabled", self.switch.appctl("bond/show", "bond0"), re.MULTILINE))
            return ours == set(members) and theirs == {_MEMBERS[member] for member in members}
        return bool(wait_until(agree, PATIENCE, 0.1))

    def redistribute(self) -> None:
        """Makes Open vSwitch spread its hash buckets over the members that are enabled now.

        It assigns all buckets at the first frame, which may come before LACP has enabled the second member, and moves
        them only under load. A new hash basis clears the assignment.
        """
        self.switch.vsctl("set", "port", "bond0", "other_config:bond-hash-basis=1")

    def set_cable(self, member: str, state: str) -> None:
        execute("ip", "-n", self.switch_space, "link", "set", _MEMBERS[member], state)

    def forwards(self) -> bool:
        """Whether full-size packets pass through both tunnels."""
        return bool(wait_until(lambda: all(server.reaches(machine, "-M", "do", "-s", 1472, wait=1)
                                           for server, machine in self.pairs.values()), PATIENCE))

    def answers_ping(self) -> bool:
        def ping(address: str) -> bool:
            return bool(self.lab.execute(self.far.namespace, "ping", "-c", 1, "-W", 1, address, check=False).returncode == 0)
        return bool(wait_until(lambda: all(map(ping, _OWN.values())), PATIENCE))

    def status(self) -> str:
        return str(self.gateway.cli("status", check=False).stdout)


def _spread(report: Report, net: Network) -> None:
    """Sends many flows each way, until all have arrived and their tunnel packets have used both cables."""
    for family, (server, machine) in net.pairs.items():
        for source, target, direction in ((server, machine, "in"), (machine, server, "out")):
            with contextlib.ExitStack() as stack:
                cables = [stack.enter_context(contextlib.closing(Port(net.switch_space, name, both_directions=True)))
                          for name in _MEMBERS.values()]
                with inside(source.namespace):
                    senders = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(_FLOWS)]
                with inside(target.namespace):
                    receiver = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
                receiver.bind((target.v4, 0))
                arrived = _exchange(senders, receiver)

                def used(cables: list[Port] = cables, direction: str = direction) -> list[int]:
                    return [sum(bool(frame.envelope()) and frame.raw.rstrip(b"\0").endswith(b"flow")
                                for frame in cable.recorder.since(direction=direction)) for cable in cables]
                is_spread = wait_until(lambda: min(used()) >= _FLOWS // 8, PATIENCE)
                report.check(f"IPv{family}: {_FLOWS} flows from {source.name} arrive, and their tunnel packets use both members",
                             arrived == _FLOWS and is_spread, f"{arrived} arrived; by member: {used()}")


def _exchange(senders: list[socket.socket], receiver: socket.socket) -> int:
    """Repeats a datagram from each sender until one has arrived, and returns the number of such senders."""
    arrived: set[int] = set()
    receiver.settimeout(0.2)

    def is_complete() -> bool:
        for number, sender in enumerate(senders):
            if number not in arrived:
                sender.sendto(bytes([number]) + b"flow", receiver.getsockname())
        with contextlib.suppress(TimeoutError):
            while len(arrived) < len(senders):
                arrived.add(receiver.recv(64)[0])
        return len(arrived) == len(senders)
    wait_until(is_complete, PATIENCE)
    return len(arrived)


def _faults(report: Report, net: Network) -> None:
    gateway = net.gateway

    def blames_member() -> bool:
        reasons = {reason for reason, _ in gateway.reasons()}
        return reasons & {"LAG_MEMBER_OUT", "LINK_DOWN", "TUNNEL_NO_ROUTE"} == {"LAG_MEMBER_OUT"}
    net.set_cable("eth1", "down")
    report.check("without its first member the link forwards and answers, and only that member is reported",
                 net.wait_members("eth2") and net.forwards() and net.answers_ping() and wait_until(blames_member, PATIENCE, 0.1),
                 net.status())
    net.set_cable("eth2", "down")
    report.eventually("without both, the link is down",
                      lambda: ("LINK_DOWN", "%bond0:40") in gateway.reasons() and not net.link().get("linkUp"),
                      explain=net.status)
    net.set_cable("eth1", "up")
    report.check("it returns on the first member alone", net.wait_members("eth1") and net.forwards(), net.status())
    net.set_cable("eth2", "up")


def _restart(report: Report, net: Network) -> None:
    """The daemon returns without the trunk, with a tap, and with one NIC gone."""
    gateway, mac = net.gateway, net.link()["mac"]
    gateway.cli("delete", "trunks/trunk0")
    refused = gateway.cli("delete", "lags/bond0", check=False)
    report.check("the underlay keeps the LAG from being deleted", "in use by hosts/gw-a" in refused.stderr, refused.stderr)
    link = {"lag": "bond0", "vlan": 40, "addresses": [f"{_OWN[4]}/24", f"{_OWN[6]}/64"], "kernel": "tap0"}
    gateway.apply(json.dumps({"hosts": [{"name": "gw-a", "vtep": list(_OWN.values()), "underlay": [link]}]}))
    report.eventually("every frame is accounted for", gateway.accounting, is_balanced)
    gateway.stop()
    execute("ip", "-n", net.space, "link", "delete", "eth1")
    gateway.restart()
    report.check("after a restart without the first NIC, the link and its tap have the same MAC",
                 net.wait_members("eth2")
                 and wait_until(lambda: net.link()["mac"] == mac == device_mac(net.space, "tap0"), PATIENCE, 0.1), net.link())
    join(Leg("gw-a", 1, net.space, "tap0", _OWN[4], _OWN[6], "", "", routed=False))
    report.check("and the kernel answers ping through the LAG", net.answers_ping(), net.status())


def run(report: Report) -> None:
    report.title("Underlay and trunk on one LAG, with Open vSwitch as partner")
    with Lab() as lab:
        net = Network(lab)
        net.gateway.start(_SITE)
        report.check("LACP bundles both members", net.wait_members(*_MEMBERS), net.switch.appctl("lacp/show", "bond0"))
        report.eventually("`sluice lags` lists them", lambda: net.gateway.said("lags"),
                          lambda seen: all(member in seen for member in _MEMBERS))
        net.redistribute()
        report.check("servers reach machines through tunnels over IPv4 and IPv6", net.forwards(), net.status())
        report.check("the VTEP answers ping", net.answers_ping(), net.status())
        _spread(report, net)
        is_ok = wait_until(lambda: net.gateway.cli("status", check=False).returncode == 0, PATIENCE, 0.2)
        report.check("the status is OK", is_ok, net.status())
        _faults(report, net)
        _restart(report, net)
