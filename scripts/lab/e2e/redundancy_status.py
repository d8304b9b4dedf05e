"""Status follows what the workers forward, and a new forwarder announces end hosts that it has not learned."""

import contextlib
import os
import pathlib
import time

from .. import numbered
from ..capture import Port
from ..expectations import contains, equals, has, lacks
from ..netns import held_up, wait_until
from ..netns import run as execute
from ..parts import Part, Tier
from ..timers import LEASE_SECONDS
from . import link_readiness, object_state
from .pair import COMPUTE, GATEWAYS, VID, VNI, WITNESS, Pair

PART = Part(tier=Tier.CI)
_SERVER, _VM = 210, 211
_RARP = 0x8035
_PROBLEMS = 12
_LINK = f"gw/{VID}"
_HOLD_SECONDS = 3 + LEASE_SECONDS


def run(report):
    report.title("Status follows the frames, and unicast follows the forwarder")
    with Pair(report) as pair:
        pair.form()
        _management_lost(report, pair)
        _stalled_worker(report, pair)
        _silent_end_hosts(report, pair)


def _on_witness(pair, *command):
    return execute(os.environ["SLUICE"], "--endpoints", f"unix:{pair.witness.socket}", *command, check=False)


def _cluster(pair):
    return pair.witness.read("cluster")


def _management_lost(report, pair):
    """The witness no longer hears the forwarder, and the other gateway does."""
    wait_until(pair.is_redundant, 30, 0.1)
    name = pair.holder()
    link_readiness.expect(pair, "all members say that the link is ready", _LINK, ("", name, VNI))
    object_state.reach(pair, name, next(other for other in GATEWAYS if other != name))
    pair.management.cut(name)
    pair.gateways[COMPUTE].wait_reason("MEMBER_SILENT")
    time.sleep(_HOLD_SECONDS)
    seen = _cluster(pair)
    report.check("the forwarder loses its management link: the witness counts one forwarder, and raises no alarm",
                 sum(member.get("forwardedVlans", 0) for member in seen["members"]) == 1
                 and "VLANS_D" not in str(seen["notes"]), seen)
    pair.management.heal(name)
    pair.settle()


def _stalled_worker(report, pair):
    """Both gateways keep their leases, and forward nothing. If only one stalled, BFD would move its VLAN."""
    def health():
        return _cluster(pair)["health"]

    wait_until(pair.is_redundant, 30, 0.1)
    with held_up(pair.gateways[GATEWAYS[0]].worker()), held_up(pair.gateways[GATEWAYS[1]].worker()):
        for name, host in pair.gateways.items():
            report.eventually(f"the gateways' workers stall: {name} reports VLANS_DOWN", host.conditions, has("VLANS_DOWN"))
        report.eventually("the witness says FAILED", health, equals("HEALTH_FAILED"))
        done = _on_witness(pair, "status", "--all-hosts")
        report.check("and names the VLAN",
                     done.returncode == _PROBLEMS and f"no gateway forwards VLAN {VID}" in done.stdout, done)
        report.eventually("`status` on the witness opens with the verdict", lambda: _on_witness(pair, "status").stdout,
                          lambda said: said.startswith(f"0 of 1 VLANs pass; {VID} is down: "))
        report.eventually("and `cluster status` with FAILED", lambda: _on_witness(pair, "cluster", "status").stdout,
                          lambda said: said.startswith("FAILED"))
        report.eventually("a trace warns of it", lambda: pair.gateways[COMPUTE].said("trace", "--in", f"p-{COMPUTE}"),
                          contains(f"VLAN {VID} of gw is `down`"))
        link_readiness.expect(pair, "the link is not ready", _LINK, ("TRUNK_DOWN", "", None), ("NO_FORWARDER", "", None))
        object_state.expect(pair, f"hosts/{GATEWAYS[1]}", "WORKER_STALLED")
        report.eventually("`get vlans` says that the VLAN has no forwarder",
                          lambda: _on_witness(pair, "get", "vlans").stdout, contains("no-forwarder"))
    report.eventually("the alarm ends with the stall", pair.gateways[COMPUTE].conditions, lacks("VLANS_DOWN"))
    report.eventually("and the witness says OK", health, equals("HEALTH_OK"))
    pair.settle()


def _silent_end_hosts(report, pair):
    """The backup hears of the server by MAC sync and never sees a frame of the VM. Then all members lose power."""
    kernel = pair.foreign_endpoint()
    wait_until(pair.is_redundant, 30, 0.1)
    old = pair.gateways[pair.holder()]
    new = next(pair.gateways[name] for name in GATEWAYS if name != old.name)
    server, machine = numbered.address(_SERVER), numbered.address(_VM)

    def sends_to(gateway):
        return kernel.learned().get(server) == pair.fabric.legs[gateway.name].address(4)

    def have_spoken():
        numbered.speak(pair.stations, "server", _SERVER, VID)
        with contextlib.closing(Port(kernel.namespace, kernel.tunnel)) as port:
            port.send(numbered.frame(_VM, 0, None, _SERVER))
        return sends_to(old) and old.macs(mac=machine)

    def are_stored():
        path = pathlib.Path(new.path("state"), "recent-macs")
        return path.exists() and server.encode() in path.read_bytes()

    start = pair.stop(new.name)
    report.eventually("a server and a VM behind an external VTEP talk while the backup is down", have_spoken)
    link_readiness.expect(pair, "the link is ready without its backup", _LINK, ("", old.name, VNI), without=[new.name])
    for name in (f"hosts/{new.name}", f"trunks/t-{new.name}"):
        object_state.expect(pair, name, "MEMBER_SILENT", without=[new.name])
    start()
    report.eventually("the backup returns and stores the server", are_stored)
    start_witness, start_new, _ = (pair.kill(name) for name in (WITNESS, new.name, old.name))
    with contextlib.closing(Port(pair.stations, "server")) as port:
        start_witness()
        start_new()
        report.eventually("after a power loss the old forwarder stays down: the VTEP sends to the new one",
                          lambda: sends_to(new), explain=kernel.learned, seconds=60)
        report.check("the switch does not hear of the VM, which may have moved meanwhile",
                     not port.recorder.wait(lambda frame: (frame.ethertype, frame.source) == (_RARP, machine), 1))
