"""Two hosts with two uplinks each, and a router that drops packets in one direction while it still answers ARP and ND."""

import contextlib
import json

from .. import numbered
from ..capture import Port
from ..expectations import contains, lacks
from ..fabric import add_address, enable_ipv6
from ..gateway import Gateway
from ..netns import PATIENCE, Lab, inside, wait_until, write_sysctl
from ..netns import run as execute
from ..report import Report

_FLOWS = 64
_RECEIVER = 200
_MTU = 1600


def _address(network: int, last: int) -> str:
    return f"fd00:{network}::{last}"


def _vtep(host: int) -> str:
    return _address(99, host)


def _host(number: int) -> dict[str, object]:
    networks = [10 * number + side for side in (0, 1)]
    return {"name": f"gw-{number}", "vtep": _vtep(number),
            "underlay": [{"interface": f"up{side}", "addresses": f"{_address(network, 1)}/64"}
                         for side, network in enumerate(networks)],
            "routes": [{"to": "::/0", "via": [_address(network, 254) for network in networks]}]}


_SITE = json.dumps({
    "hosts": [_host(1), _host(2)],
    "bridges": [{"name": "web", "vni": 5001}],
    "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": ["gw-1", "gw-2"], "bfd": {"interval": "200ms", "multiplier": 10}}],
    "accessPorts": [{"name": f"p-{number}", "bridge": "web", "host": f"gw-{number}", "interface": "guest"} for number in (1, 2)]})


class Scene:
    def __init__(self, lab: Lab) -> None:
        self.routers = [lab.quiet_namespace(f"router-{side}") for side in (0, 1)]
        self.guests = lab.quiet_namespace("guests")
        self.gateways = [self._gateway(lab, number) for number in (1, 2)]
        self._round = 0
        self.last_ping = ""
        for gateway in self.gateways:
            gateway.wait_ready()

    def _gateway(self, lab: Lab, number: int) -> Gateway:
        name = f"gw-{number}"
        space = lab.quiet_namespace(name)
        lab.veth((space, "guest"), (self.guests, name))
        for side, router in enumerate(self.routers):
            lab.veth((space, f"up{side}"), (router, name), _MTU)
            with inside(router):
                write_sysctl("net/ipv6/conf/all/forwarding", 1)
            enable_ipv6(router, name, forwarding=True)
            add_address(router, name, f"{_address(10 * number + side, 254)}/64")
            self.restore(side, number)
        uplink = {"kind": "af_packet", "mtu": _MTU}
        gateway = Gateway(lab, space, {"up0": uplink, "up1": uplink, "guest": {"kind": "af_packet"}}, name, number - 1)
        gateway.start(_SITE, ready=False)
        return gateway

    def restore(self, side: int, host: int) -> None:
        execute("ip", "-n", self.routers[side], "route", "replace", _vtep(host), "via", _address(10 * host + side, 1))

    def cut(self, side: int, host: int) -> None:
        execute("ip", "-n", self.routers[side], "route", "replace", "blackhole", _vtep(host))

    def has_paths(self, host: int, *states: str) -> bool:
        """Whether the paths of a host come to be in these states, with flows on those that are up."""
        def paths() -> list[tuple[str, bool]]:
            hops = self.gateways[host - 1].peers().get(f"gw-{3 - host}", {}).get("nextHops", [])
            return [(hop.get("state"), hop.get("inUse", False)) for hop in hops]
        return bool(wait_until(lambda: paths() == [(f"STATE_{state}", state == "UP") for state in states], PATIENCE, 0.1))

    def pings(self, target: str, *options: str, outcomes: list[str], code: int = 12) -> bool:
        """Whether a ping from gw-1 comes to have these outcomes, one for each path, and this exit code."""
        def holds() -> bool:
            done = self.gateways[0].cli("ping", target, "-c", "1", "-W", "500ms", "-o", "json", *options, check=False)
            paths = json.loads(done.stdout or "{}").get("paths", [])
            self.last_ping = done.stdout + done.stderr
            found = [path["results"][0]["outcome"].removeprefix("OUTCOME_") for path in paths]
            return (found, done.returncode) == (outcomes, code)
        return bool(wait_until(holds, PATIENCE, 0.2))

    def all_flows_arrive(self) -> bool:
        """Whether a round of frames from gw-1 to gw-2, one for each flow, comes to arrive whole."""
        with contextlib.closing(Port(self.guests, "gw-1")) as near, contextlib.closing(Port(self.guests, "gw-2")) as far:
            def arrived() -> int:
                seen = {numbered.read(frame.raw) for frame in far.recorder.since()}
                return sum((0, flow, self._round) in seen for flow in range(_FLOWS))

            def is_whole() -> bool:
                self._round += 1
                far.send(numbered.frame(_RECEIVER, 0))
                for flow in range(_FLOWS):
                    near.send(numbered.frame(flow, self._round, None, _RECEIVER))
                return bool(wait_until(lambda: arrived() == _FLOWS, 1))
            return bool(wait_until(is_whole, PATIENCE))


def _pings(report: Report, scene: Scene) -> None:
    report.check("`sluice ping` passes on both paths with the links' MTU",
                 scene.pings("gw-2", "--mtu", str(_MTU), outcomes=["REPLY"] * 2, code=0), scene.last_ping)
    for claim, arguments, outcomes in (
            ("one byte more exceeds it", ("gw-2", "-s", str(_MTU - 47)), ["EXCEEDS_LINK_MTU"] * 2),
            ("the routers report an address without a route", (_address(98, 1),), ["UNREACHABLE"] * 2),
            ("an absent neighbour is unresolved", (_address(10, 7),), ["UNRESOLVED"])):
        report.check(claim, scene.pings(*arguments, outcomes=outcomes), scene.last_ping)


def run(report: Report) -> None:
    report.title("Two uplinks, over IPv6")
    with Lab() as lab:
        scene = Scene(lab)
        gateway = scene.gateways[0]
        report.check("flows use both paths", scene.has_paths(1, "UP", "UP") and scene.all_flows_arrive(), gateway.peers())
        _pings(report, scene)
        scene.cut(0, 2)
        report.check("gw-1 leaves the path that drops its packets", scene.has_paths(1, "LOST", "UP"), gateway.peers())
        report.check("`sluice ping` shows which path loses", scene.pings("gw-2", outcomes=["SILENCE", "REPLY"]), scene.last_ping)
        report.check("every flow arrives by the other", scene.all_flows_arrive())
        report.check("gw-2, whose packets pass, keeps both paths", scene.has_paths(2, "UP", "UP"), scene.gateways[1].peers())
        message = f"the path by {_address(10, 254)} on %up0 does not reach gw-2"
        report.eventually("status names next hop, link and peer", lambda: gateway.said("status"), contains(message))
        scene.restore(0, 2)
        report.check("the path is used again once it works", scene.has_paths(1, "UP", "UP") and scene.all_flows_arrive(),
                     gateway.peers())
        report.eventually("and the condition ends", gateway.conditions, lacks("PATH_LOST"))
