"""A gateway that is lost for good is removed, and another one joins in its place: as docs/operate/recovery.md#members has it, and
until that one takes over from the first.

Until it has joined two members are left that may vote, and nobody guards leases: so it is again when the witness is
removed in the end. Whoever forwards goes on.
"""

import os
import shutil

from ..expectations import lacks
from ..netns import wait_until
from ..parts import IS_THOROUGH
from ..timers import Stalls, check_lossless
from .pair import GATEWAYS, REARMED_SECONDS, STEADY_SECONDS, WITNESS
from .redundancy_lease import judge, play


def run(report, pair):
    report.title("A gateway that is lost for good is replaced")
    kept, lost = GATEWAYS
    rest, gone = pair.gateways[kept], pair.gateways[lost]
    gone.kill()
    report.check(f"{lost} is killed, and {kept} forwards",
                 rest.wait_reason("MEMBER_SILENT") and pair.streams.wait_flow(STEADY_SECONDS, 30, pair.streams.mark()))
    _remove(report, pair, rest, lost)
    shutil.rmtree(gone.path("state"))
    os.remove(gone.site_file)
    gone.restart(seconds=60)
    gone.cli("cluster", "join", "-", "--timeout", "60s", text=rest.token("gateway"), timeout=90)
    report.check("another one joins in its place, and both vote again",
                 rest.wait_voters(*GATEWAYS, WITNESS, seconds=60), rest.cluster())
    report.eventually("who could take over is known again", rest.conditions, lacks("NO_FAILOVER"))
    pair.settle()
    name = pair.forwarder()
    judge(report, f"{name}, which forwards: kill -9 and a start", play(pair, lambda: pair.kill(name)))
    if IS_THOROUGH:
        _remove(report, pair, rest, WITNESS)


def _remove(report, pair, rest, name):
    """Two are left that may vote. Nobody may stop forwarding for that."""
    first, stalls = pair.streams.mark(), Stalls()
    removed = wait_until(lambda: rest.cli("cluster", "remove", name, "--yes", check=False).returncode == 0, 30, 0.5)
    report.check(f"{name} is removed, and status says that nobody takes over",
                 removed and rest.wait_reason("NO_FAILOVER"), rest.reasons())
    # Until leases of the time before are certainly over.
    passes = pair.streams.wait_flow(REARMED_SECONDS, 30, pair.streams.mark())
    last = pair.streams.delivered()
    outcomes = {way: pair.streams.outcome(way, first, last) for way in pair.streams.ways}
    seen = "\n".join(f"{way}: {outcome}" for way, outcome in outcomes.items())
    report.check(f"{name} is removed: no frame twice, and traffic goes on",
                 passes and all(outcome.once for outcome in outcomes.values()), seen)
    check_lossless(report, f"{name} is removed", sum(outcome.lost for outcome in outcomes.values()), stalls.seconds(), seen)
    report.eventually("and no VLAN waits for a host that is gone", rest.conditions, lacks("VLANS_WAITING"))
