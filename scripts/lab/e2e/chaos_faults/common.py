"""The register of the kinds of fault, and the steps that several of them take."""

import collections
import contextlib
from collections.abc import Collection

from .. import chaos_excuses as excuses
from ..pair import COMPUTE, GATEWAYS
from ..rack import HOLD_SECONDS, VIDS, Rack, sibling

Kind = collections.namedtuple("Kind", "inject weight topologies needs_xdp gap")
KINDS = {}
ONE_SWITCH, TREES = ("lease", "mlag"), ("ring", "pseudowire")
TWO_EVENTS = ("takeover", "second event")


def fault(weight, topologies=(*ONE_SWITCH, *TREES), needs_xdp=False, gap=("takeover",)):
    """Registers a kind of fault, with its number of turns in each round, and the rows of "Longest gaps" that add up for
    a stream that keeps a path."""
    def register(inject):
        KINDS[inject.__name__] = Kind(inject, weight, topologies, needs_xdp, gap)
        return inject
    return register


def other_gateway(name):
    return sibling(name) if name in GATEWAYS else GATEWAYS[0]


def ways_of_vms(rack: Rack, tenants: Collection[str] = VIDS) -> set[str]:
    """The streams from and to these tenants' VMs. Those between two switches need no gateway."""
    return {name for name, way in rack.streams.ways.items() for tenant in tenants
            if f"{tenant} VM" == way.sink or name.startswith(f"{tenant} VM ")}


def ways_to_silent_hosts(rack: Rack) -> set[str]:
    return {name for name, way in rack.streams.ways.items() if isinstance(way.to, int)}


def tenants_on_compute(rack: Rack) -> list[str]:
    return [tenant for tenant in VIDS if tenant not in rack.ON_VTEP]


@contextlib.contextmanager
def crashed(chaos, name):
    """Kills one member of a healthy rack, and the block brings it back. Only the compute host takes traffic with it."""
    rack = chaos.rack
    chaos.note(f"{name} is killed")
    if name == COMPUTE:
        with chaos.excusing(excuses.HOST_OFF, ways_of_vms(rack, tenants_on_compute(rack))):
            rack.kill(name)
            chaos.lose_vms(*tenants_on_compute(rack))
            chaos.expect_traffic_or_alarm()
            yield
    else:
        rack.kill(name)
        chaos.migrate()
        chaos.expect_traffic()
        yield


def boot(chaos, name, how="boots"):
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


def flap_trunk(chaos, name):
    chaos.note(f"the trunk of {name} is cut")
    plug = chaos.rack.unplug(name)
    chaos.migrate()
    chaos.expect_traffic()
    if chaos.chance(0.5):  # otherwise the flap is short
        chaos.expect_true_status("no-backup")
    plug()
