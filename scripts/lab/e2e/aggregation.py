"""A trunk on an aggregation of two links, with Open vSwitch's LACP and its balance-tcp at the other end."""

import json
import socket
import types

from ..expectations import has, is_balanced
from ..fabric import Station
from ..foreign import OpenVswitch
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, inside, wait_until
from ..netns import run as execute
from ..stream import Stream

VID = 10
MEMBERS = {"eth1": "b1", "eth2": "b2"}  # ours: theirs
FLOWS = 64
SITE = f"""\
hosts: [{{name: gw-a}}]
bridges: [{{name: web}}]
gatewayBridges: [{{name: gw}}]
lags:
  - name: bond0
    members: [{{host: gw-a, interface: eth1}}, {{host: gw-a, interface: eth2}}]
trunks: [{{name: trunk0, gatewayBridge: gw, lag: bond0}}]
vlanLinks: [{{gatewayBridge: gw, vid: {VID}, bridge: web}}]
accessPorts: [{{name: p1, bridge: web, host: gw-a, interface: vm1}}]
"""


class Network:
    """A machine, the gateway, two links, the switch, a server in a VLAN."""

    def __init__(self, lab, quiet=False):
        self.space = lab.quiet_namespace("gw")
        self.switch_space = lab.quiet_namespace("sw")
        for ours, theirs in MEMBERS.items():
            lab.veth((self.space, ours), (self.switch_space, theirs))
        machine, server = lab.namespace("vm1", quiet=quiet), lab.namespace("server", quiet=quiet)
        lab.veth((self.space, "vm1"), (machine, "eth0"))
        lab.veth((self.switch_space, "srv"), (server, "eth0"))
        self.machine = Station(lab, "vm1", 101, machine)
        self.server = Station(lab, "server", 1, server)
        leg = types.SimpleNamespace(name="sw", namespace=self.switch_space, device="srv")
        self.switch = OpenVswitch(lab, leg)
        self.switch.vsctl(
            "set", "port", "srv", f"tag={VID}", "--", "add-bond", "phy", "bond0", *MEMBERS.values(),
            "bond_mode=balance-tcp", "lacp=active", "other_config:lacp-time=fast")
        interfaces = {name: {"kind": "af_packet"} for name in (*MEMBERS, "vm1")}
        self.gateway = Gateway(lab, self.space, interfaces)

    def enabled(self):
        """The members by which the switch sends."""
        lines = self.switch.appctl("bond/show", "bond0").splitlines()
        return {line.split()[1].rstrip(":") for line in lines
                if line.startswith("member ") and line.endswith(": enabled")}

    def wait_enabled(self, *members, seconds=PATIENCE):
        return wait_until(lambda: self.enabled() == set(members), seconds, 0.05)

    def packets(self):
        """What the switch counts from us on each member."""
        shown = json.loads(execute("ip", "-n", self.switch_space, "-j", "-s", "link", "show").stdout)
        return {link["ifname"]: link["stats64"]["rx"]["packets"] for link in shown
                if link["ifname"] in MEMBERS.values()}

    def link(self, member, state):
        execute("ip", "-n", self.switch_space, "link", "set", member, state)


def _send_flows(source, target):
    """A few datagrams of many flows."""
    with inside(source.namespace), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for port in range(20000, 20000 + FLOWS):
            for _ in range(3):
                try:
                    sender.sendto(b"flow", (target.v4, port))
                except OSError:
                    pass  # an answer that nobody listens there


def run(report):
    report.title("A trunk on an aggregation, with Open vSwitch as partner")
    with Lab() as lab:
        _check(report, lab)


def _check(report, lab):
    net = Network(lab)
    gateway, machine, server = net.gateway, net.machine, net.server
    gateway.start(SITE)
    both = tuple(MEMBERS.values())
    report.check("Open vSwitch negotiates LACP and enables both members", net.wait_enabled(*both),
                 net.switch.appctl("lacp/show", "bond0") + gateway.cli("status", check=False).stdout)
    report.check("the trunk forwards", gateway.wait_link_up(2), gateway.cli("ports").stdout)
    report.eventually("and the status names the partner", gateway.conditions, has("LAG_PARTNER"))
    done = machine.ping_all(server, count=5)
    report.check("a machine pings a server in the VLAN, and no answer comes twice",
                 " 0% packet loss" in done.stdout and "DUP" not in done.stdout, done.stdout)
    _spread(report, net)
    entry = gateway.wait_mac(server.mac, "trunk0", VID)
    report.check("the server is behind the trunk, whatever member it is heard by", entry is not None,
                 gateway.macs())
    for member in both:
        _lost(report, net, member)
    report.eventually("every frame is accounted for", gateway.accounting, is_balanced)
    # From now on silence alone takes the switch 90 s to notice.
    net.switch.vsctl("set", "port", "bond0", "other_config:lacp-time=slow")
    is_whole = net.wait_enabled(*both)
    code = gateway.stop()
    report.check("a gateway that stops takes leave: the switch disables both members before it could "
                 "miss anything", is_whole and code == 0 and net.wait_enabled(),
                 f"exit code {code}\n" + net.switch.appctl("lacp/show", "bond0"))


def _spread(report, net):
    """Which link the switch takes for a flow is its own choice; ours is to use both."""
    source, target = net.machine, net.server
    net.gateway.wait_reason("LAG_MEMBER_OUT", False)
    before = net.packets()
    _send_flows(source, target)

    def grown():
        return {name: count - before[name] for name, count in net.packets().items()}
    report.eventually(f"{FLOWS} flows from {source.name} to {target.name} use both links",
                      grown, lambda seen: min(seen.values()) > FLOWS // 2)


def _lost(report, net, member):
    """A link goes down under traffic in both directions, and comes back."""
    others = [name for name in MEMBERS.values() if name != member]
    streams = {
        "to the server": Stream(net.machine.namespace, net.server.namespace, net.server.v4),
        "to the machine": Stream(net.server.namespace, net.machine.namespace, net.machine.v4)}
    for stream in streams.values():
        stream.wait_for(50)
    net.link(member, "down")
    gone = net.wait_enabled(*others)
    shown = net.gateway.wait_reason("LAG_MEMBER_OUT")
    for stream in streams.values():
        stream.wait_for(250)
    report.check(f"{member} goes down: the other link carries on, and the status says why",
                 gone and shown and net.machine.reaches(net.server, wait=PATIENCE),
                 net.gateway.cli("status", check=False).stdout)
    net.link(member, "up")
    back = net.wait_enabled(*MEMBERS.values()) and net.gateway.wait_reason("LAG_MEMBER_OUT", False)
    report.check(f"{member} comes up: both links are in use again", back,
                 net.switch.appctl("lacp/show", "bond0"))
    for way, stream in streams.items():
        returned = stream.wait_delivery()
        _, figures = stream.stop(lossy=True).verdict()
        report.check(f"a stream {way} passes, and nothing came twice: {figures}", returned and stream.doubled == 0)
