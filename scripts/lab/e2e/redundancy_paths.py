"""Heartbeats take the management network and the underlay: the loss of either one stops nothing."""

import contextlib
import socket

from ..capture import Port
from ..expectations import contains, has
from ..netns import wait_until
from ..timers import Stalls, check_lossless
from .pair import COMPUTE, GATEWAYS, VNI, WITNESS

_LOST = "HEARTBEAT_PATH_LOST"
_PATIENCE = 30


def run(report, pair):
    report.title("Heartbeats on two paths")
    report.check("no path is lost", _is_well(pair))
    _underlay(report, pair)
    _switch(report, pair)
    _cable(report, pair)


def _is_well(pair):
    return (all(pair.gateways[name].wait_reason(_LOST, there=False) for name in GATEWAYS)
            and wait_until(pair.is_redundant, _PATIENCE, 0.2))


def _flows(pair, seconds=1):
    return pair.streams.wait_flow(seconds, _PATIENCE, pair.streams.mark())


def _roles(pair):
    """The forwarder and the other gateway."""
    return GATEWAYS if pair.forwarder() == GATEWAYS[0] else GATEWAYS[::-1]


def _unicast_targets(pair):
    """The VTEPs to which the compute host tunnels unicast frames."""
    with contextlib.closing(Port(pair.fabric.space, COMPUTE)) as cable:
        _flows(pair)
        packets = [frame.raw for frame in cable.recorder.since()]
    return {socket.inet_ntoa(raw[30:34]) for raw in packets if raw[46:49] == VNI.to_bytes(3, "big") and not raw[50] & 1}


def _underlay(report, pair):
    gateway = pair.gateways[GATEWAYS[0]]
    mend = pair.drop_host_messages(gateway.name)
    report.eventually("the underlay drops heartbeats: status names that path", gateway.conditions, has(_LOST))
    report.eventually("and the one that is left", lambda: gateway.said("status"), contains("if the management network fails"))
    mend()
    report.check("and both findings end with the fault", _is_well(pair), gateway.reasons())


def _switch(report, pair):
    (old, new), streams = _roles(pair), pair.streams
    first, stalls = streams.mark(), Stalls()
    members = (*GATEWAYS, COMPUTE, WITNESS)
    # Together: a gateway that is cut off before the others hands its VLAN over.
    pair.management.cut(*members)
    report.check("the management switch fails: the path is reported",
                 pair.gateways[old].wait_reason(_LOST) and pair.gateways[COMPUTE].wait_reason("MEMBER_SILENT") and _flows(pair),
                 pair.gateways[old].reasons())
    last = streams.delivered()
    outcomes = [streams.outcome(way, first, last) for way in streams.ways]
    check_lossless(report, "without the management network", sum(one.lost for one in outcomes), stalls.seconds(), outcomes)
    plug = pair.unplug(old)
    report.check(f"the trunk of {old} is cut too: {new} takes over", _flows(pair) and pair.forwarder() == new)
    plug()
    report.check(f"that trunk returns: {new} goes on", _flows(pair) and pair.forwarder() == new)
    targets = []

    def is_direct():
        targets.append(_unicast_targets(pair))
        return targets[-1] == {pair.fabric.legs[new].v4}
    report.eventually(f"{COMPUTE} has heard of the failure, and needs no redirect",
                      is_direct, explain=lambda: targets, seconds=_PATIENCE)
    for name in members:
        pair.management.heal(name)
    report.check("the switch returns, and so does redundancy", pair.settle() and _is_well(pair))


def _cable(report, pair):
    other, detached = _roles(pair)
    heal = pair.cut(detached)
    pair.gateways[detached].wait_reason("NO_LEADER")
    plug = pair.unplug(other)
    # For longer than arbiters acknowledge a host that has missed an assignment.
    report.check(f"{detached} has no management cable, and {other} no trunk: {detached} forwards",
                 _flows(pair, 5) and pair.forwarder() == detached, pair.gateways[detached].log(10))
    plug()
    report.check(f"the trunk returns: {other}, which follows the log, takes over",
                 wait_until(lambda: pair.forwarder() == other, _PATIENCE, 0.1) and _flows(pair), pair.gateways[other].log(10))
    heal()
    report.check("the cable returns, and so does redundancy", _is_well(pair) and _flows(pair))
