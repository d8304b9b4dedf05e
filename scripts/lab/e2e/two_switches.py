"""A `Rack` in mode `stp-transparent`, on two switches that run a spanning tree. Each tenant has a server on either.

    servers -- west (root) ---direct--- east -- east servers
                   |                      |
                 gw-a ..... underlay .... gw-b

That is `SpanRack`. In `RingRack` each gateway has a trunk to both switches. The tree prefers the direct cable, and so
blocks the east switch's ports to the gateways. A switch port has the name of its gateway.
"""

import dataclasses
import functools
import types
from collections.abc import Callable, Collection

from ..deaf import deafen
from ..foreign import OpenVswitch
from ..netns import Lab, run, set_link
from ..numbered import introduce
from ..report import Report
from ..tally import Place, Way
from .pair import GATEWAYS
from .rack import VIDS, Rack
from .redundancy_ring import Classic, Rapid

WEST, EAST = SWITCHES = ("west", "east")
DIRECT = "direct"
STATION = "server"
_PRIORITIES = {WEST: 4096, EAST: 32768}
# Distinct costs make the tree the same in every run.
_COSTS = {DIRECT: 10, GATEWAYS[0]: 20, GATEWAYS[1]: 30}

Repair = Callable[[], object]
End = tuple[str, str]  # namespace and device


class Stp(Classic):
    """A Linux bridge."""

    NAME = "802.1D"
    OPEN_SECONDS = 4  # twice the forward delay
    AGE_SECONDS = 6  # until a port misses its neighbour's BPDUs

    def rank(self, priority: int) -> None:
        run("ip", "-n", self.namespace, "link", "set", "phy", "type", "bridge", "priority", priority)
        for port in self._ports:
            run("bridge", "-n", self.namespace, "link", "set", "dev", port, "cost", _COSTS[port])


class Rstp(Rapid):
    """Open vSwitch."""

    NAME = "RSTP"
    OPEN_SECONDS = 3  # the edge delay, of a port whose proposal nobody answers
    AGE_SECONDS = 6  # three hello times

    def rank(self, priority: int) -> None:
        ports = [word for port in self._ports
                 for word in ("--", "set", "port", port, f"other_config:rstp-path-cost={_COSTS[port]}")]
        self.vsctl("set", "bridge", "phy", f"other_config:rstp-priority={priority}", *ports,
                   "--", "set", "port", STATION, "other_config:rstp-port-admin-edge=true")


class RstpWithoutAutoEdge(Rstp):
    """An alternate port of Open vSwitch sends no agreement, so its neighbour then opens only by its timers."""

    NAME = "RSTP without auto-edge"
    OPEN_SECONDS = 22  # the maximum age and a hello time

    def rank(self, priority: int) -> None:
        super().rank(priority)
        for port in self._ports:
            self.vsctl("set", "port", port, "other_config:rstp-port-auto-edge=false")


def make_switch(lab: Lab, protocol: type[Stp | Rstp], name: str, space: str, ports: tuple[str, ...]) -> Stp | Rstp:
    """The switch `west` or `east`, with these ports beside that of its servers."""
    switch = protocol(lab, name, space, STATION, ports)
    switch.rank(_PRIORITIES[name])
    return switch


class RingRack(Rack):
    """Each gateway is a cable between the switches."""

    NAME = "two trunks on each gateway"
    PER_SECOND = 16

    def __init__(self, report: Report, protocol: type[Stp | Rstp]) -> None:
        self.protocol = protocol
        super().__init__(report)

    @functools.cached_property
    def spaces(self) -> dict[str, str]:
        return {WEST: self.segment, EAST: self.lab.quiet_namespace(EAST)}

    def trunks(self, name: str) -> dict[str, str]:
        """Each interface has the name of its switch."""
        return self.spaces

    def ports(self, switch: str) -> tuple[str, ...]:
        return (DIRECT, *(name for name in GATEWAYS if switch in self.trunks(name)))

    def switch(self) -> None:
        self.lab.veth((self.stations, EAST), (self.spaces[EAST], STATION))
        self.lab.veth(*self.ends(WEST, DIRECT))
        self.switches = {name: make_switch(self.lab, self.protocol, name, space, self.ports(name))
                         for name, space in self.spaces.items()}

    def gateway_bridge(self) -> dict[str, object]:
        return {"name": "gw", "mode": "stp-transparent", "transit": True}

    def physical(self) -> dict[str, object]:
        return {"gatewayBridges": [self.gateway_bridge()],
                "trunks": [{"name": f"{switch}-{name}", "gatewayBridge": "gw", "host": name, "interface": switch}
                           for name in GATEWAYS for switch in self.trunks(name)]}

    def delete_trunk(self, name: str, through: str) -> None:
        self.change(through, "delete", *(f"trunks/{switch}-{name}" for switch in self.trunks(name)))

    # The tree.

    def states(self) -> dict[tuple[str, str], str]:
        """{(switch, port): state}"""
        return {(name, port): state for name, switch in self.switches.items() for port, state in switch.states().items()}

    def obstacle(self) -> str | None:
        for (switch, port), state in self.states().items():
            if state != ("alternate" if switch == EAST and port != DIRECT else "forwarding"):
                return f"port {port} of the {switch} switch is {state}"
        return super().obstacle()

    def describe(self) -> str:
        ports = ", ".join(f"{switch}/{port} {state}" for (switch, port), state in self.states().items())
        return f"switch ports: {ports}\n{super().describe()}"

    # Faults. Each returns its repair.

    def ends(self, switch: str, port: str) -> tuple[End, End]:
        """A switch port, and the far end of its cable."""
        other = self.spaces[EAST if switch == WEST else WEST]
        return (self.spaces[switch], port), (other, port) if port == DIRECT else (self.gateways[port].namespace, switch)

    def pull(self, *ports: tuple[str, str]) -> Repair:
        """The cable of each (switch, port) loses carrier."""
        def carrier(up: bool) -> None:
            for switch, port in ports:
                set_link(self.spaces[switch], port, up=up)
        carrier(False)
        return lambda: carrier(True)

    def lose_inbound(self, switch: str, port: str) -> Repair:
        """A switch port keeps its carrier and receives nothing."""
        return deafen(*self.ends(switch, port)[0])

    def lose_outbound(self, switch: str, port: str) -> Repair:
        return deafen(*self.ends(switch, port)[1])

    def separate(self) -> Repair:
        """The gateways lose each other on the underlay, and still reach the compute host."""
        def isolate(state: str) -> None:
            for name in GATEWAYS:
                run("bridge", "-n", self.fabric.space, "link", "set", "dev", name, "isolated", state)
        isolate("on")
        return lambda: isolate("off")

    def unplug(self, name: str) -> Repair:
        return self.pull(*((switch, name) for switch in self.trunks(name)))

    def switch_off(self, switch: str) -> Repair:
        """Also `west` or `east`. `trunk` stands for both."""
        if switch not in ("trunk", *SWITCHES):
            return super().switch_off(switch)
        return self.pull(*((one, port) for one in SWITCHES if switch in (one, "trunk") for port in self.ports(one)))

    # Traffic.

    def introduce_silent_hosts(self, with_vms_of: Collection[str] = VIDS) -> None:
        super().introduce_silent_hosts(with_vms_of)
        if self.protocol is Rstp:
            # When a port opens, Open vSwitch learns there the source of the frame that created its flow for dropping.
            self.streams.mark()
            for switch in self.switches.values():
                switch.appctl("revalidator/purge")

    def loop_silent_vms(self) -> None:
        """The gateways get a frame of each silent VM from the west switch, as during a loop."""
        for station, way in self._silent_hosts.items():
            if way.vid is None:
                for name in self.ports(WEST)[1:]:
                    introduce(self.spaces[WEST], name, station, way.vlan)

    def traffic(self) -> tuple[dict[str, Way], dict[str, Place]]:
        """Unicast both ways between each two of a tenant's three end hosts, and a broadcast from each."""
        places = {WEST: Place(self.stations, STATION, None), EAST: Place(self.stations, EAST, None)}
        ways = {}
        for tenant, vid in VIDS.items():
            places[f"{tenant} VM"] = Place(self.stations, tenant)
            hosts = {"VM": f"{tenant} VM", EAST: EAST, WEST: WEST}
            for one, other in (("VM", EAST), (EAST, WEST), (WEST, "VM")):
                out, back = (Way((self.stations, places[hosts[source]].device), None if source == "VM" else vid, hosts[sink],
                                 tuple(place for host, place in hosts.items() if host != source),
                                 f"{tenant} {sink} to {source}", vid)
                             for source, sink in ((one, other), (other, one)))
                ways |= {back.to: out, out.to: back, f"{tenant} {one} to all, at {other}": dataclasses.replace(out, to="")}
        return ways, places

    def forwarders(self) -> dict[str, str]:
        """{tenant: its DF}, by the gateways' own word: transit puts a VM's frames on the trunks of both."""
        ranges = {name: [vids for port in self.gateways[name].read("ports", check=False).get("ports", [])
                         for vids in port.get("forwardingVids", [])] for name in GATEWAYS}
        return {tenant: max(GATEWAYS, key=lambda name: any(one["first"] <= vid <= one["last"] for one in ranges[name]))
                for tenant, vid in VIDS.items()}


class SpanRack(RingRack):
    """Both gateways together are one cable between the switches."""

    NAME = "one gateway bridge across hosts"

    def trunks(self, name: str) -> dict[str, str]:
        switch = SWITCHES[GATEWAYS.index(name)]
        return {switch: self.spaces[switch]}

    def gateway_bridge(self) -> dict[str, object]:
        return super().gateway_bridge() | {"pseudowire": True}

    def pseudowire_problem(self) -> str | None:
        return next((f"{name}: {message}" for name in GATEWAYS for message in self.messages(name, "PSEUDOWIRE_DOWN")), None)

    def obstacle(self) -> str | None:
        return super().obstacle() or self.pseudowire_problem()


class LacpSpanRack(SpanRack):
    """Each trunk is a LAG of one link, so LACP checks both directions.

    Neither switch runs LACP and a tree on one port, so an Open vSwitch in front of the port is its LACP partner.
    """

    def switch(self) -> None:
        self._partners = {name: self.lab.quiet_namespace(f"lacp-{name}") for name in GATEWAYS}
        for switch, (name, space) in zip(SWITCHES, self._partners.items(), strict=True):
            run("ip", "-n", self.spaces[switch], "link", "set", name, "netns", space, "up")
            self.lab.veth((space, switch), (self.spaces[switch], name))
            partner = OpenVswitch(self.lab, types.SimpleNamespace(name=f"lacp-{name}", namespace=space, device=switch))
            # It learns no MAC in these VLANs, since it would miss topology changes.
            partner.vsctl("set", "bridge", "phy", "other_config:forward-bpdu=true", f"flood_vlans={list(VIDS.values())}",
                          "--", "add-port", "phy", name, "lacp=active", "other_config:lacp-time=fast")
        super().switch()

    def ends(self, switch: str, port: str) -> tuple[End, End]:
        (space, _), far = super().ends(switch, port)
        return (self._partners.get(port, space), port), far

    def physical(self) -> dict[str, object]:
        ends = list(zip(SWITCHES, GATEWAYS, strict=True))
        return {"gatewayBridges": [self.gateway_bridge()],
                "lags": [{"name": switch, "members": [{"host": name, "interface": switch}]} for switch, name in ends],
                "trunks": [{"name": f"{switch}-{name}", "gatewayBridge": "gw", "lag": switch} for switch, name in ends]}
