"""The switches of `two_switches` with a plain cable in place of the gateways, to compare what a repair costs."""

import time
from collections.abc import Iterable

from ..netns import Lab, LabError, set_link, wait_until
from ..tally import Place, Tally, Way
from .pair import GATEWAYS
from .rack import PATIENCE
from .two_switches import DIRECT, EAST, STATION, SWITCHES, WEST, RingRack, Rstp, Stp, make_switch

CABLE = GATEWAYS[0]
_VID = 101


def repair_gaps(protocol: type[Stp | Rstp], faults: Iterable[tuple[str, ...]]) -> dict[tuple[str, ...], float]:
    """For each set of cables that is pulled: the servers' longest gap after they are plugged in again."""
    with Lab() as lab:
        stations, spaces = lab.quiet_namespace("stations"), {name: lab.quiet_namespace(name) for name in SWITCHES}
        for name, space in spaces.items():
            lab.veth((stations, name), (space, STATION))
        for cable in (DIRECT, CABLE):
            lab.veth((spaces[WEST], cable), (spaces[EAST], cable))
        west, east = (make_switch(lab, protocol, name, space, (DIRECT, CABLE)) for name, space in spaces.items())
        ways = {source: Way((stations, source), _VID, sink, to=sink) for source, sink in (SWITCHES, SWITCHES[::-1])}
        streams = Tally(lab, "streams", ways, {name: Place(stations, name, _VID) for name in SWITCHES}, RingRack.PER_SECOND)

        def settle() -> None:
            def is_whole() -> bool:
                return [*west.states().values(), *east.states().values()] == [*["forwarding"] * 3, "alternate"]
            if not (wait_until(is_whole, PATIENCE, 0.5) and streams.wait_flow(1, PATIENCE, streams.mark())):
                raise LabError(f"the tree does not settle with plain cables: {west.states()}, {east.states()}")

        def measure(cables: tuple[str, ...]) -> float:
            for cable in cables:
                set_link(spaces[WEST], cable, up=False)
            time.sleep(protocol.AGE_SECONDS)
            first = streams.mark()
            for cable in cables:
                set_link(spaces[WEST], cable, up=True)
            settle()
            return streams.longest_loss(ways, first)
        settle()
        return {cables: measure(cables) for cables in faults}
