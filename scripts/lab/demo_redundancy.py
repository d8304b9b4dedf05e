"""The demo's first act: two gateways share a VLAN, and the one that forwards it is killed under traffic."""

from .demo_report import DemoReport
from .e2e.pair import GATEWAYS, VID, Pair
from .netns import PATIENCE, LabError, wait_until

# Resolves the gap to 4 ms.
_PER_SECOND = 250
PICTURE = f"""\
             server, in VLAN {VID}
                      |
       ==+======= a switch =======+==       a trunk to each gateway, no spanning tree
         |                        |
    +----+----+   +---------+   +-+-------+
    |  gw-a   |...| witness |...|  gw-b   |  heartbeats decide which of the two forwards
    +----+----+   +---------+   +-+-------+
         |                        |
       ==+=== IP fabric: VXLAN ===+==
                      |
                 +----+----+
                 |  cn-1   |-- machine
                 +---------+
"""


class _Quick(Pair):
    """On the product's default timers."""

    TIMERS = None


class _Patient(Pair):
    """On timers that a machine keeps while it runs other tests."""

    TIMERS = {"heartbeatInterval": "20ms", "multiplier": 10}  # noqa: RUF012 - as in Pair


def network(report: DemoReport, patient: bool) -> Pair:
    """Everything of the picture, cabled up."""
    return _Patient(report) if patient else _Quick(report)


def play(report: DemoReport, pair: Pair) -> None:
    for name in pair.lab.leftovers:
        report.say(f"removed {name}, left by a run that was killed")
    report.title("Two gateways, and one is killed under traffic")
    report.line(PICTURE)
    pair.form()
    pair.watch(_PER_SECOND)
    streams = pair.streams
    assert streams is not None
    report.say(f"Four streams of {_PER_SECOND} numbered frames a second run between server and machine: broadcast and "
               "unicast, each way. Every frame is counted wherever it could arrive twice.")
    if not (wait_until(pair.is_redundant, PATIENCE, 0.1) and streams.wait_flow(0.5, PATIENCE)):
        raise LabError("the streams do not pass, or no gateway stands by")
    victim = pair.forwarder()
    survivor = next(name for name in GATEWAYS if name != victim)
    _show(report, pair, survivor, "cluster", "status")
    report.say(f"{victim} forwards VLAN {VID}, and {survivor} stands by. Now: kill -9 of sluiced on {victim}.")

    first = streams.mark()
    pair.kill(victim)
    flows = streams.wait_flow(1, PATIENCE, streams.mark())
    last = streams.settled()
    report.check(f"{survivor} has taken over, and every stream passes again", flows and pair.forwarder() == survivor)
    streams.stop()
    outcomes = {way: streams.outcome(way, first, last) for way in streams.ways}
    report.block("\n".join(f"{way + ':':<20}{outcome}" for way, outcome in outcomes.items()))
    timers = "the timers above" if pair.TIMERS else "the default timers"
    report.say(f"The longest gap was {max(outcome.gap_ms for outcome in outcomes.values()):.0f} ms, on {timers}. "
               "All hosts share this machine's CPUs: this is functional, not a performance result.")
    whole = [streams.outcome(way) for way in streams.ways]
    report.check(f"none of {sum(outcome.sent for outcome in whole)} frames arrived twice or came back",
                 all(outcome.once for outcome in whole) and not streams.overruns,
                 "\n".join([*map(str, whole), f"not looked at: {streams.overruns}"]))
    _told(report, pair, survivor, victim)


def _told(report: DemoReport, pair: Pair, survivor: str, victim: str) -> None:
    gateway = pair.gateways[survivor]

    def has_record() -> bool:
        takeovers = gateway.read("status", check=False).get("convergence", {}).get("takeovers", [])
        return any(takeover.get("from") == victim and "outcome" in takeover for takeover in takeovers)
    told = gateway.wait_reason("MEMBER_SILENT") and wait_until(has_record, PATIENCE, 0.1)
    _show(report, pair, survivor, "status")
    report.check(f"`sluice status` on {survivor} misses {victim}, and has its own record of the takeover", told)


def _show(report: DemoReport, pair: Pair, host: str, *command: str) -> None:
    with report.detail():
        report.block(f"{host}$ sluice {' '.join(command)}\n{pair.gateways[host].cli(*command, check=False).stdout}")
