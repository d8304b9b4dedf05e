"""Each kind of event, provoked on real daemons and read with `sluice events` and `sluice fdb history`."""

import json
import os
import re
import signal
import socket
import subprocess
import time
from typing import Any

from ..gateway import Gateway
from ..netns import Lab, inside, stop_process, wait_until
from ..netns import run as execute
from ..parts import Part, Tier
from ..report import Report
from . import aggregation
from .frames import bpdu, frame, q
from .pair import COMPUTE, GATEWAYS, Pair
from .rig import Rig

PART = Part(command="soak operate", tier=Tier.LONG)
Event = dict[str, Any]

ROAMER, IDLER, FLAPPER, SERVER = (f"52:54:00:00:00:0{number}" for number in range(1, 5))
# More than the daemon keeps.
STORM_MACS = 200_000
PATIENCE = 30
SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}, {name: brief, ageing: 10s}, {name: crowd}]
gatewayBridges: [{name: gw, mode: stp-transparent}]
trunks: [{name: trunk0, gatewayBridge: gw, host: gw-a, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}, {gatewayBridge: gw, vid: 20, bridge: brief}]
accessPorts:
  - {name: p1, bridge: web, host: gw-a, interface: vm1}
  - {name: p2, bridge: web, host: gw-a, interface: vm2}
  - {name: p3, bridge: crowd, host: gw-a, interface: vm3}
"""
DEBUG_FORMAT = re.compile(r"Some\(|=None\b|\d\.\d{4,}(ms|µs|s)\b")


class Follower:
    """A running `sluice events -f -o json`."""

    def __init__(self, gateway: Gateway, name: str, *options: str) -> None:
        self.path = gateway.path(f"{name}.json")
        with open(self.path, "wb") as output:
            self.process = gateway.lab.spawn(
                gateway.namespace, os.environ["SLUICE"], "--endpoints", f"unix:{gateway.socket}", "events", "-f", "-o", "json",
                *options, stdout=output, stderr=subprocess.DEVNULL)
        self._records: list[Event] = []
        self._offset = 0

    def records(self) -> list[Event]:
        with open(self.path, "rb") as file:
            file.seek(self._offset)
            whole = file.read().rpartition(b"\n")
        self._offset += len(whole[0]) + len(whole[1])
        self._records += map(json.loads, whole[0].splitlines())
        return self._records

    def wait(self, **wanted: object) -> bool:
        return wait_until(lambda: any(wanted.items() <= record.items() for record in self.records()), PATIENCE, 0.1)


def _expect(report: Report, gateway: Gateway, what: str, words: str, *options: str) -> Event:
    """Waits for an event of this kind and action whose message has these words."""
    kind, action = what.split()
    found: list[Event] = []

    def has_come() -> bool:
        events = gateway.json("events", "--kind", kind, "--action", action, *options)["events"]
        found[:] = [event for event in events if words in event["message"]]
        return bool(found)
    has = wait_until(has_come, PATIENCE, 0.2)
    report.check(f"{gateway.name}, {what}: {found[-1]['message'] if has else words}", has,
                 "" if has else gateway.cli("events").stdout)
    return found[-1] if has else {}


def _history(gateway: Gateway, mac: str) -> list[tuple[str, str]]:
    return [(event["action"], event["mac"]["cause"]) for event in gateway.json("fdb", "history", mac)["events"]]


def _check_log(report: Report, gateway: Gateway) -> None:
    kinds = "host,site,link,lag,tunnel,takeover,forwarding,condition,flush"
    events = gateway.json("events", "-n", "1000", "--kind", kinds)["events"]
    log = gateway.log(100_000)
    unlogged = [event for event in events if f"{event['message']} event={event['kind']}.{event['action']}" not in log]
    report.check(f"the log of {gateway.name} has all {len(events)} events but those of MACs",
                 not unlogged and "event=mac." not in log, unlogged)
    raw = [line for line in log.splitlines() if DEBUG_FORMAT.search(line)]
    report.check("and no value in Rust's debug format", not raw, raw)


def run(report: Report) -> None:
    report.title("Events of one gateway")
    with Rig(report, ("eth1", "vm1", "vm2")) as rig:
        # Nothing captures the storm.
        rig.lab.veth((rig.space, "vm3"), (rig.peers, "vm3"))
        rig.gateway.write_node_file({name: {"kind": "af_packet"} for name in ("eth1", "vm1", "vm2", "vm3")})
        rig.gateway.start(SITE)
        rig.gateway.wait_link_up(4)
        _links(report, rig)
        _macs(report, rig)
        _unknown_vlans(report, rig)
        _expect(report, rig.gateway, "mac aged", f"{IDLER} aged out on trunk0 VLAN 20")
        _storm(report, rig)
        _check_log(report, rig.gateway)
        _restart(report, rig.gateway)
    report.title("Events of a LAG, with Open vSwitch as partner")
    with Lab() as lab:
        _lag(report, aggregation.Network(lab, quiet=True))
    report.title("Events of a cluster")
    with Pair(report) as pair:
        pair.form()
        _cluster(report, pair)


def _links(report: Report, rig: Rig) -> None:
    gateway = rig.gateway
    rig.ports["vm2"].send(frame(src=SERVER))
    _expect(report, gateway, "mac learned", f"{SERVER} learned on p2")
    execute("ip", "-n", rig.peers, "link", "set", "vm2", "down")
    _expect(report, gateway, "link down", "accessPorts/p2", "p2")
    # Nobody calls `status` meanwhile.
    _expect(report, gateway, "condition raised", "LINK_DOWN", "p2")
    _expect(report, gateway, "flush flushed", "1 MAC flushed: the link went down")
    _expect(report, gateway, "mac flushed", f"{SERVER} flushed from p2: the link went down")
    execute("ip", "-n", rig.peers, "link", "set", "vm2", "up")
    _expect(report, gateway, "link up", "link is up", "interfaces/vm2")
    _expect(report, gateway, "condition cleared", "LINK_DOWN is over after", "p2")

    rig.lab.veth((rig.space, "spare"), (rig.peers, "spare"))
    gateway.cli("interface", "add", "spare", "--kind", "af_packet")
    _expect(report, gateway, "link added", "spare")
    execute("ip", "-n", rig.peers, "link", "del", "spare")
    _expect(report, gateway, "link gone", "the device is not there", "spare")
    gateway.cli("interface", "remove", "spare")
    _expect(report, gateway, "link removed", "spare")
    gateway.apply("bridges: [{name: db}]\nvlanLinks: [{gatewayBridge: gw, vid: 30, bridge: db}]")
    _expect(report, gateway, "site changed", "2 objects")
    _expect(report, gateway, "forwarding started", "trunk0 forwards VLAN 30", "--vlan", "30")


def _macs(report: Report, rig: Rig) -> None:
    gateway = rig.gateway
    on_trunk, on_access = frame(q(10), src=ROAMER), frame(src=ROAMER)
    steps = [
        (lambda: rig.ports["vm1"].send(on_access), ("learned", "frame")),
        (lambda: rig.ports["eth1"].send(on_trunk), ("moved", "frame")),
        (lambda: rig.ports["eth1"].send(bpdu(flags=1)), ("flushed", "topology_change")),
        (lambda: rig.ports["vm1"].send(on_access), ("learned", "frame")),
        (lambda: gateway.cli("fdb", "flush", "--bridge", "web"), ("flushed", "request")),
        (lambda: rig.ports["vm1"].send(on_access), ("learned", "frame")),
        (lambda: gateway.cli("fdb", "del", ROAMER, "--bridge", "web"), ("removed", "request")),
        (lambda: rig.ports["vm1"].send(on_access), ("learned", "frame")),
        (lambda: gateway.cli("fdb", "add", ROAMER, "--bridge", "web", "--port", "p2"), ("removed", "static")),
    ]
    for count, (step, _) in enumerate(steps, start=1):
        step()
        wait_until(lambda count=count: len(_history(gateway, ROAMER)) >= count, PATIENCE, 0.1)
    shown = gateway.cli("fdb", "history", ROAMER).stdout
    report.block(shown)
    report.check("the history of a MAC has each step with its cause, and where the MAC is now",
                 _history(gateway, ROAMER) == [told for _, told in steps] and "now on p2 in bridge web (static)" in shown)
    rig.ports["eth1"].send(frame(q(20), src=IDLER))

    def flaps() -> bool:
        for wire in ("vm1", "vm2") * 10:
            rig.ports[wire].send(frame(src=FLAPPER))
            time.sleep(0.005)
        return ("pinned", "flapping") in _history(gateway, FLAPPER)
    report.eventually("a MAC that flaps is pinned, and its history says so", flaps, explain=lambda: _history(gateway, FLAPPER))


def _unknown_vlans(report: Report, rig: Rig) -> None:
    counts = {300: 3, 301: 2, 4094: 1}
    rig.play(*[("eth1", frame(q(vid))) for vid, count in counts.items() for _ in range(count)])
    listed = rig.gateway.json("drops", "vlan_unknown")["drops"][0]["unknownVlans"]
    report.block(rig.gateway.cli("drops", "vlan_unknown").stdout)
    report.check("`drops` lists each unknown VLAN with its count",
                 {vlan["vid"]: int(vlan["frames"]) for vlan in listed} == counts, listed)


def _count_mac_events(gateway: Gateway) -> int:
    listed = gateway.json("events", "--kind", "mac", "-n", "0")
    return int(listed["omitted"]) + sum(int(missed["count"]) for missed in listed["missed"])


def _storm(report: Report, rig: Rig) -> None:
    gateway = rig.gateway
    before = gateway.json("events", "--kind", "link")["events"]
    earlier = _count_mac_events(gateway)
    slow = Follower(gateway, "slow", "--kind", "mac")
    slow.wait(kind="mac")
    slow.process.send_signal(signal.SIGSTOP)

    def entries() -> int:
        return int(gateway.json("ports", "p3")["ports"][0]["macEntries"])
    with inside(rig.peers), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
        sender.bind(("vm3", 0))
        number = 0
        while entries() < STORM_MACS and number < 20 * STORM_MACS:
            for _ in range(20_000):
                number += 1
                sender.send(bytes.fromhex("020000000001 0201") + number.to_bytes(4, "big") + b"\x88\xb5" + bytes(46))
                if number % 200 == 0:
                    time.sleep(0.001)
    report.check(f"{STORM_MACS} MACs are learned while a reader stands still", entries() >= STORM_MACS, entries())
    report.eventually("each is an event that is kept, or counted as missed",
                      lambda: _count_mac_events(gateway) - earlier, lambda seen: seen == entries(),
                      explain=lambda: (_count_mac_events(gateway), earlier, entries()))
    after = gateway.json("events", "--kind", "link")
    report.check("they push out no link event and no move",
                 after["events"] == before and not after["missed"]
                 and ("moved", "frame") in _history(gateway, ROAMER), after)
    shown = gateway.cli("events").stdout
    report.check("`sluice events` still shows the links, and says what is no longer kept",
                 "link is up" in shown and "mac events no longer kept" in shown, shown)

    slow.process.send_signal(signal.SIGCONT)
    report.eventually("the reader goes on, and is told what it has missed",
                      lambda: any("missed" in record for record in slow.records()), seconds=2 * PATIENCE)
    stop_process(slow.process.pid)


def _restart(report: Report, gateway: Gateway) -> None:
    follower = Follower(gateway, "restart", "--kind", "host")
    follower.wait(action="started")
    gateway.stop()
    gateway.restart()
    wait_until(lambda: len(follower.records()) >= 4, PATIENCE, 0.1)
    told = [record.get("action", record) for record in follower.records()]
    report.check("`events -f` goes on through a restart of the daemon, and says so",
                 told == ["started", "stopping", {"restarted": True}, "started"], told)


def _lag(report: Report, net: aggregation.Network) -> None:
    gateway = net.gateway
    gateway.start(aggregation.SITE)
    _expect(report, gateway, "lag up", "LAG is up", "bond0")
    for ours in aggregation.MEMBERS:
        _expect(report, gateway, "lag joined", f"{ours} is in use")
    for ours, theirs in aggregation.MEMBERS.items():
        net.link(theirs, "down")
        _expect(report, gateway, "lag left", f"{ours} is no longer in use: the link is down", ours)
    _expect(report, gateway, "lag down", "LAG is down", "trunk0")
    _check_log(report, gateway)


def _cluster(report: Report, pair: Pair) -> None:
    compute = pair.gateways[COMPUTE]
    everywhere = Follower(compute, "everywhere", "--all-hosts", "--kind", "takeover")
    with inside(pair.stations), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
        # A frame to its own source goes nowhere, so the gateways can only know the MAC by announcement.
        for _ in range(3):
            sender.sendto(frame(src=SERVER, dst=SERVER), (COMPUTE, 0))
    _expect(report, pair.gateways[GATEWAYS[0]], "mac learned", f"{SERVER} learned on @{COMPUTE}: another host announced it")
    compute.cli("fdb", "del", SERVER, "--bridge", "web")
    _expect(report, pair.gateways[GATEWAYS[0]], "mac removed", "has withdrawn it", "--mac", SERVER)

    wait_until(pair.is_redundant, PATIENCE, 0.2)
    holder = pair.holder()
    first, second = (pair.gateways[name] for name in sorted(GATEWAYS, key=lambda name: name != holder))
    with inside(pair.stations), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
        sender.sendto(frame(q(100), src=ROAMER), ("server", 0))
    _expect(report, compute, "mac learned", f"{ROAMER} learned on @{first.name}")
    undo = pair.drain(first.name)
    _expect(report, second, "takeover switchover", f"took over from {first.name}")
    _expect(report, first, "forwarding stopped", "no longer forwards VLAN 100")
    _expect(report, compute, "forwarding rerouted", f"@{second.name} replaces @{first.name} as the way to VLAN 100")
    shown = compute.cli("fdb", "history", ROAMER).stdout
    report.block(shown)
    report.check("the history of a MAC in that VLAN has the takeover as a move",
                 ("moved", "forwarder_change") in _history(compute, ROAMER) and f"now on @{second.name} VLAN 100" in shown)
    undo()
    wait_until(pair.is_redundant, PATIENCE, 0.2)
    time.sleep(3)

    holder = pair.holder()
    failing, heir = (pair.gateways[name] for name in sorted(GATEWAYS, key=lambda name: name != holder))
    thaw = pair.freeze(failing.name)
    event = _expect(report, heir, "takeover failover", f"took over from {failing.name}", "--vlan", "100")
    _expect(report, compute, "tunnel down", "tunnel is down", failing.name)
    thaw()
    _expect(report, failing, "takeover fenced", "lost its leases")
    _expect(report, compute, "tunnel up", "tunnel is up", failing.name)
    report.check("`events -f --all-hosts` on a third host has shown the fail-over", bool(event) and everywhere.wait(**event))
    undo = pair.isolate(heir.name)
    _expect(report, heir, "tunnel isolated", "reaches no peer")
    undo()
    _expect(report, heir, "tunnel reconnected", "reaches a peer")
    report.block(compute.cli("events", "--all-hosts", "--kind", "takeover,forwarding,tunnel").stdout)
    for gateway in pair.gateways.values():
        _check_log(report, gateway)
