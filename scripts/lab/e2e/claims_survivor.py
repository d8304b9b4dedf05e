"""Rule CL5 of docs/design/claims.md: one gateway forwards without a majority, and an end host's claims do not stop it."""

import contextlib
import time

from ..capture import Port
from ..netns import wait_until
from ..parts import Part, Tier
from ..timers import Stalls, check_lossless
from ..wire import mac_bytes
from .pair import COMPUTE, GATEWAYS, WITNESS
from .rack import HOLD_SECONDS, PATIENCE, Rack

PART = Part(tier=Tier.CI)
SURVIVOR, LOST = GATEWAYS
# From bridge-model/failover/src/claims/format.rs.
_MAGIC = b"SLCL\x01"
_RUN_OFFSET, _STAMP_OFFSET = 7, 15
_END_HOST = mac_bytes("52:54:00:00:0f:01")


def run(report):
    report.title("One gateway is left")
    with Rack(report) as rack:
        rack.form()
        with contextlib.closing(Port(rack.segment, LOST)) as trunk:
            def recorded():
                return [frame for frame in trunk.recorder.routine.copy() if _MAGIC in frame]
            rack.check(f"CL1: {LOST} forwards, and sends claims into its trunk",
                       wait_until(lambda: len(recorded()) >= 4 and LOST in rack.forwarders().values(), PATIENCE, 0.1))
            claims = recorded()[:4]
        _orderly_stop(rack)
        _forward_alone(rack)
        _false_claims(rack, claims)
        _others_boot(rack)


def _orderly_stop(rack):
    rack.kill(WITNESS)
    rack.shut_down(LOST)
    rack.check(f"CL5: the witness is down and {LOST} stops in order: {SURVIVOR} forwards",
               rack.forwards_all(SURVIVOR, HOLD_SECONDS + 1))


def _forward_alone(rack):
    rack.kill(SURVIVOR)
    rack.boot(SURVIVOR)
    rack.check("after a power loss it boots alone, and forwards nothing", rack.stays_down(HOLD_SECONDS + 0.5))
    rack.change(SURVIVOR, "cluster", "forward-alone")
    rack.check("CL5: `cluster forward-alone` opens all VLANs, and status says so",
               rack.forwards_all(SURVIVOR) and rack.gateways[SURVIVOR].wait_reason("FORWARDING_ALONE"))
    rack.change(SURVIVOR, "cluster", "forward-alone", "--undo")
    rack.check("`--undo` closes them", rack.stays_down(0.5))
    rack.change(SURVIVOR, "cluster", "forward-alone")
    rack.kill(SURVIVOR)
    rack.boot(SURVIVOR)
    rack.check("the command survives a restart", rack.forwards_all(SURVIVOR, 1))
    rack.kill(COMPUTE)
    is_last = wait_until(lambda: any(COMPUTE in name for _, name in rack.gateways[SURVIVOR].reasons()), PATIENCE, 0.3)
    time.sleep(HOLD_SECONDS)
    rack.change(SURVIVOR, "cluster", "forward-alone", "--undo")
    rack.check("and works when every BFD peer is dead",
               is_last and rack.ask(SURVIVOR, "cluster", "forward-alone").returncode == 0)
    rack.boot(COMPUTE)
    rack.check("a compute host that boots finds the survivor", rack.flows())


def _with_field(frame, offset, value):
    at = frame.index(_MAGIC) + offset
    return frame[:at] + value.to_bytes(8, "big") + frame[at + 8:]


def _false_claims(rack, claims):
    """The recorded claims are of a leased, older process, so each would outrank the survivor if it were believed."""
    first, stalls = rack.streams.mark(), Stalls()
    with contextlib.closing(Port(rack.stations, "server")) as server:
        def is_reported():
            for claim in claims:
                replayed = claim[:6] + _END_HOST + claim[12:]
                renewed = _with_field(replayed, _STAMP_OFFSET, time.time_ns())
                for frame in (replayed, renewed, _with_field(renewed, _RUN_OFFSET, 1)):
                    server.send(frame)
            return rack.messages(SURVIVOR, "CLAIM_UNVERIFIED")
        rack.check("an end host replays and forges claims, which are reported", wait_until(is_reported, PATIENCE, 0.2))
    rack.check(f"{SURVIVOR} still forwards alone", rack.forwards_all(SURVIVOR) and rack.messages(SURVIVOR, "FORWARDING_ALONE"))
    check_lossless(rack.report, "false claims", rack.lost(first), stalls.seconds())


def _others_boot(rack):
    """At first they form a majority that cannot reach the survivor's management address."""
    heal = rack.cut(SURVIVOR)
    rack.boot(LOST, WITNESS)
    rack.check(f"CL3: {LOST} and the witness boot, and no VLAN gets a second forwarder", rack.flows(2 * HOLD_SECONDS))
    heal()
    rack.wait_redundant()
    rack.check("CL6: forwarding alone ends by itself", not rack.messages(SURVIVOR, "FORWARDING_ALONE") and rack.flows())
