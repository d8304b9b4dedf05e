"""Faults of what the cluster stores: its disks, its membership and the site."""

import concurrent.futures
import contextlib
import json

from ...netns import LabError, wait_until
from .. import chaos_excuses as excuses
from ..pair import COMPUTE, GATEWAYS, WITNESS
from ..rack import HOLD_SECONDS, PATIENCE, ROLES, VIDS, sibling
from .common import (
    TWO_EVENTS,
    boot,
    crashed,
    fault,
    flap_trunk,
    other_gateway,
    tenants_on_compute,
    ways_of_vms,
    ways_to_silent_hosts,
)

# Disks.

@fault(2, gap=TWO_EVENTS)
def old_disk(chaos):
    rack, name = chaos.rack, chaos.victim(WITNESS, COMPUTE)
    snapshot = chaos.draw.choice(chaos.snapshots[name])
    is_member = snapshot.joins == rack.joins[name]
    chaos.writer.exclude(name)
    with crashed(chaos, name):
        # Raft cannot keep a write that only one other voter has when this one forgets it. A commit without it closes that window.
        with chaos.writer.paused:
            rack.change(other_gateway(name), "set", "gatewayBridges/gw", f"description=mark-{chaos.draw.getrandbits(32)}")
        rack.disks[name].restore(snapshot.folder)
        boot(chaos, name, "boots from an earlier disk" if is_member else "boots from the disk of a removed member")
        if name in GATEWAYS:
            chaos.expect_traffic(HOLD_SECONDS + 0.5)
        # The only voter elects itself. Unless it hears the real leader first, it has diverged and must say so.
        if is_member and snapshot.lacks_witness:
            def has_diverged():
                return rack.messages(name, "LOG_DIVERGED")
            if not wait_until(lambda: has_diverged() or rack.obstacle() is None, PATIENCE, 0.4):
                raise LabError("it neither catches up nor reports LOG_DIVERGED")
            is_member = not has_diverged()
        if not is_member:
            chaos.note("it is reinstalled")
            rack.reinstall(name, other_gateway(name))
            chaos.keep_snapshot(name)


@fault(1, gap=TWO_EVENTS)
def empty_disk(chaos):
    rack, name = chaos.rack, chaos.victim(WITNESS)
    chaos.writer.exclude(name)
    with crashed(chaos, name):
        rack.lose_state(name)
        boot(chaos, name, "boots with no state folder")
    chaos.expect_traffic(HOLD_SECONDS + 0.5)
    chaos.note("it is removed and joins again")
    rack.remove(name, other_gateway(name))
    rack.join(name, other_gateway(name))
    chaos.keep_snapshot(name)


@fault(2, gap=TWO_EVENTS)
def full_disk(chaos):
    rack, voter = chaos.rack, chaos.draw.choice((*GATEWAYS, WITNESS))
    name = chaos.draw.choice((rack.leader() or voter, voter))
    mebibytes = chaos.draw.choice((0, 8))
    chaos.note(f"{name} has {mebibytes} MiB free")
    rack.disks[name].fill(mebibytes << 20)
    chaos.linger(0, 1.5)
    first = chaos.forwarder()
    for gateway in (first, sibling(first)):
        flap_trunk(chaos, gateway)
    chaos.expect_traffic()
    rack.disks[name].empty()


# Membership.

def _crash_during(chaos, operation, longest):
    """Kills a gateway at a random moment of an operation, and boots it. Returns whether the operation succeeded."""
    name = chaos.draw.choice(GATEWAYS)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(operation)
        chaos.linger(0, chaos.draw.choice((0.3, longest)))
        chaos.note(f"{name} is killed")
        with chaos.excusing(excuses.NO_MAJORITY, ways_of_vms(chaos.rack)):
            chaos.rack.kill(name)
            chaos.expect_traffic_or_alarm()
            boot(chaos, name)
        try:
            running.result()
        except LabError:
            return False
    return True


@fault(1)
def crash_while_shrinking(chaos):
    rack, through = chaos.rack, chaos.draw.choice(GATEWAYS)
    chaos.note("the witness is being removed")
    _crash_during(chaos, lambda: rack.ask(through, "cluster", "remove", WITNESS, "--yes", seconds=5), 4)
    rack.remove(WITNESS, through)
    chaos.expect_traffic()
    chaos.note("a new witness joins")
    rack.reinstall(WITNESS, through)


@fault(1)
def crash_while_forming(chaos):
    rack, through = chaos.rack, chaos.draw.choice(GATEWAYS)
    chaos.note("the witness is removed")
    rack.remove(WITNESS, through)
    rack.shut_down(WITNESS)
    rack.lose_state(WITNESS)
    rack.boot(WITNESS)
    chaos.expect_traffic(2 * HOLD_SECONDS)
    # Later faults can then boot from a disk that knows no arbiters.
    chaos.keep_snapshot(through, lacks_witness=True)
    chaos.note("a new one is joining")
    if not _crash_during(chaos, lambda: rack.join(WITNESS, through), 3):
        chaos.note("the join has failed and is repeated")
        rack.reinstall(WITNESS, through)


# Recovery by hand.

def _lose_majority(chaos):
    """Returns the surviving gateway, and the lost voters in the order in which they will boot."""
    survivor = chaos.draw.choice(GATEWAYS)
    lost = chaos.draw.sample((sibling(survivor), WITNESS), 2)
    chaos.note(f"{' and '.join(lost)} are killed")
    for name in lost:
        chaos.rack.kill(name)
    chaos.expect_traffic_or_alarm()
    return survivor, lost


@fault(1)
def forward_alone(chaos):
    with chaos.excusing(excuses.NO_MAJORITY, ways_of_vms(chaos.rack)):
        survivor, lost = _lose_majority(chaos)
    chaos.note(f"{survivor} forwards alone")
    chaos.rack.change(survivor, "cluster", "forward-alone")
    chaos.expect_traffic()
    for name in lost:
        boot(chaos, name)


@fault(1)
def new_cluster(chaos):
    rack = chaos.rack
    # This recovery keeps only the writes that have reached the survivor.
    chaos.writer.exclude(*ROLES)
    chaos.expect_writes()
    with chaos.excusing(excuses.NEVER_SEEN, ways_to_silent_hosts(rack) & ways_of_vms(rack)):
        with chaos.excusing(excuses.NO_MAJORITY, ways_of_vms(rack)):
            survivor, lost = _lose_majority(chaos)
            chaos.note(f"{survivor} founds a new cluster")
            rack.found_anew(survivor)
        with chaos.excusing(excuses.HOST_OFF, ways_of_vms(rack, tenants_on_compute(rack))):
            rack.reinstall(COMPUTE, survivor)
        chaos.lose_vms(*VIDS)
        rack.introduce_silent_hosts()
    chaos.expect_traffic()
    chaos.note("the old majority boots")
    with chaos.excusing(excuses.OLD_MAJORITY, ways_of_vms(rack)):
        rack.boot(*lost)
        chaos.linger(2 * HOLD_SECONDS, 3 * HOLD_SECONDS)
        chaos.expect_traffic_or_alarm()
        for name in lost:
            rack.shut_down(name)
    chaos.note("it is reinstalled")
    for name in lost:
        rack.reinstall(name, survivor)
    rack.change(survivor, "apply", "-f", "-", text=rack.document())
    for name in ROLES:
        chaos.keep_snapshot(name)


# Tenants.

@fault(2)
def vni_reuse(chaos):
    rack, name = chaos.rack, chaos.draw.choice((COMPUTE, chaos.forwarder()))
    through = other_gateway(name)
    one, other = tenants = chaos.draw.sample(tenants_on_compute(rack), 2)
    chaos.note(f"{name} loses management")
    with contextlib.ExitStack() as repairs:
        with chaos.writer.paused:
            heal = rack.cut(name)
            chaos.linger(0, 2)
            repairs.enter_context(chaos.excusing(excuses.VNI_REUSED, ways_of_vms(rack, tenants)))
            if chaos.chance(0.5):
                chaos.lose_vms(*tenants)
                chaos.note(f"{one} and {other} are deleted")
                rack.change(through, "delete", "--allow-missing", *(
                    path for tenant in tenants
                    for path in (f"accessPorts/{tenant}", f"vlanLinks/gw/{VIDS[tenant]}", f"bridges/{tenant}")))
            chaos.note(f"{one} and {other} get each other's VNI")
            rack.vnis[one], rack.vnis[other] = rack.vnis[other], rack.vnis[one]
            rack.change(through, "apply", "-f", "-", text=json.dumps(rack.tenants(*tenants)))
        chaos.expect_traffic_or_alarm()
        heal()
