"""Fails the cables and switches of a leaf-spine network in turn, under 64 flows and a multicast stream."""

import dataclasses
import json
import time
from collections.abc import Iterator

from .. import numbered
from ..fabric import add_address
from ..netns import PATIENCE, LabError, run, wait_until
from ..packet_ring import PacketRing
from ..report import Report
from ..stream import Stream
from ..tally import Place, Tally, Way
from .leaf_spine_network import DOWNLINKS, LEAF_OF, ROUTED, ROUTERS_OF, SPINES, TRUNKS, LeafSpine, Port, ports_of
from .pair import COMPUTE, GATEWAYS

_PER_SECOND = 20
# The destinations of 32 flows each way. They send only at the start, so no switch relearns them from traffic.
_SERVER_STATION, _VM_STATIONS = 128, range(129, 129 + 32)
_GROUP, _GROUP_MAC = "239.1.2.3", bytes.fromhex("01005e010203")
# The time without a lost frame after which the flows count as having returned.
_STEADY_SECONDS = 1.0
# Covers the hold-down of a trunk that has been withdrawn several times.
_REPAIR_PATIENCE = 3 * PATIENCE


@dataclasses.dataclass(frozen=True)
class Alarm:
    """A condition that a host must report: its reason, and a name in its object or message."""

    host: str
    reason: str
    names: str


@dataclasses.dataclass(frozen=True)
class Fault:
    name: str
    # The ports that fail, all of one switch.
    ports: list[Port]
    keeps_carrier: bool
    # Empty if the routers hide the fault from all hosts.
    alarms: list[Alarm]
    # The gateway that should forward the VLAN beforehand, so that the fault hits the traffic.
    forwarder: str | None = None
    moves_vlan: bool = False


def all_faults() -> list[Fault]:
    return [*_faults(keeps_carrier=False), *_faults(keeps_carrier=True)]


def _faults(*, keeps_carrier: bool) -> Iterator[Fault]:
    state = "is silent" if keeps_carrier else "is down"

    def uplink_alarms(ports: list[Port]) -> list[Alarm]:
        reason = "PATH_LOST" if keeps_carrier else "LINK_DOWN"
        return [Alarm(cable.lower.node, reason, cable.lower.device)
                for cable in ROUTED if cable.upper in ports and cable.lower.node in ROUTERS_OF]

    for cable in ROUTED:
        ports, lower = [cable.upper], cable.lower.node
        yield Fault(f"cable {cable.upper.node}/{lower} {state}", ports, keeps_carrier, uplink_alarms(ports),
                    lower if lower in GATEWAYS else None)
    for spine in SPINES:
        yield Fault(f"{spine} {state}", ports_of(spine), keeps_carrier, uplink_alarms(ports_of(spine)))
    for gateway, leaf in LEAF_OF.items():
        silent = Alarm(gateway, "TRUNK_SILENT", f"t-{gateway}")
        trunk = silent if keeps_carrier else dataclasses.replace(silent, reason="LINK_DOWN")
        for name, ports, alarms in ((f"trunk {leaf}/{gateway}", [TRUNKS[gateway].upper], [trunk]),
                                    (f"cable {leaf}/segment", [DOWNLINKS[gateway].upper], [silent]),
                                    (leaf, ports_of(leaf), [trunk, *uplink_alarms(ports_of(leaf))])):
            yield Fault(f"{name} {state}", ports, keeps_carrier, alarms, gateway, moves_vlan=True)


class Campaign:
    """Runs faults one at a time in a network that has formed its cluster."""

    def __init__(self, report: Report, net: LeafSpine) -> None:
        self._report, self._net = report, net
        self._server, self._vm = server, vm = (net.stations, "server"), (net.vm, "eth0")
        if not wait_until(self._introduce_stations, PATIENCE, 0.2):
            raise LabError(f"the VLAN does not pass: {self._conditions()}")
        ways = {"broadcast of the VM": Way(vm, 0, "server"), "broadcast of the server": Way(server, 0, "vm")}
        for station in _VM_STATIONS:
            ways[f"flow {station} to the VM"] = Way(server, 0, "vm", to=station)
            ways[f"flow {station} to the server"] = Way(vm, 0, "server", to=_SERVER_STATION)
        self._multicast = self._start_multicast()
        self._flows = Tally(net.lab, "flows", ways, {"server": Place(*server), "vm": Place(*vm)}, _PER_SECOND)
        # The numbers of stray frames and of doubled multicast packets that have been reported.
        self._reported = (0, 0)

    def _introduce_stations(self) -> bool:
        """Sends a frame from each destination of the flows. True once the far ends know them all, so no flow is flooded."""
        numbered.speak(*self._server, _SERVER_STATION)
        for station in _VM_STATIONS:
            numbered.speak(*self._vm, station)
        at_compute = {entry["mac"] for entry in self._net.gateways[COMPUTE].macs()}
        at_switch = run("bridge", "-n", self._net.segment, "fdb", "show").stdout
        return numbered.address(_SERVER_STATION) in at_compute and all(numbered.address(one) in at_switch for one in _VM_STATIONS)

    def _start_multicast(self) -> Stream:
        net = self._net
        for number, (space, device) in enumerate((self._server, self._vm), start=1):
            add_address(space, device, f"10.0.10.{number}/24")
            run("ip", "-n", space, "route", "add", _GROUP, "dev", device)
        run("ip", "-n", net.vm, "address", "add", f"{_GROUP}/32", "dev", "eth0", "autojoin")
        time.sleep(1.2)  # Linux repeats its first report within a second, and from then on only answers queries
        stream = Stream(net.stations, net.vm, _GROUP, _PER_SECOND)
        net.lab.on_close(lambda: stream.stop(lossy=True))
        return stream

    def run(self, faults: list[Fault]) -> None:
        """Stops at the first fault from which the network does not recover, since later ones would prove nothing."""
        waiting, repaired = sorted(faults, key=lambda fault: fault.moves_vlan), "at the start"
        while waiting and self._check_healthy(repaired):
            forwarder = self._net.holder()
            fault = next((one for one in waiting if one.forwarder in (None, forwarder)), waiting[0])
            waiting.remove(fault)
            self._age_out_group(next(leaf for gateway, leaf in LEAF_OF.items() if gateway != forwarder))
            switch = self._net.set_passing if fault.keeps_carrier else self._net.set_carrier
            switch(fault.ports, up=False)
            self._check_fault(fault)
            switch(fault.ports, up=True)
            repaired = "after the repair"
        if not waiting:
            self._check_healthy(repaired)

    def _conditions(self) -> list[tuple[str, str, str]]:
        """The host, reason and text of every warning and error, and of a missing backup."""
        return [(name, one["reason"], f"{one.get('object', '')} {one['message']}")
                for name, gateway in self._net.gateways.items()
                for one in gateway.read("status", check=False)["conditions"]
                if one["severity"] != "SEVERITY_INFO" or one["reason"] == "SINGLE_FAILURE"]

    def _check_fault(self, fault: Fault) -> None:
        def is_named() -> bool:
            found = self._conditions()
            return all(any((host, reason) == (alarm.host, alarm.reason) and alarm.names in text for host, reason, text in found)
                       for alarm in fault.alarms) if fault.alarms else not found

        self._check_traffic(fault.name)
        named = ", ".join(f"{alarm.reason} of {alarm.names} on {alarm.host}" for alarm in fault.alarms)
        self._report.eventually(f"  status: {named or 'OK, because the routers hide the fault'}",
                                is_named, explain=self._conditions)

    def _check_healthy(self, when: str) -> bool:
        net = self._net
        is_healthy = wait_until(lambda: net.has_all_routes() and net.uses_all_paths() and not self._conditions(),
                                _REPAIR_PATIENCE, 0.5)
        self._report.check(f"  {when}: all routes and paths are in use, and every host is OK", is_healthy,
                           "" if is_healthy else f"{self._conditions()}\n{net.describe_routing()}")
        return self._check_traffic(f"  {when}") and is_healthy

    def _check_traffic(self, what: str) -> bool:
        """Checks that all traffic passes from now on, and that no frame was doubled since the last check."""
        flows, mark = self._flows, self._flows.mark()
        has_returned = flows.wait_flow(_STEADY_SECONDS, PATIENCE, mark)
        has_multicast = self._multicast.wait_delivery()
        outcomes = {way: flows.outcome(way, mark) for way in flows.ways}
        lossy = {way: outcome for way, outcome in outcomes.items() if outcome.lost}
        gap = max(outcome.gap_ms for outcome in outcomes.values()) / 1000
        loss = f" ({len(lossy)} streams lost frames, for {gap:.1f} s at most)" if lossy else ""
        strays, doubled = flows.strays[self._reported[0]:], self._multicast.doubled - self._reported[1]
        self._reported = (len(flows.strays), self._multicast.doubled)
        problems = [*(f"{way}: {outcome}" for way, outcome in lossy.items() if not has_returned),
                    *(f"{stray.way}: {stray.fault} at the {stray.place}, {stray.times()}" for stray in strays[:10]),
                    f"multicast: {'arrives' if has_multicast else 'does not arrive'}, {doubled} doubled",
                    f"frames that the sniffers missed: {flows.overruns}"]
        self._report.check(f"{what}: every flow and the multicast stream arrive, and no frame twice{loss}",
                           has_returned and has_multicast and not (strays or doubled or flows.overruns), "\n".join(problems))
        return bool(has_returned and has_multicast)

    def _age_out_group(self, leaf: str) -> None:
        """Removes the group from the port to the backup's leaf, as time would, and proves that the switch then filters."""
        net = self._net
        ring = PacketRing(net.spaces[leaf], "segment")

        def is_filtered() -> bool:
            snooped = json.loads(run("bridge", "-n", net.segment, "-j", "mdb", "show").stdout)[0]["mdb"]
            if any((entry["grp"], entry["port"]) == (_GROUP, leaf) for entry in snooped):
                run("bridge", "-n", net.segment, "mdb", "del", "dev", "lan", "port", leaf, "grp", _GROUP)
            self._multicast.wait_delivery()
            return not [raw for raw, _, _ in ring.frames() if raw.startswith(_GROUP_MAC)]

        try:
            if not wait_until(is_filtered, PATIENCE):
                raise LabError(f"the snooping switch floods the group to {leaf}")
        finally:
            ring.close()
