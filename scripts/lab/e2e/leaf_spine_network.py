"""A pair of gateways on two leaves and two spines, and the means to fail each cable and switch.

              cn-1 -- vm              Every line above the gateways is a routed /31 with eBGP and BFD (RFC 7938), and
             /    \\                   every router spreads flows over its equal paths. A host announces its VTEP through
       spine-1    spine-2             FRR on the taps, so the routers find the way to it. The way out is Sluice's job:
          |    \\/    |                it has static routes to both routers, and ignores those of its kernel.
          |    /\\    |
        leaf-1    leaf-2              Each gateway also has a trunk to its own leaf. The leaves bridge the VLAN to the
        | |    \\/    | |              server's switch, which snoops IGMP and is the querier. That switch and the
        | |    /\\    | |              server's cable have no redundancy, and do not fail.
        | gw-a    gw-b |
        `--- segment --'-- server     The witness is on the management network.
"""

import dataclasses
import json

from ..bgp import Router
from ..gateway import Gateway
from ..netns import inside, run, write_sysctl
from .pair import COMPUTE, FABRIC_MTU, GATEWAYS, VID, VNI, Pair

LEAVES, SPINES = ("leaf-1", "leaf-2"), ("spine-1", "spine-2")
SERVER_SWITCH = "segment"
LEAF_OF = dict(zip(GATEWAYS, LEAVES, strict=True))
# The routers behind the uplinks `up0` and `up1` of each host.
ROUTERS_OF = {**dict.fromkeys(GATEWAYS, LEAVES), COMPUTE: SPINES}

# The spines share a number, so no route leads through both.
_ASN = {name: 65001 + index for index, name in enumerate((*ROUTERS_OF, *LEAVES))} | dict.fromkeys(SPINES, 65100)
_LOOPBACK = {name: f"203.0.113.{number}" for number, name in enumerate(_ASN, start=1)}
# Classic BPF for tc: drop every frame.
_DROP_ALL = "1,6 0 0 2"
_DAY_IN_CENTISECONDS = 24 * 3600 * 100


@dataclasses.dataclass(frozen=True)
class Port:
    """One end of a cable."""

    node: str
    device: str


@dataclasses.dataclass(frozen=True)
class Cable:
    """A cable from a switch to a host or another switch. `subnet` numbers the /31 of a routed one."""

    upper: Port
    lower: Port
    subnet: int | None = None

    def address(self, port: Port) -> str:
        return f"10.255.{self.subnet}.{int(port == self.lower)}"


_ROUTED_ENDS = [
    *((Port(router, host), Port(host, f"up{index}"))
      for host, routers in ROUTERS_OF.items() for index, router in enumerate(routers)),
    *((Port(spine, leaf), Port(leaf, spine)) for spine in SPINES for leaf in LEAVES)]
ROUTED = [Cable(upper, lower, subnet) for subnet, (upper, lower) in enumerate(_ROUTED_ENDS)]
TRUNKS = {name: Cable(Port(leaf, "trunk"), Port(name, "trunk")) for name, leaf in LEAF_OF.items()}
DOWNLINKS = {name: Cable(Port(leaf, SERVER_SWITCH), Port(SERVER_SWITCH, leaf)) for name, leaf in LEAF_OF.items()}
CABLES = [*ROUTED, *TRUNKS.values(), *DOWNLINKS.values()]


def ports_of(switch: str) -> list[Port]:
    return [port for cable in CABLES for port in (cable.upper, cable.lower) if port.node == switch]


def _routed_ports(node: str) -> list[tuple[Cable, Port, Port]]:
    """Each routed cable of a node, with the node's end and the far end."""
    return [(cable, near, far) for cable in ROUTED
            for near, far in ((cable.upper, cable.lower), (cable.lower, cable.upper)) if near.node == node]


def _tap(uplink: str) -> str:
    return uplink.replace("up", "tap")


def _frr_configuration(node: str) -> str:
    """A host announces only its own VTEP, so it carries no transit traffic."""
    is_host, links, loopback = node in ROUTERS_OF, _routed_ports(node), _LOOPBACK[node]
    # The kernel prunes its next-hop groups when a link goes down, and FRR 8.4 does not restore them.
    lines = ["frr defaults datacenter", "no zebra nexthop kernel enable",
             "interface lo", f"ip address {loopback}/32", "exit"]
    for cable, near, _ in links:
        lines += [f"interface {_tap(near.device) if is_host else near.device}", f"ip address {cable.address(near)}/31", "exit"]
    lines += ["bfd", "profile fabric", "transmit-interval 200", "receive-interval 200", "detect-multiplier 5", "exit", "exit",
              "bgp as-path access-list own permit ^$",
              f"router bgp {_ASN[node]}", f"bgp router-id {loopback}", "bgp bestpath as-path multipath-relax"]
    neighbors = {cable.address(far): _ASN[far.node] for cable, _, far in links}
    for address, asn in neighbors.items():
        lines += [f"neighbor {address} {line}" for line in (f"remote-as {asn}", "timers connect 1", "bfd", "bfd profile fabric")]
    if is_host:
        lines += ["address-family ipv4 unicast", f"network {loopback}/32",
                  *(f"neighbor {address} filter-list own out" for address in neighbors)]
    return "\n".join(lines) + "\n"


def _host_object(name: str) -> dict[str, object]:
    links = _routed_ports(name)
    return {"name": name, "vtep": _LOOPBACK[name],
            "underlay": [{"interface": near.device, "addresses": [f"{cable.address(near)}/31"], "kernel": _tap(near.device)}
                         for cable, near, _ in links],
            "routes": [{"to": "0.0.0.0/0", "via": [cable.address(far) for cable, _, far in links]}]}


class LeafSpine(Pair):
    """The network, with the hosts of a `Pair`."""

    def _host(self, name: str, number: int) -> Gateway:
        space = self.lab.quiet_namespace(name)
        interfaces: dict[str, dict[str, object]] = {"guest": {"kind": "af_packet"}}
        for uplink in ("up0", "up1"):
            interfaces |= {uplink: {"kind": "af_packet", "mtu": FABRIC_MTU}, _tap(uplink): {"kind": "tap"}}
        if name in GATEWAYS:
            interfaces["trunk"] = {"kind": "af_packet"}
            self.lab.veth((space, "guest"), (self.stations, name))
        else:
            self.vm = self.lab.quiet_namespace("vm")
            self.lab.veth((space, "guest"), (self.vm, "eth0"))
        gateway = Gateway(self.lab, space, interfaces, name, number - 1, self.management.attach(name, number, space))
        gateway.serves_api = False
        gateway.rewrite_node_file()
        return gateway

    def switch(self) -> None:
        """Lays the cables, and starts the bridges and the routing daemons."""
        self.spaces = {name: self.lab.quiet_namespace(name) for name in (*LEAVES, *SPINES)} | {SERVER_SWITCH: self.segment}
        self.spaces |= {name: gateway.namespace for name, gateway in self.gateways.items()}
        for cable in CABLES:
            ends = ((self.spaces[port.node], port.device) for port in (cable.upper, cable.lower))
            self.lab.veth(*ends, 1500 if cable.subnet is None else FABRIC_MTU)
        for leaf in LEAVES:
            self._bridge(leaf, ("trunk", SERVER_SWITCH), "mcast_snooping 0")
        # The querier is silent after its first query, and MACs and groups do not age. So only the new forwarder's
        # announcements and queries can move them.
        timers = (f"mcast_{timer}_interval {_DAY_IN_CENTISECONDS}" for timer in ("query", "startup_query", "membership"))
        snooping = "mcast_snooping 1 mcast_querier 1 mcast_igmp_version 3 mcast_query_response_interval 100"
        self._bridge(SERVER_SWITCH, ("server", *LEAVES), " ".join((snooping, *timers)))
        self.routers: dict[str, Router] = {}
        for node in _ASN:
            with inside(self.spaces[node]):
                write_sysctl("net/ipv4/ip_forward", int(node not in ROUTERS_OF))
                write_sysctl("net/ipv4/fib_multipath_hash_policy", 1)
                write_sysctl("net/ipv4/conf/all/rp_filter", 0)
                for uplink in ("up0", "up1") if node in ROUTERS_OF else ():
                    # The kernel also sees the frames of an af_packet link, and must answer only on the tap.
                    write_sysctl(f"net/ipv4/conf/{uplink}/rp_filter", 1)
                    write_sysctl(f"net/ipv4/conf/{uplink}/arp_ignore", 8)
            self.routers[node] = Router(self.lab, self.spaces[node], node)
            self.routers[node].configure(_frr_configuration(node))

    def _bridge(self, node: str, ports: tuple[str, ...], options: str) -> None:
        commands = [f"link add name lan type bridge ageing_time {_DAY_IN_CENTISECONDS} {options}",
                    *(f"link set {port} master lan" for port in ports), "link set lan up"]
        run("ip", "-n", self.spaces[node], "-batch", "-", input="\n".join(commands))

    def document(self) -> str:
        """The VLAN is native, because the lab's kernel may lack VLAN filtering."""
        return json.dumps({
            "hosts": [_host_object(name) for name in self.HOSTS],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": self.HOSTS, "bfd": {"interval": "400ms", "multiplier": 5}}],
            "bridges": [{"name": "web", "vni": VNI, "ageing": "1d"}],
            "accessPorts": [{"name": f"p-{name}", "bridge": "web", "host": name, "interface": "guest"} for name in self.HOSTS],
            "gatewayBridges": [{"name": "gw", "mode": "lease", "trunkProbes": True}],
            "trunks": [{"name": f"t-{name}", "gatewayBridge": "gw", "host": name, "interface": "trunk", "native": VID,
                        "nativeEgress": "untagged"} for name in GATEWAYS],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": VID, "bridge": "web"}]})

    def has_all_routes(self) -> bool:
        """Whether each leaf reaches the compute host by both spines, and each spine both gateways by both leaves."""
        def is_spread(router: str, hosts: tuple[str, ...]) -> bool:
            routes = json.loads(run("ip", "-n", self.spaces[router], "-j", "route", "show").stdout)
            spread = {route["dst"] for route in routes if len(route.get("nexthops", ())) == 2}
            return {_LOOPBACK[host] for host in hosts} <= spread
        return all(is_spread(leaf, (COMPUTE,)) for leaf in LEAVES) and all(is_spread(spine, GATEWAYS) for spine in SPINES)

    def uses_all_paths(self) -> bool:
        """Whether every host sends to every peer by both uplinks, so that no path is in its hold-down."""
        return all([hop.get("inUse") for hop in peer.get("nextHops", ())] == [True, True]
                   for gateway in self.gateways.values() for peer in gateway.peers().values())

    def describe_routing(self) -> str:
        return "".join(f"{node}:\n{self.routers[node].tell('show bgp summary', 'show bfd peers brief')}"
                       f"{run('ip', '-n', self.spaces[node], 'route', 'show').stdout}" for node in (*LEAVES, *SPINES))

    def set_carrier(self, ports: list[Port], *, up: bool) -> None:
        """Sets ports of one switch down or up, and with them the carrier of their cables."""
        self._batch("ip", ports, f"link set dev {{}} {'up' if up else 'down'}")

    def set_passing(self, ports: list[Port], *, up: bool) -> None:
        """Makes ports of one switch drop all frames in both directions, or pass them again. The carrier stays."""
        drops = (f"filter add dev {{}} {way} bpf direct-action bytecode '{_DROP_ALL}'" for way in ("ingress", "egress"))
        self._batch("tc", ports, *(("qdisc del dev {} clsact",) if up else ("qdisc add dev {} clsact", *drops)))

    def _batch(self, program: str, ports: list[Port], *commands: str) -> None:
        lines = (command.format(port.device) for port in ports for command in commands)
        run(program, "-n", self.spaces[ports[0].node], "-batch", "-", input="\n".join(lines))
