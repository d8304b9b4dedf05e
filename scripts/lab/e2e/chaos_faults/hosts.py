"""Members that die, stop, stall or are drained."""

import functools
import signal

from .. import chaos_excuses as excuses
from ..pair import COMPUTE, GATEWAYS, WITNESS
from ..rack import HOLD_SECONDS, sibling
from .common import TWO_EVENTS, boot, crashed, fault, ways_of_vms


@fault(3)
def kill(chaos):
    name = chaos.victim(WITNESS, COMPUTE)
    with crashed(chaos, name):
        if name in GATEWAYS:
            chaos.expect_true_status("no-backup")
        chaos.keep_snapshot(name)
        boot(chaos, name)


@fault(2, gap=("hand-over",))
def stop(chaos):
    name = chaos.victim(WITNESS)
    chaos.note(f"{name} stops")
    chaos.migrate()
    chaos.rack.shut_down(name)
    chaos.expect_traffic()
    chaos.keep_snapshot(name)
    boot(chaos, name)


@fault(1, gap=TWO_EVENTS)
def stop_without_witness(chaos):
    name = chaos.victim()
    with crashed(chaos, WITNESS):
        chaos.linger(0, 2)
        chaos.note(f"{name} stops")
        chaos.rack.shut_down(name)
        chaos.expect_traffic(HOLD_SECONDS)
        for member in chaos.draw.sample((name, WITNESS), 2):
            boot(chaos, member)


@fault(3)
def stall(chaos):
    name = chaos.victim(WITNESS)
    chaos.note(f"{name} stalls")
    process = chaos.rack.process(name)
    process.send_signal(signal.SIGSTOP)
    try:
        chaos.linger(0.1, 1)
        if chaos.chance(0.5):
            chaos.expect_traffic()
    finally:
        process.send_signal(signal.SIGCONT)


@fault(3, gap=("hand-over",))
def drain(chaos):
    name = chaos.victim()
    chaos.note(f"{name} is drained")
    chaos.migrate()
    chaos.rack.change(sibling(name), "drain", name)
    chaos.expect_traffic()
    chaos.expect_true_status("no-backup")
    chaos.rack.change(sibling(name), "undrain", name)


@fault(2, gap=TWO_EVENTS)
def just_after_a_start(chaos):
    """The second event does not wait for redundancy."""
    rack, name = chaos.rack, chaos.victim()
    other, event = sibling(name), chaos.draw.choice(("stops", "is drained", "loses its trunk"))
    chaos.note(f"{other} restarts")
    rack.shut_down(other)
    rack.boot(other)
    chaos.linger(0, chaos.draw.choice((0.2, HOLD_SECONDS)))
    chaos.note(f"{name} {event}")
    if event == "stops":
        rack.shut_down(name)
        repair = functools.partial(rack.boot, name)
    elif event == "is drained":
        rack.change(other, "drain", name)
        repair = functools.partial(rack.change, other, "undrain", name)
    else:
        repair = rack.unplug(name)
    chaos.expect_traffic()
    repair()


@fault(1)
def power_loss(chaos):
    *early, late = chaos.draw.sample((*GATEWAYS, WITNESS), 3)
    chaos.prepare_power_loss()
    chaos.note(f"all voters are killed, and {' and '.join(early)} boot")
    with chaos.excusing(excuses.NO_MAJORITY, ways_of_vms(chaos.rack)):
        for name in (*early, late):
            chaos.rack.kill(name)
        chaos.rack.boot(*early)
    chaos.expect_traffic()
    boot(chaos, late)
