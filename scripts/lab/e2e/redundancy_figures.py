"""The example topologies of the spanning tree's standard (IEEE 802.1D-2004 figures 17-4 to 17-7): kernel bridges, and a
gateway in mode `stp-transparent` in the place of every LAN. The tree has to be the one that the bridges would find on cables.
"""

import json

from ..gateway import Gateway
from ..netns import Lab, run as execute, wait_until

# The last one is 802.1D-1998's, with three bridges on each LAN. {identifier: its LANs in the order of its ports}. A LAN of one bridge is an edge.
FIGURES = {
    "figures 17-4 and 17-5": {0x111: "abec", 0x222: "abdf", 0x333: "cdljhg", 0x444: "efnmki", 0x555: "gi", 0x666: "hk",
                      0x777: "jm", 0x888: "ln"},
    "figure 17-6": {0x111: "abl", 0x222: "bcd", 0x333: "def", 0x444: "fgh", 0x555: "jhi", 0x666: "ljk"},
    "figure 17-7": {0x0aa: "b", 0x111: "abdfhgec", 0x222: "ghjlnmki"},
    "802.1D-1998": {0x42: "ab", 0x45: "be", 0x57: "be", 0x83: "ae", 0x97: "cad"},
}
COST = 10


def expected(bridges):
    """{(bridge, LAN): whether the port forwards}, from the definition: the root is the least bridge; each bridge's root port
    and each LAN's designated port are those with the least way to it (clauses 17.3 and 17.6)."""
    root = min(bridges)
    costs = {root: 0}
    lans = set("".join(bridges.values()))

    def designated(lan):
        """The best port on a LAN: (cost, bridge, port number)."""
        return min(((costs[bridge], bridge, ports.index(lan)) for bridge, ports in bridges.items()
                    if lan in ports and bridge in costs), default=None)

    def root_port(bridge):
        """(cost, designated bridge, its port, own port) of the way to the root."""
        heard = ((designated(lan), number) for number, lan in enumerate(bridges[bridge]))
        return min(((best[0] + COST, *best[1:], number) for best, number in heard if best and best[1] != bridge),
                   default=None)

    for _ in bridges:  # a way has no more hops than there are bridges
        costs.update({bridge: best[0] for bridge in bridges if bridge != root and (best := root_port(bridge))})
    forwards = {(designated(lan)[1], lan) for lan in lans}
    forwards |= {(bridge, bridges[bridge][root_port(bridge)[3]]) for bridge in bridges if bridge != root}
    return {(bridge, lan): (bridge, lan) in forwards for bridge, ports in bridges.items() for lan in ports}


def site(lans):
    """Every LAN is a gateway bridge with a trunk for each bridge on it."""
    trunks = [f"- {{name: {port}, gatewayBridge: lan-{lan}, host: gw, interface: {port}}}"
              for lan, ports in lans.items() for port in ports]
    gateways = ", ".join(f"{{name: lan-{lan}, mode: stp-transparent, transit: true}}" for lan in lans)
    return f"hosts: [{{name: gw}}]\ngatewayBridges: [{gateways}]\ntrunks:\n" + "\n".join(trunks) + "\n"


def run(report):
    report.title("The standard's example topologies, with a gateway in the place of every LAN")
    for figure, bridges in FIGURES.items():
        with Lab() as lab:
            _figure(report, lab, figure, bridges)


def _figure(report, lab, figure, bridges):
    fabric, gateway = lab.quiet_namespace("fabric"), lab.quiet_namespace("gw")
    device = {(bridge, lan): f"{bridge:x}-{lan}" for bridge, ports in bridges.items() for lan in ports}
    on = {lan: [device[bridge, lan] for bridge, ports in bridges.items() if lan in ports]
          for lan in sorted(set("".join(bridges.values())))}
    for port in device.values():
        lab.veth((fabric, port), (gateway, port))
    joined = {lan: ports for lan, ports in on.items() if len(ports) > 1}
    interfaces = {port: {"kind": "af_packet"} for ports in joined.values() for port in ports}
    Gateway(lab, gateway, interfaces, "gw").start(site(joined))
    for bridge, ports in bridges.items():
        ip = ("ip", "-n", fabric, "link")
        execute(*ip, "add", "name", f"b{bridge:x}", "type", "bridge", "mcast_snooping", 0, "stp_state", 1,
                "priority", bridge, "forward_delay", 200, "hello_time", 100, "max_age", 600)
        for lan in ports:
            execute(*ip, "set", device[bridge, lan], "master", f"b{bridge:x}")
            execute("bridge", "-n", fabric, "link", "set", "dev", device[bridge, lan], "cost", COST)
        execute(*ip, "set", f"b{bridge:x}", "up")
    wanted = {device[place]: "forwarding" if forwards else "blocking" for place, forwards in expected(bridges).items()}

    def states():
        return {port["ifname"]: port["state"]
                for port in json.loads(execute("bridge", "-n", fabric, "-j", "link").stdout)}
    found = wait_until(lambda: states() == wanted, 60, 0.2)
    blocked = list(wanted.values()).count("blocking")
    report.check(f"{figure}: {len(bridges)} bridges, {len(joined)} LANs: the tree blocks {blocked} ports, the same ones",
                 found, {port: (state, wanted.get(port)) for port, state in states().items() if state != wanted.get(port)})
