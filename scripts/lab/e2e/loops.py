"""A cable too many: loops through the gateway, closed by a kernel bridge and by Open vSwitch, and what the fuse and
the guards do about them."""

import time
import types

from ..capture import Port
from ..expectations import is_balanced, is_empty
from ..foreign import OpenVswitch
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, run as execute, wait_until
from ..wire import BROADCAST, Tag, ethernet

WIRES = ("t1", "u1", "a1", "a2")
STATION = "52:54:00:00:55:01"
_CLEARED_SECONDS = 20  # less than the 30 s after which a blocked port opens by itself
SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}, {name: other}]
trunks:
- {name: t1, gatewayBridge: gw, host: gw-a, interface: t1}
- {name: u1, gatewayBridge: other, host: gw-a, interface: u1}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: web}
- {gatewayBridge: gw, vid: 20, bridge: db}
- {gatewayBridge: other, vid: 10, bridge: web}
accessPorts:
- {name: a1, bridge: web, host: gw-a, interface: a1}
- {name: a2, bridge: db, host: gw-a, interface: a2}
"""


class Site:
    """The gateway, and the other end of each of its wires in one namespace."""

    def __init__(self, lab):
        space, self.fabric = lab.quiet_namespace("gw"), lab.quiet_namespace("fabric")
        for wire in WIRES:
            lab.veth((space, wire), (self.fabric, wire))
        self.gateway = Gateway(lab, space, {wire: {"kind": "af_packet"} for wire in WIRES})
        self.gateway.start(SITE)
        self.ports = {wire: Port(self.fabric, wire) for wire in WIRES}
        for port in self.ports.values():
            lab.on_close(port.close)

    def conditions(self, reason):
        """{object: message} of the conditions with this reason."""
        found = self.gateway.read("status", check=False).get("conditions", [])
        return {each["object"]: each["message"] for each in found if each["reason"] == reason}

    def wait(self, reason, seconds=20.0):
        """What `conditions` says as soon as there is one, and after how long."""
        begin = time.monotonic()
        wait_until(lambda: self.conditions(reason), seconds, 0.05)
        return self.conditions(reason), time.monotonic() - begin

    def passes(self, source, sink, tags=(), out=()):
        """Whether a broadcast that comes in by one wire leaves by another exactly once, and comes back nowhere."""
        marks = {wire: port.recorder.mark() for wire, port in self.ports.items()}
        payload = time.monotonic_ns().to_bytes(8, "big")
        self.ports[source].send(ethernet(BROADCAST, STATION, 0x88B6, payload, tags=tags))

        def copies(wire):
            return [frame for frame in self.ports[wire].recorder.since(marks[wire], "in")
                    if payload in frame.payload]
        there = wait_until(lambda: copies(sink), PATIENCE)
        return there and [frame.tags for frame in copies(sink)] == [tuple(out)] and not copies(source)


def run(report):
    report.title("Loops")
    with Lab() as lab:
        site = Site(lab)
        report.check("all ports forward", site.gateway.wait_link_up(len(WIRES)), site.gateway.log())
        _two_trunks(report, site)
        switch = OpenVswitch(lab, types.SimpleNamespace(name="switch", namespace=site.fabric, device="a1"))
        _new_link(report, site, switch)
        _trunk_and_access(report, site, switch)
        _guard(report, site, switch)
        report.eventually("every frame is accounted for", site.gateway.accounting, is_balanced)


def _two_trunks(report, site):
    """A kernel bridge joins the fabrics of two gateway bridges that lead into one bridge."""
    ip = ("ip", "-n", site.fabric, "link")
    execute(*ip, "add", "name", "joined", "type", "bridge", "mcast_snooping", 0)
    execute(*ip, "set", "joined", "up")
    for wire in ("t1", "u1"):
        execute(*ip, "set", wire, "master", "joined")
    # The storm begins with one frame.
    site.ports["a1"].send(ethernet(BROADCAST, STATION, 0x88B6, b"round and round"))
    cuts, took = site.wait("LOOP_CUT")
    places = {f"trunks/{name}": f"trunks/{other} VLAN 10" for name, other in (("t1", "u1"), ("u1", "t1"))}
    named = [(place, places.get(place, "?") in message and "VLAN 10 is blocked" in message)
             for place, message in cuts.items()]
    report.check(f"a loop between two trunks: one VLAN of one of them is cut after {took:.1f} s, and the message "
                 "names the other", len(named) == 1 and named[0][1], cuts)
    report.check("another VLAN of the trunks goes on", site.passes("a2", "t1", out=[Tag(20)]))
    cut = next(iter(cuts), "").rpartition("/")[2]
    whole = "u1" if cut == "t1" else "t1"
    report.check("and so does this one on the other trunk: a broadcast leaves once and does not come back",
                 site.passes("a1", whole, out=[Tag(10)]))
    wait_until(lambda: ("loop_cut", cut) in site.gateway.drops(), PATIENCE)
    dropped = {reason for reason, port in site.gateway.drops() if port == cut}
    report.check("what the bridge returns is dropped as loop_cut", "loop_cut" in dropped, dropped)
    execute(*ip, "del", "joined")
    # An operator who has mended it need not wait.
    down = SITE.replace(f"interface: {cut}}}", f"interface: {cut}, admin: down}}")
    site.gateway.apply(down)
    site.gateway.apply(SITE)
    report.check("`admin: down` and `up` ends the cut",
                 wait_until(lambda: not site.conditions("LOOP_CUT"), _CLEARED_SECONDS, 0.05)
                 and site.gateway.wait_link_up(len(WIRES))
                 and site.passes("a1", cut, out=[Tag(10)]), site.conditions("LOOP_CUT"))


def _trunk_and_access(report, site, switch):
    """A switch with a VLAN on a trunk and on a port of its own, both of which lead to the gateway."""
    switch.vsctl("set", "port", "a1", "tag=10", "--", "add-port", "phy", "t1", "trunks=[10,20]")
    cuts, took = site.wait("LOOP_CUT")
    report.check(f"a loop between a trunk and an access port: the access port is cut after {took:.1f} s",
                 list(cuts) == ["accessPorts/a1"] and "trunks/t1 VLAN 10" in cuts["accessPorts/a1"], cuts)

    def states():
        return {port["name"]: port["state"] for port in site.gateway.read("ports")["ports"]}
    report.eventually("`sluice ports` shows it", states, lambda seen: seen.get("accessPorts/a1") == "STATE_SHUT")
    report.check("the trunk goes on", site.passes("u1", "t1", [Tag(10)], [Tag(10)]), cuts)


def _guard(report, site, switch):
    """The switch begins to speak spanning tree on a port with a guard."""
    switch.vsctl("del-port", "phy", "t1")
    site.gateway.apply(SITE.replace("interface: a1}", "interface: a1, bpduGuard: true}"))
    switch.vsctl("set", "bridge", "phy", "rstp_enable=true")
    shut, _ = site.wait("GUARD_SHUT")
    bridge = switch.vsctl("get", "bridge", "phy", "rstp_status").replace('"', "")
    sender = next((word.partition("=")[2] for word in bridge.strip("{}\n").split(", ")
                   if word.startswith("rstp_bridge_id")), "?")
    address = ":".join(f"{octet:02x}" for octet in bytes.fromhex(sender.rpartition(".")[2].zfill(12)))
    report.check("a BPDU shuts a port with `bpduGuard`, and the message names the bridge that sent it",
                 address in shut.get("accessPorts/a1", ""), (shut, sender))
    site.gateway.apply(SITE)
    report.eventually("without the guard the port opens",
                      lambda: site.conditions("GUARD_SHUT"), is_empty, seconds=_CLEARED_SECONDS)


def _new_link(report, site, switch):
    """The cable is there before the VLAN link that makes a loop of it."""
    switch.vsctl("set", "port", "a1", "tag=30", "--", "add-port", "phy", "t1", "trunks=[30]")
    site.gateway.apply(SITE.replace("vlanLinks:", "vlanLinks:\n- {gatewayBridge: gw, vid: 30, bridge: web, join: true}"))
    cuts, _ = site.wait("LOOP_CUT")
    message = cuts.get("trunks/t1", "")
    report.check("a new VLAN link that would close a loop is cut, and not the port that was there before",
                 len(cuts) == 1 and "VLAN 30 is blocked" in message and "accessPorts/a1" in message, cuts)
    vlans = site.gateway.json("ports", "t1", "--vlans")["ports"][0]["vlans"]
    sent = [vlan["counters"].get("txPackets", 0) for vlan in vlans if vlan["vid"] == 30]
    report.check("and no data ever left by it", not any(int(packets) for packets in sent), vlans)
    switch.vsctl("del-port", "phy", "t1")
    site.gateway.apply(SITE, "--prune")
    report.eventually("without the link there is no cut",
                      lambda: site.conditions("LOOP_CUT"), is_empty, seconds=_CLEARED_SECONDS)
