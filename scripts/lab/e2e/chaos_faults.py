"""The faults of `./scripts/soak chaos`. Each function injects one, says what must hold meanwhile, and repairs it."""

import collections
import concurrent.futures
import contextlib
import functools
import json
import signal

from ..busy import busy_control_thread
from ..deaf import deafen
from ..netns import LabError, wait_until
from ..port_filters import DROP_ALL, FROM_TRUNK, TO_TRUNK, drop_vlan, dropping
from .pair import COMPUTE, GATEWAYS, WITNESS
from .rack import HOLD_SECONDS, PATIENCE, ROLES, VIDS, sibling
from .two_switches import DIRECT, EAST, SWITCHES, WEST, Rstp
from .vtep_rack import TENANT

Kind = collections.namedtuple("Kind", "inject weight topologies needs_xdp gap")
KINDS = {}
_ONE_SWITCH, _TREES = ("lease", "mlag"), ("ring", "pseudowire")
_TWO_EVENTS = ("takeover", "second event")
_DIRECTIONS = {"from": (FROM_TRUNK,), "to": (TO_TRUNK,), "to and from": (FROM_TRUNK, TO_TRUNK)}


def fault(weight, topologies=(*_ONE_SWITCH, *_TREES), needs_xdp=False, gap=("takeover",)):
    """Registers a kind of fault, with its number of turns in each round, and the rows of "Longest gaps" that add up for it."""
    def register(inject):
        KINDS[inject.__name__] = Kind(inject, weight, topologies, needs_xdp, gap)
        return inject
    return register


def _other_gateway(name):
    return sibling(name) if name in GATEWAYS else GATEWAYS[0]


def _crash(chaos, name):
    """Kills one member of a healthy rack. Only the compute host takes traffic with it."""
    chaos.note(f"{name} is killed")
    chaos.rack.kill(name)
    if name == COMPUTE:
        chaos.lose_vms(*(tenant for tenant in VIDS if tenant not in chaos.rack.ON_VTEP))
        chaos.expect_traffic_or_alarm()
    else:
        chaos.migrate()
        chaos.expect_traffic()


def _boot(chaos, name, how="boots"):
    """Boots a member, at times before its management link works."""
    if chaos.chance(0.3):
        chaos.note(f"{name} {how} without management")
        heal = chaos.rack.cut(name)
        chaos.rack.boot(name)
        chaos.linger(HOLD_SECONDS, HOLD_SECONDS + 1)
        heal()
    else:
        chaos.note(f"{name} {how}")
        chaos.rack.boot(name)


def _flap_trunk(chaos, name):
    chaos.note(f"the trunk of {name} is cut")
    plug = chaos.rack.unplug(name)
    chaos.migrate()
    chaos.expect_traffic()
    if chaos.chance(0.5):  # otherwise the flap is short
        chaos.expect_true_status("no-backup")
    plug()


# Hosts.

@fault(3)
def kill(chaos):
    name = chaos.victim(WITNESS, COMPUTE)
    _crash(chaos, name)
    if name in GATEWAYS:
        chaos.expect_true_status("no-backup")
    chaos.keep_snapshot(name)
    _boot(chaos, name)


@fault(2, gap=("hand-over",))
def stop(chaos):
    name = chaos.victim(WITNESS)
    chaos.note(f"{name} stops")
    chaos.migrate()
    chaos.rack.shut_down(name)
    chaos.expect_traffic()
    chaos.keep_snapshot(name)
    _boot(chaos, name)


@fault(1, gap=_TWO_EVENTS)
def stop_without_witness(chaos):
    name = chaos.victim()
    _crash(chaos, WITNESS)
    chaos.linger(0, 2)
    chaos.note(f"{name} stops")
    chaos.rack.shut_down(name)
    chaos.expect_traffic(HOLD_SECONDS)
    for member in chaos.draw.sample((name, WITNESS), 2):
        _boot(chaos, member)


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


@fault(2, gap=_TWO_EVENTS)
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
    chaos.note(f"all voters are killed, and {' and '.join(early)} boot")
    chaos.allow_outage()
    for name in (*early, late):
        chaos.rack.kill(name)
    chaos.rack.boot(*early)
    chaos.expect_traffic()
    _boot(chaos, late)


# Cables and switches.

@fault(3)
def trunk_cable(chaos):
    _flap_trunk(chaos, chaos.victim())


@fault(2)
def underlay_cable(chaos):
    name = chaos.victim()
    chaos.note(f"the underlay of {name} is cut")
    plug = chaos.rack.isolate(name)
    chaos.expect_traffic()
    chaos.expect_true_status("no-backup")
    plug()


@fault(3)
def management_cable(chaos):
    rack, name = chaos.rack, chaos.victim(WITNESS, COMPUTE)
    direction, cut = chaos.draw.choice((("to and from", rack.cut), ("from", rack.mute), ("to", rack.deafen)))
    chaos.note(f"management traffic {direction} {name} is lost")
    heal = cut(name)
    chaos.expect_traffic(1.5)
    heal()


@fault(2, gap=_TWO_EVENTS)
def management_switch(chaos):
    chaos.note("the management switch is off")
    switch_on = chaos.rack.switch_off("management")
    chaos.expect_traffic(1.5)
    if chaos.chance(0.5):
        _flap_trunk(chaos, chaos.forwarder())
    switch_on()


def _data_switch_off(chaos, switch):
    chaos.note(f"the {switch} switch is off")
    switch_on = chaos.rack.switch_off(switch)
    chaos.expect_traffic_or_alarm()
    chaos.linger(0, 2)
    return switch_on


@fault(1)
def underlay_switch(chaos):
    switch_on = _data_switch_off(chaos, "underlay")
    switch_on()


@fault(1)
def trunk_switch(chaos):
    switch_on = chaos.move_root_port(lambda: _data_switch_off(chaos, "trunk"))
    chaos.move_root_port(switch_on)


# Ports that keep their carrier.

@contextlib.contextmanager
def _silenced(switch_port, trunk, direction):
    with contextlib.ExitStack() as repairs:
        for way in _DIRECTIONS[direction]:
            repairs.callback(deafen(*(switch_port if way == FROM_TRUNK else trunk)))
        yield


@fault(3, _ONE_SWITCH, needs_xdp=True, gap=("silent trunk",))
def silent_trunk(chaos):
    rack, name, direction = chaos.rack, chaos.victim(), chaos.draw.choice(list(_DIRECTIONS))
    chaos.note(f"frames {direction} the trunk of {name} are lost")
    is_idle = name not in rack.forwarders().values()
    with contextlib.ExitStack() as repairs:
        # Neither continuity checks nor the loss of LACP may wait for a compile.
        with busy_control_thread(rack.process(name).pid):
            repairs.enter_context(_silenced((rack.segment, name), (rack.gateways[name].namespace, "trunk"), direction))
            if not rack.flows():
                raise LabError("traffic does not return while the control thread is busy")
        chaos.expect_traffic()
        # A DF of all VLANs samples no floods, so it cannot tell a deaf backup from its own mute port.
        chaos.expect_true_status("no-backup", *(["unknown"] if is_idle and direction == "to" else []))


@fault(2, gap=("silent underlay",))
def silent_underlay(chaos):
    name, direction = chaos.victim(), chaos.draw.choice(list(_DIRECTIONS))
    chaos.note(f"underlay traffic {direction} {name} is lost")
    with dropping(chaos.rack.fabric.space, name, DROP_ALL, _DIRECTIONS[direction]):
        chaos.expect_traffic()
        chaos.expect_true_status("no-backup")


@contextlib.contextmanager
def _without_vlan(rack, port, vid):
    """Open vSwitch receives a frame before tc can drop it, but has VLANs of its own."""
    if getattr(rack, "protocol", None) is Rstp:
        rack.switches[WEST].vsctl("set", "port", port, f"trunks=0-{vid - 1},{vid + 1}-{max(VIDS.values()) + 1}")
        yield
        rack.switches[WEST].vsctl("clear", "port", port, "trunks")
    else:
        with dropping(rack.segment, port, drop_vlan(vid)):
            yield


# In the other topologies no second trunk listens, so nothing checks single VLANs.
@fault(2, ("lease", "ring"), gap=("missing VLAN",))
def missing_vlan(chaos):
    name, tenant = chaos.victim(), chaos.draw.choice(list(VIDS))
    chaos.note(f"the switch port of {name} lacks the VLAN of {tenant}")
    with _without_vlan(chaos.rack, name, VIDS[tenant]):
        chaos.expect_traffic()
        chaos.expect_true_status("no-backup")


# The external VTEP.

def _ways_of_vtep(rack):
    return {way for way in rack.streams.ways if TENANT in way.split()}


@fault(1, _ONE_SWITCH)
def vtep_reboot(chaos):
    """At times the forwarder changes meanwhile, which the VTEP misses."""
    rack = chaos.rack
    name = rack.forwarders()[TENANT]
    chaos.note("the VTEP is off")
    rack.fabric.set_link(rack.vtep.leg.name, up=False)
    chaos.expect_traffic_except(_ways_of_vtep(rack), is_visible=True)
    if chaos.chance(0.5):
        chaos.note(f"{name} is drained and returns")
        rack.change(sibling(name), "drain", name)
        rack.change(sibling(name), "undrain", name)
    rack.vtep.run_script()
    rack.fabric.set_link(rack.vtep.leg.name, up=True)


@fault(1, _ONE_SWITCH)
def vtep_forgets(chaos):
    chaos.note("the VTEP runs its script again, and floods until it has learned")
    chaos.rack.vtep.run_script()


@fault(1, _ONE_SWITCH, gap=("takeover", "missed announcement"))
def vtep_misses(chaos):
    """The VTEP keeps its entries, and receives none of the first announcements."""
    rack = chaos.rack
    name, is_drained = rack.forwarders()[TENANT], chaos.chance(0.5)
    chaos.note(f"the VTEP receives nothing while {name} is {'drained' if is_drained else 'killed'}")
    chaos.judge.pathless = _ways_of_vtep(rack)
    with dropping(rack.fabric.space, rack.vtep.leg.name, DROP_ALL, (TO_TRUNK,)):
        if is_drained:
            rack.change(sibling(name), "drain", name)
        else:
            rack.kill(name)
        chaos.linger(2.5, 3)
    chaos.expect_traffic()
    if is_drained:
        rack.change(sibling(name), "undrain", name)
    else:
        rack.boot(name)


@fault(2, _ONE_SWITCH)
def vtep_slip(chaos):
    rack, through = chaos.rack, chaos.draw.choice(GATEWAYS)
    subject, slip, repair = chaos.draw.choice(((f"bridges/{TENANT}", "vni=77", f"vni={rack.vnis[TENANT]}"),
                                               (f"tunnels/{rack.vtep.leg.name}", f"bridges-={TENANT}", f"bridges+={TENANT}")))
    chaos.note(f"{subject} gets {slip}")
    rack.change(through, "set", subject, slip)
    chaos.expect_traffic_or_alarm()
    rack.change(through, "set", subject, repair)


# Spanning tree.

@fault(3, _TREES)
def direct_cable(chaos):
    chaos.note("the cable between the switches is cut")
    plug = chaos.move_root_port(lambda: chaos.rack.pull((WEST, DIRECT)))
    chaos.expect_traffic()
    chaos.expect_true_status("redundant", "no-backup")
    chaos.move_root_port(plug)


@fault(2, _TREES)
def one_switch(chaos):
    switch = chaos.draw.choice(SWITCHES)
    chaos.note(f"the {switch} switch is off")
    switch_on = chaos.move_root_port(lambda: chaos.rack.switch_off(switch))
    chaos.expect_traffic_except({way for way in chaos.rack.streams.ways if switch in way.split()})
    chaos.move_root_port(switch_on)


@fault(2, ("ring",))
def one_trunk(chaos):
    name, switch = chaos.victim(), chaos.draw.choice(SWITCHES)
    chaos.note(f"the {switch} trunk of {name} is cut")
    plug = chaos.rack.pull((switch, name))
    chaos.expect_traffic()
    chaos.linger(0, 2 * chaos.rack.protocol.OPEN_SECONDS)
    plug()


def _silent_tree_port(chaos, switch, name, direction):
    chaos.note(f"frames {direction} the {switch} trunk of {name} are lost")
    with contextlib.ExitStack() as repairs, _silenced(*chaos.rack.ends(switch, name), direction):
        chaos.linger(0, 2 * chaos.rack.protocol.AGE_SECONDS)
        chaos.expect_traffic()
        # The blocked port has opened unseen. Any cable that now healed with its carrier up would close a loop.
        if (switch, direction) == (EAST, "to and from"):
            chaos.note("the cable is replaced")
            repairs.callback(chaos.rack.pull((switch, name)))
            chaos.linger(1, 2)


@fault(2, ("ring",), needs_xdp=True, gap=("silent trunk",))
def one_way_ring(chaos):
    """Only towards the root. A plain cable that loses the root's BPDUs makes a loop too."""
    switch, direction = chaos.draw.choice(((WEST, "from"), (EAST, "to")))
    _silent_tree_port(chaos, switch, chaos.victim(), direction)


@fault(3, ("pseudowire",), needs_xdp=True, gap=("silent trunk",))
def one_way_pseudowire(chaos):
    """Not towards the only open port, where neither the tree nor a gateway can see the loss."""
    switch, direction = chaos.draw.choice([(one, way) for one in SWITCHES for way in _DIRECTIONS if (one, way) != (WEST, "from")])
    _silent_tree_port(chaos, switch, GATEWAYS[SWITCHES.index(switch)], direction)


@fault(2, ("pseudowire",))
def gateways_apart(chaos):
    chaos.note("the gateways lose each other on the underlay")
    join = chaos.rack.separate()
    chaos.linger(0, 2 * chaos.rack.protocol.AGE_SECONDS)
    chaos.expect_traffic()
    join()


# Disks.

@fault(2, gap=_TWO_EVENTS)
def old_disk(chaos):
    rack, name = chaos.rack, chaos.victim(WITNESS, COMPUTE)
    snapshot = chaos.draw.choice(chaos.snapshots[name])
    is_member = snapshot.joins == rack.joins[name]
    chaos.writer.exclude(name)
    _crash(chaos, name)
    # Raft cannot keep a write that only one other voter has when this one forgets it. A commit without it closes that window.
    with chaos.writer.paused:
        rack.change(_other_gateway(name), "set", "gatewayBridges/gw", f"description=mark-{chaos.draw.getrandbits(32)}")
    rack.disks[name].restore(snapshot.folder)
    _boot(chaos, name, "boots from an earlier disk" if is_member else "boots from the disk of a removed member")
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
        rack.reinstall(name, _other_gateway(name))
        chaos.keep_snapshot(name)


@fault(1, gap=_TWO_EVENTS)
def empty_disk(chaos):
    rack, name = chaos.rack, chaos.victim(WITNESS)
    chaos.writer.exclude(name)
    _crash(chaos, name)
    rack.lose_state(name)
    _boot(chaos, name, "boots with no state folder")
    chaos.expect_traffic(HOLD_SECONDS + 0.5)
    chaos.note("it is removed and joins again")
    rack.remove(name, _other_gateway(name))
    rack.join(name, _other_gateway(name))
    chaos.keep_snapshot(name)


@fault(2, gap=_TWO_EVENTS)
def full_disk(chaos):
    rack, voter = chaos.rack, chaos.draw.choice((*GATEWAYS, WITNESS))
    name = chaos.draw.choice((rack.leader() or voter, voter))
    mebibytes = chaos.draw.choice((0, 8))
    chaos.note(f"{name} has {mebibytes} MiB free")
    rack.disks[name].fill(mebibytes << 20)
    chaos.linger(0, 1.5)
    first = chaos.forwarder()
    for gateway in (first, sibling(first)):
        _flap_trunk(chaos, gateway)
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
        chaos.rack.kill(name)
        chaos.expect_traffic_or_alarm()
        _boot(chaos, name)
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
    survivor, lost = _lose_majority(chaos)
    chaos.note(f"{survivor} forwards alone")
    chaos.rack.change(survivor, "cluster", "forward-alone")
    chaos.expect_traffic()
    for name in lost:
        _boot(chaos, name)


@fault(1)
def new_cluster(chaos):
    rack = chaos.rack
    # This recovery keeps only the writes that have reached the survivor.
    chaos.writer.exclude(*ROLES)
    chaos.expect_writes()
    survivor, lost = _lose_majority(chaos)
    chaos.note(f"{survivor} founds a new cluster")
    rack.found_anew(survivor)
    rack.reinstall(COMPUTE, survivor)
    # No running host has seen any silent host, and a switch may still have one on its old port.
    chaos.lose_vms(*VIDS)
    rack.introduce_silent_hosts()
    chaos.expect_traffic()
    chaos.note("the old majority boots")
    rack.boot(*lost)
    chaos.linger(2 * HOLD_SECONDS, 3 * HOLD_SECONDS)
    chaos.expect_traffic_or_alarm()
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
    through = _other_gateway(name)
    one, other = tenants = chaos.draw.sample([one for one in VIDS if one not in rack.ON_VTEP], 2)
    chaos.note(f"{name} loses management")
    with chaos.writer.paused:
        heal = rack.cut(name)
        chaos.linger(0, 2)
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
