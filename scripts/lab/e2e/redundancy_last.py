"""One gateway is out, and stays out, while something passing happens to the other: the last one has to come back by itself.

By default in mode `lease`, with one pair of faults. With SLUICE_LAB_PAIRS=all, as ./scripts/soak last has it, in every mode and
with every pair.
"""

import itertools
import os
import time

from ..netns import wait_until
from ..parts import Part, Tier, Weight
from ..timers import LEASE_SECONDS
from .pair import GATEWAYS, Pair
from .redundancy_joined import Joined
from .redundancy_lease import LASTS
from .redundancy_mlag import Bond

PART = Part(weight=Weight.HEAVY, command="soak last", tier=Tier.LONG)
ALL = os.environ.get("SLUICE_LAB_PAIRS") == "all"
_MODES = {"lease": Pair, "mlag": Bond, "stp-transparent": Joined}
_LASTING = {"is dead": Pair.kill, "has no trunk": Pair.unplug, "is drained": Pair.drain,
            "is cut off from the cluster": Pair.partition, "has no underlay": Pair.isolate}
_PASSING = {"loses its trunk": Pair.unplug, "stands still": lambda pair, name: pair.pause(name, 0.3 + LEASE_SECONDS), "is killed": Pair.kill,
            "is cut off from the cluster": Pair.partition, "loses its underlay": Pair.isolate}
_PATIENCE = 30  # seconds: for a start, an election, and a spanning tree's change of mind


def run(report):
    count = None if ALL else 1
    for mode, kind in itertools.islice(_MODES.items(), count):
        report.title(f"The last gateway of two, in mode {mode}")
        with kind(report) as pair:
            pair.form()
            pair.watch()
            report.check("the streams pass", pair.settle())
            faults = itertools.islice(itertools.product(_LASTING, _PASSING), count)
            for names, (lasting, passing) in zip(itertools.cycle((GATEWAYS, GATEWAYS[::-1])), faults):
                _comes_back(report, pair, names, lasting, passing)
            if ALL:
                _blackholed(report, pair)


def _flows(pair, lasting):
    return pair.streams.wait_flow(lasting, _PATIENCE, pair.streams.mark())


def _comes_back(report, pair, names, lasting, passing):
    (gone, last), streams = names, pair.streams
    first = streams.mark()
    bring_back = _LASTING[lasting](pair, gone)
    is_alone = pair.gateways[last].wait_reason("SINGLE_FAILURE") and _flows(pair, 0.5)
    mend = _PASSING[passing](pair, last)
    time.sleep(LASTS)
    mend()
    is_back = _flows(pair, 0.2)
    report.check(f"{gone} {lasting}, and {last} {passing} for a moment: it forwards again",
                 is_alone and is_back, pair.gateways[last].log(15))
    bring_back()
    is_whole = pair.settle() and wait_until(pair.is_redundant, _PATIENCE, 0.1)
    outcomes = {way: streams.outcome(way, first) for way in streams.ways}
    report.check(f"{gone} returns, and no frame came twice",
                 is_whole and all(outcome.once for outcome in outcomes.values()), outcomes)


def _blackholed(report, pair):
    """Carrier and no way: only BFD can tell. It comes last, since tunnels are slow to return from it."""
    name = pair.holder(10) or GATEWAYS[0]  # in mode `mlag` both forward
    pair.blackhole(name)
    is_alone = pair.gateways[name].wait_peers(*(set(pair.gateways) - {name}), state="STATE_DOWN", seconds=_PATIENCE)
    report.check(f"the underlay of {name} leads to nobody: the other gateway forwards", is_alone and _flows(pair, 1),
                 pair.gateways[name].log(15))
