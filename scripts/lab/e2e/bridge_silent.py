"""Trunk probes: a switch port keeps its carrier and stops passing frames, both ways or one way. Traffic returns by
the other gateway, and no frame arrives twice. Without evidence nothing moves, and a missing VLAN is named."""

import contextlib
import json
import socket
from collections.abc import Callable

from ..expectations import contains
from ..gateway import Gateway
from ..netns import Lab, inside, wait_until
from ..netns import run as command
from ..parts import Part, Tier
from ..port_filters import DROP_ALL, DROP_PROBES, FROM_TRUNK, TO_TRUNK, drop_vlan, dropping
from ..report import Report
from ..tally import Place, Tally, Way
from .pair import DOWN, GATEWAYS, UP, VID, VNI, Pair
from .redundancy_lease import judge_return, play, steady, whole

PART = Part(command="soak bridge", tier=Tier.LONG)
REASONS = ("TRUNK_SILENT", "TRUNK_PROBES_LOST", "VLAN_MISSING")
PATIENCE = 60.0  # seconds
QUIET_VM = "02:00:00:00:99:01"


def run(report: Report) -> None:
    report.title("Trunk probes: a switch port that silently stops passing frames")
    with Pair(report) as pair:
        pair.form()
        pair.gateways[GATEWAYS[0]].apply(json.dumps({
            "gatewayBridges": [{"name": "gw", "mode": "lease", "trunkProbes": True}],
            "bridges": [{"name": "db", "vni": VNI + 1}],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": VID + 1, "bridge": "db"}]}))
        pair.watch()
        steady(report, pair)
        report.check("while all is well, the probes raise no condition", _is_calm(pair), _conditions(pair))
        _silent(report, pair, "to or from", (FROM_TRUNK, TO_TRUNK))
        _silent(report, pair, "from", (FROM_TRUNK,))
        _silent(report, pair, "to", (TO_TRUNK,))
        _undecided(report, pair)
        _missing_vlan(report, pair)
        whole(report, pair.streams)
    with Lab() as lab:
        _one_host(report, lab)


def _conditions(pair: Pair) -> dict[tuple[str, str], str]:
    """The messages of the probes' conditions on both gateways, by reason and object."""
    return {(condition["reason"], condition["object"]): condition["message"]
            for name in GATEWAYS for condition in pair.gateways[name].read("status", check=False).get("conditions", [])
            if condition["reason"] in REASONS}


def _is_calm(pair: Pair) -> bool:
    return bool(wait_until(lambda: not _conditions(pair) and pair.is_redundant(), PATIENCE, 0.2))


def _other(name: str) -> str:
    return str(next(gateway for gateway in GATEWAYS if gateway != name))


def _silent(report: Report, pair: Pair, words: str, ways: tuple[str, ...]) -> None:
    name = pair.forwarder()
    what = f"the switch passes nothing {words} {name}, which forwards"
    seen: dict[tuple[str, str], str] = {}

    def cause() -> Callable[[], None]:
        fault = contextlib.ExitStack()
        fault.enter_context(dropping(pair.segment, name, DROP_ALL, ways))
        pair.gateways[name].wait_reason("TRUNK_SILENT", seconds=PATIENCE)
        wait_until(lambda: len(_conditions(pair)) == 1, PATIENCE, 0.2)
        seen.update(_conditions(pair))
        report.eventually("`ports` shows the trunk as withdrawn", lambda: "withdrawn" in pair.gateways[name].said("ports"))
        return fault.close

    fault = play(pair, cause)
    judge_return(report, what, fault)
    report.check("by the other gateway, and no frame twice", pair.forwarder() == _other(name) and fault.once, fault)
    message = seen.get(("TRUNK_SILENT", f"trunks/t-{name}"), "")
    report.check(f"status says: {message}", len(seen) == 1 and f"passes nothing {words} this trunk" in message, seen)
    report.check("after the repair the trunk is a backup again",
                 _is_calm(pair) and pair.forwarder() == _other(name), _conditions(pair))


def _undecided(report: Report, pair: Pair) -> None:
    """Only the probes are filtered, so both trunks go on receiving."""
    name = pair.forwarder()
    expected = {("TRUNK_PROBES_LOST", f"trunks/t-{gateway}") for gateway in GATEWAYS}
    with dropping(pair.segment, name, DROP_PROBES):
        is_told = wait_until(lambda: set(_conditions(pair)) == expected, PATIENCE, 0.2)
        report.check("the switch drops only the probes: both gateways say that they cannot tell why", is_told,
                     _conditions(pair))
        report.check("and nothing moves", pair.streams.wait_flow(3, PATIENCE, pair.streams.mark())
                     and pair.forwarder() == name)
    report.check("the condition ends with the filter", _is_calm(pair), _conditions(pair))


def _missing_vlan(report: Report, pair: Pair) -> None:
    name = pair.forwarder()
    backup = _other(name)
    expected = {("VLAN_MISSING", f"trunks/t-{backup}"): f"the switch port of this trunk does not carry VLAN {VID}"}
    with dropping(pair.segment, backup, drop_vlan(VID)):
        is_named = wait_until(lambda: _conditions(pair) == expected, PATIENCE, 0.2)
        report.check(f"the switch port of the backup lacks VLAN {VID}: status names the VLAN and the trunk",
                     is_named and pair.forwarder() == name, _conditions(pair))
        report.eventually("the VLAN has no backup", lambda: pair.gateways[name].said("status"),
                          contains("1 of 2 VLANs pass; 1 leads nowhere; 1 without a backup"))
        refused = pair.gateways[name].cli("drain", name, check=False)
        report.check("and the forwarder is not drained", f"t-{backup} does not carry VLAN {VID}" in refused.stderr, refused)
    report.check("the condition ends when the VLAN is back", _is_calm(pair), _conditions(pair))


def _one_host(report: Report, lab: Lab) -> None:
    """Two trunks of a host without a cluster."""
    host, switch, stations = (lab.quiet_namespace(name) for name in ("gw-a", "switch", "stations"))
    trunks = ("t1", "t2")
    lab.veth((host, "guest"), (stations, "vm"))
    command("ip", "-n", switch, "link", "add", "name", "lan", "up", "type", "bridge", "mcast_snooping", 0)
    for space, port in ((stations, "server"), *((host, trunk) for trunk in trunks)):
        lab.veth((space, port), (switch, port))
        command("ip", "-n", switch, "link", "set", port, "master", "lan")
    gateway = Gateway(lab, host, {name: {"kind": "af_packet"} for name in ("guest", *trunks)})
    gateway.start(json.dumps({
        "hosts": [{"name": "gw-a"}],
        "bridges": [{"name": "web"}],
        "accessPorts": [{"name": "vm", "bridge": "web", "host": "gw-a", "interface": "guest"}],
        "gatewayBridges": [{"name": "gw", "trunkProbes": True}],
        "trunks": [{"name": trunk, "gatewayBridge": "gw", "host": "gw-a", "interface": trunk} for trunk in trunks],
        "vlanLinks": [{"gatewayBridge": "gw", "vid": VID, "bridge": "web"}]}))
    vm, server = (stations, "vm"), (stations, "server")
    streams = Tally(lab, "one-host", {UP: Way(vm, None, "server"), DOWN: Way(server, VID, "vm")},
                    {"server": Place(*server, VID), "vm": Place(*vm)})
    # A VM that sends one frame, so that only an announcement can tell the switch where it has gone.
    with inside(stations), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
        report.check("one host with two trunks: the streams pass", streams.wait_flow(1, PATIENCE))
        raw.sendto(bytes.fromhex("ff" * 6 + QUIET_VM.replace(":", "") + "88b6").ljust(60, b"\0"), ("vm", 0))

    def forwards_by(trunk: str) -> bool:
        ports = [port["name"] for port in gateway.read("ports")["ports"] if port.get("forwardingVids")]
        entries = json.loads(command("bridge", "-n", switch, "-json", "fdb", "show", "br", "lan").stdout)
        learned_on = [entry["ifname"] for entry in entries if entry["mac"] == QUIET_VM]
        return ports == [f"trunks/{trunk}"] and learned_on == [trunk]

    wait_until(lambda: any(map(forwards_by, trunks)), PATIENCE, 0.2)
    first, second = trunks if forwards_by(trunks[0]) else trunks[::-1]
    with dropping(switch, first, DROP_ALL):
        report.check(f"the switch port of {first} passes nothing: traffic and the silent VM move to {second}",
                     wait_until(lambda: forwards_by(second), PATIENCE, 0.2) and gateway.wait_reason("TRUNK_SILENT")
                     and streams.wait_flow(1, PATIENCE, streams.mark()), gateway.reasons())
    report.check("and back after the repair", wait_until(lambda: forwards_by(first), PATIENCE, 0.2)
                 and streams.wait_flow(1, PATIENCE, streams.mark()), gateway.reasons())
    whole(report, streams)
