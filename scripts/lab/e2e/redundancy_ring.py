"""Mode `stp-transparent`: two switches that run a spanning tree, joined by a cable and by two gateways, which have no
part in the tree. It finds every loop through them, and uses them when the cable is cut. The switches are of Open
vSwitch with RSTP, and then the kernel's with the protocol from before it.
"""

import json
import types

from ..expectations import equals
from ..foreign import OpenVswitch
from ..gateway import Gateway
from ..netns import Lab, run as execute, wait_until
from ..parts import IS_THOROUGH, Part, Tier
from ..tally import Place, Tally, Way

PART = Part(tier=Tier.CI, thorough_in_ci=True)
VID = 10
SWITCHES = ("sw1", "sw2")
GATEWAYS = ("gw-a", "gw-b")
PORTS = ("direct", *GATEWAYS)
ACROSS, BACK = "sw1 to sw2", "sw2 to sw1"


def site(name):
    return f"""\
hosts: [{{name: {name}}}]
bridges: [{{name: web}}]
gatewayBridges: [{{name: gw, mode: stp-transparent, transit: true}}]
trunks:
- {{name: t1, gatewayBridge: gw, host: {name}, interface: sw1, allowed: [{VID}]}}
- {{name: t2, gatewayBridge: gw, host: {name}, interface: sw2, allowed: [{VID}]}}
"""


class Rapid(OpenVswitch):
    """A switch of Open vSwitch that runs RSTP (802.1D-2004)."""

    def __init__(self, lab, name, namespace, station, ports=PORTS):
        super().__init__(lab, types.SimpleNamespace(name=name, namespace=namespace, device=station))
        self._ports = ports
        # The tree first, then the cables: a loop that is there before it is a storm.
        self.vsctl("set", "bridge", "phy", "rstp_enable=true")
        for port in ports:
            self.vsctl("add-port", "phy", port)
        self.decide_anew(lab)

    def states(self):
        """{port: state}; one that the tree keeps in reserve is `alternate`."""
        found = {}
        for port in self._ports:
            shown = self.vsctl("get", "port", port, "rstp_status").strip("{}\n ")
            status = dict(word.split("=") for word in shown.replace('"', "").split(", ") if "=" in word)
            role, state = (status.get(f"rstp_port_{what}", "?").lower() for what in ("role", "state"))
            found[port] = "alternate" if role == "alternate" else state
        return found


class Classic:
    """A bridge of the kernel that runs STP (802.1D-1998), as fast as that allows: four seconds until a port forwards."""

    def __init__(self, lab, _name, namespace, station, ports=PORTS):
        self.namespace, self._ports = namespace, ports
        ip = ("ip", "-n", namespace, "link")
        execute(*ip, "add", "name", "phy", "type", "bridge", "mcast_snooping", 0, "stp_state", 1,
                "forward_delay", 200, "hello_time", 100, "max_age", 600)
        execute(*ip, "set", "phy", "up")
        for port in (station, *ports):
            execute(*ip, "set", port, "master", "phy")
        # Linux shortens the ageing time in a topology change, but may not look for aged MACs for minutes. Setting the
        # ageing time makes it look.
        lab.spawn(namespace, "sh", "-c", "while ip link set phy type bridge ageing_time 30000; do sleep 1; done")

    def states(self):
        """{port: state}; one that the tree keeps in reserve is `alternate`."""
        shown = json.loads(execute("bridge", "-n", self.namespace, "-j", "link").stdout)
        states = {port["ifname"]: port["state"] for port in shown}
        return {port: "alternate" if states.get(port) == "blocking" else states.get(port)
                for port in self._ports}


class Tree:
    """Two switches with a spanning tree, a cable between them and one from each to either gateway."""

    def __init__(self, lab, places, kind=Rapid):
        """`places`: {switch: (namespace, device of its station)}."""
        self._spaces = {switch: namespace for switch, (namespace, _) in places.items()}
        lab.veth(*[(namespace, "direct") for namespace in self._spaces.values()])
        self.switches = {switch: kind(lab, switch, *place) for switch, place in places.items()}

    def cut(self):
        """The cable between the switches."""
        execute("ip", "-n", next(iter(self._spaces.values())), "link", "set", "direct", "down")

    def avoid(self, port):
        """Makes a way through Open vSwitch the worst one."""
        for switch in self.switches.values():
            switch.vsctl("set", "port", port, "other_config:rstp-path-cost=200000000")

    def states(self):
        """{(switch, port): state} of the ports between switches."""
        return {(name, port): state for name, switch in self.switches.items()
                for port, state in switch.states().items()}

    def ways(self):
        """The ports that forward at both ends."""
        states = self.states()
        return [port for port in PORTS if all(states[switch, port] == "forwarding" for switch in self.switches)]

    def wait_alternates(self, count):
        """Waits until the tree has found so many loops, and left one way."""
        return wait_until(lambda: list(self.states().values()).count("alternate") == count and len(self.ways()) == 1,
                          60, 0.1)


class Ring(Tree):
    """Each gateway is alone and has a trunk to either switch, and each switch a station. At first the gateways pass
    nothing, so that the switches forward to them."""

    def __init__(self, lab, kind):
        spaces = {name: lab.quiet_namespace(name) for name in (*SWITCHES, *GATEWAYS)}
        self.stations = lab.quiet_namespace("stations")
        self.gateways = {}
        for switch in SWITCHES:
            lab.veth((self.stations, switch), (spaces[switch], "station"))
            for name in GATEWAYS:
                lab.veth((spaces[name], switch), (spaces[switch], name))
        for name in GATEWAYS:
            interfaces = {switch: {"kind": "af_packet"} for switch in SWITCHES}
            self.gateways[name] = Gateway(lab, spaces[name], interfaces, name)
            self.gateways[name].start(f"hosts: [{{name: {name}}}]")
        super().__init__(lab, {switch: (spaces[switch], "station") for switch in SWITCHES}, kind)

    def begin(self):
        """The gateways pass frames from now on."""
        for name, gateway in self.gateways.items():
            gateway.apply(site(name))


def run(report):
    report.title("A ring of two RSTP switches through two gateways")
    _ring(report, Rapid)
    if IS_THOROUGH:
        report.title("A ring of two kernel bridges with the older STP through two gateways")
        _ring(report, Classic)


def _ring(report, kind):
    with Lab() as lab:
        ring = Ring(lab, kind)
        report.eventually("the switches forward by all ports",
                          lambda: len(ring.ways()), equals(3), explain=ring.states, seconds=60)
        places = {name: Place(ring.stations, name, VID) for name in SWITCHES}
        streams = Tally(lab, "ring", {
            ACROSS: Way((ring.stations, "sw1"), VID, "sw2"),
            BACK: Way((ring.stations, "sw2"), VID, "sw1")}, places)
        report.check("frames pass", streams.wait_flow(1, 30))
        fails(report, streams, "two gateways join switches that forward to them", ring.begin)
        report.check("of three ways the tree leaves one: two ports are alternates", ring.wait_alternates(2),
                     ring.states())
        fails(report, streams, "the direct cable is cut", ring.cut)
        report.check("one gateway carries all now, and one port is an alternate", ring.wait_alternates(1), ring.states())
        way = ring.ways()[0]
        fails(report, streams, f"{way}, which carries all, is killed", ring.gateways[way].kill)
        streams.stop()


def fails(report, streams, what, cause):
    first = streams.mark()
    cause()
    passes = streams.wait_flow(1, 60, first)
    last = streams.settled()
    for way in streams.ways:
        outcome = streams.outcome(way, first, last)
        report.check(f"{what}, {way}: traffic returns, and no frame twice: {outcome}", passes and outcome.once)
