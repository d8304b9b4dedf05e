"""Faults of cables, switches, the external VTEP and the spanning tree."""

import contextlib

from ...busy import busy_control_thread
from ...deaf import deafen
from ...netns import LabError
from ...port_filters import DROP_ALL, FROM_TRUNK, TO_TRUNK, drop_vlan, dropping
from .. import chaos_excuses as excuses
from ..pair import COMPUTE, GATEWAYS, WITNESS
from ..rack import VIDS, sibling
from ..two_switches import DIRECT, EAST, SWITCHES, WEST, Rstp
from ..vtep_rack import TENANT
from .common import ONE_SWITCH, TREES, TWO_EVENTS, fault, flap_trunk, ways_of_vms

_DIRECTIONS = {"from": (FROM_TRUNK,), "to": (TO_TRUNK,), "to and from": (FROM_TRUNK, TO_TRUNK)}


# Cables and switches.

@fault(3)
def trunk_cable(chaos):
    flap_trunk(chaos, chaos.victim())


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


@fault(2, gap=TWO_EVENTS)
def management_switch(chaos):
    chaos.note("the management switch is off")
    switch_on = chaos.rack.switch_off("management")
    chaos.expect_traffic(1.5)
    if chaos.chance(0.5):
        flap_trunk(chaos, chaos.forwarder())
    switch_on()


def _data_switch_off(chaos, switch):
    chaos.note(f"the {switch} switch is off")
    switch_on = chaos.rack.switch_off(switch)
    chaos.expect_traffic_or_alarm()
    chaos.linger(0, 2)
    return switch_on


@fault(1)
def underlay_switch(chaos):
    with chaos.excusing(excuses.NO_NETWORK, ways_of_vms(chaos.rack)):
        switch_on = _data_switch_off(chaos, "underlay")
        switch_on()


@fault(1)
def trunk_switch(chaos):
    with chaos.excusing(excuses.NO_NETWORK, chaos.rack.streams.ways):
        switch_on = chaos.move_root_port(lambda: _data_switch_off(chaos, "trunk"))
        chaos.move_root_port(switch_on)


# Ports that keep their carrier.

@contextlib.contextmanager
def _silenced(switch_port, trunk, direction):
    with contextlib.ExitStack() as repairs:
        for way in _DIRECTIONS[direction]:
            repairs.callback(deafen(*(switch_port if way == FROM_TRUNK else trunk)))
        yield


@fault(3, ONE_SWITCH, needs_xdp=True, gap=("silent trunk",))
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
        chaos.expect_true_status(*excuses.verdicts_on_silent_trunk(is_deaf_backup=is_idle and direction == "to"))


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

@fault(1, ONE_SWITCH)
def vtep_reboot(chaos):
    """At times the forwarder changes meanwhile, which the VTEP misses."""
    rack = chaos.rack
    name = rack.forwarders()[TENANT]
    chaos.note("the VTEP is off")
    with chaos.excusing(excuses.VTEP_OFF, ways_of_vms(rack, [TENANT])):
        rack.fabric.set_link(rack.vtep.leg.name, up=False)
        chaos.expect_traffic_or_alarm()
        if chaos.chance(0.5):
            chaos.note(f"{name} is drained and returns")
            rack.change(sibling(name), "drain", name)
            rack.change(sibling(name), "undrain", name)
        rack.vtep.run_script()
        rack.fabric.set_link(rack.vtep.leg.name, up=True)


@fault(1, ONE_SWITCH)
def vtep_forgets(chaos):
    chaos.note("the VTEP runs its script again, and floods until it has learned")
    with chaos.excusing(excuses.VTEP_OFF, ways_of_vms(chaos.rack, [TENANT])):
        chaos.rack.vtep.run_script()


@fault(1, ONE_SWITCH)
def vtep_misses(chaos):
    """The VTEP keeps its entries, and receives none of the first announcements."""
    rack = chaos.rack
    name, is_drained = rack.forwarders()[TENANT], chaos.chance(0.5)
    chaos.note(f"the VTEP receives nothing while {name} is {'drained' if is_drained else 'killed'}")
    with (chaos.excusing(excuses.VTEP_DEAF, ways_of_vms(rack, [TENANT])),
          chaos.excusing(excuses.VTEP_NOT_TOLD, [f"{TENANT} VM to server"]),
          dropping(rack.fabric.space, rack.vtep.leg.name, DROP_ALL, (TO_TRUNK,))):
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


@fault(2, ONE_SWITCH)
def vtep_slip(chaos):
    rack, through = chaos.rack, chaos.draw.choice(GATEWAYS)
    subject, slip, repair = chaos.draw.choice(((f"bridges/{TENANT}", "vni=77", f"vni={rack.vnis[TENANT]}"),
                                               (f"tunnels/{rack.vtep.leg.name}", f"bridges-={TENANT}", f"bridges+={TENANT}")))
    chaos.note(f"{subject} gets {slip}")
    with chaos.excusing(excuses.VTEP_LEFT_OUT, ways_of_vms(rack, [TENANT])):
        rack.change(through, "set", subject, slip)
        chaos.expect_traffic_or_alarm()
    rack.change(through, "set", subject, repair)


# Spanning tree.

@fault(3, TREES)
def direct_cable(chaos):
    chaos.note("the cable between the switches is cut")
    plug = chaos.move_root_port(lambda: chaos.rack.pull((WEST, DIRECT)))
    chaos.expect_traffic()
    chaos.expect_true_status("redundant", "no-backup")
    chaos.move_root_port(plug)


@fault(2, TREES)
def one_switch(chaos):
    switch = chaos.draw.choice(SWITCHES)
    chaos.note(f"the {switch} switch is off")
    with chaos.excusing(excuses.SWITCH_OFF, {way for way in chaos.rack.streams.ways if switch in way.split()}):
        switch_on = chaos.move_root_port(lambda: chaos.rack.switch_off(switch))
        chaos.expect_traffic_or_alarm()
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
