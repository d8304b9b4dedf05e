"""Mode `lease` over two gateways: whatever fails, a broadcast is on the wire once and at each overlay host
once, and another gateway takes over.

By default a gateway is killed, loses its trunk, and is cut off. A thorough run adds all other kinds. With
SLUICE_LAB_FAULTS, as ./scripts/soak lease has it, so many random ones follow, drawn with SLUICE_LAB_SEED.

Gaps are measured and printed. They are judged only on request, for a machine that does not stall: no gap may be longer than
SLUICE_LAB_GAP_MS, and faults may lose SLUICE_LAB_LOST_MS of a stream at p99.
"""

import dataclasses
import json
import math
import os
import random
import time

from .. import figures
from ..expectations import contains, equals, has, lacks
from ..netns import LabError, wait_until
from ..parts import IS_THOROUGH, Part, Tier, Weight
from ..tally import PER_SECOND
from ..timers import LEASE_SECONDS, Stalls, check_lossless
from . import aftermath
from .pair import COMPUTE, DOWN, DOWN_ONE, GATEWAYS, STEADY_SECONDS, UP, UP_ONE, VID, WITNESS, Pair

PART = Part(weight=Weight.LONGEST, tier=Tier.CI, thorough_in_ci=True)
FAULTS = int(os.environ.get("SLUICE_LAB_FAULTS", "0"))
SEED = int(os.environ.get("SLUICE_LAB_SEED", "1"))
GAP_MS = float(os.environ.get("SLUICE_LAB_GAP_MS", "inf"))
LOST_MS = float(os.environ.get("SLUICE_LAB_LOST_MS", "inf"))

LASTS = max(1.0, 2 * LEASE_SECONDS)  # seconds that a fault lasts at least, so that all it causes falls into its time
_PATIENCE = 30.0  # seconds for the streams to pass again while it lasts
_HELD = PER_SECOND // 10  # frames that a packet socket holds back at most: a tenth of a second's
_WAYS = (UP, DOWN, UP_ONE, DOWN_ONE)


def run(report):
    report.title("Two gateways with a lease: exactly one forwards, whatever fails")
    with Pair(report) as pair:
        if IS_THOROUGH:
            _control(report, pair)
        pair.form()
        pair.watch()
        steady(report, pair)
        planned(report, pair)
        _late(report, pair)
        if FAULTS or IS_THOROUGH:
            _named(report, pair)
            _leaders(report, pair)
            _leaderless(report, pair)
        else:
            _named(report, pair, 3)
        if FAULTS:
            random_faults(report, pair, FAULTS, SEED)
        whole(report, pair.streams)
        if FAULTS:
            _underlay(report, pair)
        aftermath.run(report, pair)
        _told(report, pair)


def _told(report, pair):
    """What an operator is told when more than one thing is amiss."""
    first, far = pair.gateways[GATEWAYS[0]], pair.gateways[COMPUTE]
    pair.settle()
    plugs = [pair.unplug(name) for name in GATEWAYS]
    words = f"VLAN {VID} waits for a working trunk on {' or '.join(GATEWAYS)}"
    for host, command in ((first, ("status",)), (far, ("status",)), (first, ("cluster", "status"))):
        report.eventually(f"both trunks are down: `{' '.join(command)}` on {host.name} says what waits",
                          lambda: host.said(*command), contains(words))
    for plug in plugs:
        plug()
    report.eventually("and no longer when they are back", far.conditions, lacks("VLANS_WAITING"))
    _without_interface(report, pair)
    wait_until(pair.is_redundant, 30, 0.1)
    lead(pair, GATEWAYS[0])
    pair.kill(WITNESS)

    def misses_witness():
        return not any(member["name"] == WITNESS and member.get("reachable") for member in first.cluster()["members"])
    wait_until(misses_witness, 30, 0.2)
    refused = [first.cli("drill", "failover", name, "--yes", check=False).stderr for name in GATEWAYS]
    report.check("without the witness no host is drilled", all("too few arbiters" in why for why in refused), refused)
    idle = next(name for name in GATEWAYS if name != pair.holder())
    drained = first.cli("drain", idle, check=False)
    report.check("and one that is drained is not to be switched off", f"stop sluiced on {idle}" in drained.stdout, drained)
    first.cli("undrain", idle)
    pair.witness.start()
    wait_until(pair.is_redundant, 30, 0.1)

    # One after the other, so that a term without a backup is in force when the majority goes.
    pair.kill(GATEWAYS[1])
    first.wait_reason("MEMBER_SILENT")
    pair.kill(WITNESS)
    for host in (first, far):
        report.eventually(f"a gateway dies, and then the witness: {host.name} says that there is no lease",
                          host.conditions, has("LEASE_LOST"))


def _without_interface(report, pair):
    """A slip of the pen in the trunk of the gateway that forwards."""
    wait_until(pair.is_redundant, 30, 0.1)
    name = pair.holder()
    other = pair.gateways[next(one for one in GATEWAYS if one != name)]
    trunk = next(trunk for trunk in pair.physical()["trunks"] if trunk["host"] == name)
    other.apply(json.dumps({"trunks": [trunk | {"interface": "trnuk"}]}))
    report.eventually(f"the trunk of {name} names no interface: {other.name} forwards", pair.holder, equals(other.name))
    report.eventually("and says that it alone can", other.conditions, has("SINGLE_FAILURE"))
    refused = other.cli("drain", other.name, check=False)
    report.check("and is not drained", refused.returncode != 0, refused.stdout)
    other.apply(json.dumps({"trunks": [trunk]}))


def _control(report, pair):
    """The instrument first: over a plain cable it must see everything, once, and in time."""
    streams = pair.control()
    streams.wait_flow(3, 60)
    streams.stop()
    for way in streams.ways:
        outcome = streams.outcome(way)
        report.check(f"control, without gateways: {outcome}",
                     outcome.sent >= 2 * PER_SECOND and outcome.lost == 0 and outcome.once
                     and not streams.overruns and not streams.mistagged,
                     (streams.overruns, streams.mistagged))


def steady(report, pair):
    streams = pair.streams
    report.check("the streams pass", streams.wait_flow(0.2, 30))
    report.check("and are steady once every gateway has its lease", pair.settle())
    first, stalls = streams.mark(), Stalls()
    streams.wait_flow(2 * STEADY_SECONDS, 30, first)
    last = streams.delivered(*((way, place) for way in _WAYS for place in _guests(streams, way)))
    for way in _WAYS:
        outcome, missing = _missed(streams, way, first, last)
        report.check(f"nothing fails, {way}: no frame twice", outcome.once, outcome)
        check_lossless(report, f"nothing fails, {way}, at every station", outcome.lost + sum(missing.values()),
                       stalls.seconds(), (outcome, missing))


def _guests(streams, way):
    """The guests beside its sink that must see all of a stream."""
    return [place for place in streams.ways[way].others if place.startswith("guest") and not streams.ways[way].to]


def _missed(streams, way, first, last):
    """What became of a stream, and the guests that have missed something of it."""
    missing = {place: lost for place in _guests(streams, way) if (lost := streams.lost_at(way, place, first, last))}
    return streams.outcome(way, first, last), missing


def planned(report, pair):
    """A drain that loses nothing, lasts over a restart, and leaves the other gateway as the only way."""
    name = pair.forwarder()
    other = next(gateway for gateway in GATEWAYS if gateway != name)
    host, rest = pair.gateways[name], pair.gateways[other]
    lead(pair, name)
    seen = {}

    def has_none():
        seen["vlans"] = {member["name"]: member.get("forwardedVlans") for member in rest.cluster()["members"]}
        return seen["vlans"][name] == 0

    def cause():
        undo = pair.drain(name)
        wait_until(has_none, _PATIENCE, 0.1)
        # The sniffer's records lag behind the wire.
        seen["forwards"] = other if wait_until(lambda: pair.forwarder() == other, _PATIENCE) else name
        seen["led"] = wait_until(lambda: pair.leader() not in (None, name), 20, 0.1)
        seen["reasons"] = host.wait_reason("DRAINED") and rest.wait_reason("SINGLE_FAILURE")
        return undo
    fault = play(pair, cause)
    report.check(f"{name} is drained: {other} forwards and leads, and status says so",
                 seen["forwards"] == other and seen["led"] and seen["reasons"] and seen["vlans"][name] == 0, seen)
    judge_planned(report, f"{name} is drained", fault)

    pair.drain(name)
    refused = rest.cli("drain", other, check=False)
    report.check(f"{other} is not drained as well: nobody else is left",
                 refused.returncode != 0 and "no host would forward VLAN" in refused.stderr, refused.stderr)
    forced = rest.said("drain", other, "--force")
    report.check("by force it is, and the answer names what has stopped", f"no host forwards VLAN {VID}" in forced, forced)
    # It ends while the VLAN is nobody's, and must not forward by its site file when it starts.
    host.stop(30)
    rest.cli("undrain", other)
    pair.forwarder()
    host.restart(seconds=60)
    report.eventually(f"{name} is still drained after a restart", host.conditions, has("DRAINED"))
    pair.settle()
    report.check("and forwards nothing", pair.forwarder() == other)
    rest.cli("undrain", name)
    pair.settle()
    report.check("and forwards nothing for being called back", pair.forwarder() == other)
    idle = rest.said("drill", "failover", name, "--yes")
    report.check(f"a drill of {name} finds nothing, and proposes {other}", f"drill failover {other}" in idle, idle)
    wait_until(pair.is_redundant, 60, 0.1)
    drill = rest.cli("drill", "failover", other, "--yes", "--aim", f"{min(GAP_MS, _PATIENCE * 1000):.0f}ms", check=False)
    report.check(f"a drill lets {other} fail, and {name} takes over", drill.returncode == 0 and pair.forwarder() == name, drill)
    pair.settle()


def _late(report, pair):
    """What the old host carries after the new one has stopped waiting for it must not be carried by both."""
    for _ in range(10 if FAULTS else 1):
        name = pair.forwarder()
        try:
            judge(report, f"{name}, whose worker is late: drained", play(pair, lambda: pair.drain_late(name)))
        except PermissionError as error:
            report.skip("a drain of a host whose worker is late", error)
            return


@dataclasses.dataclass(frozen=True)
class Fault:
    """What a fault did to both streams: while it lasted, and after it was over."""

    during: dict  # way: Outcome
    after: dict
    trouble: str  # why it does not count as survived, if so
    stolen_ms: float  # CPU time that the machine itself did not get meanwhile

    @property
    def once(self):
        """No frame twice, or back where it came from."""
        return self.extra == 0

    @property
    def extra(self):
        """The most frames that any place has seen too often."""
        return max(extra(outcome) for part in (self.during, self.after) for outcome in part.values())

    @property
    def gap_ms(self):
        """The longest of all ways while it lasted, or as it ended."""
        return max(outcome.gap_ms for part in (self.during, self.after) for outcome in part.values())

    @property
    def lost_ms(self):
        """For how long the way that lost most sends what it lost. Frames that come late are a gap, and not lost."""
        lost = max(self.during[way].lost + self.after[way].lost for way in self.during)
        return lost * 1000 / PER_SECOND

    def __str__(self):
        lines = [f"{when}, {way}: {outcome}" for when, part in (("during", self.during), ("after", self.after))
                 for way, outcome in part.items()]
        lines.append(f"the hypervisor took {self.stolen_ms:.0f} ms of CPU time meanwhile")
        return "\n".join([self.trouble, *lines] if self.trouble else lines)


def extra(outcome):
    """The most frames that any place has seen too often."""
    return max([0, *outcome.doubled.values(), *outcome.returned.values()])


def play(pair, cause):
    """Has something fail, waits for the streams, mends it, and waits until all is ready for the next."""
    streams = pair.streams
    first, stalls = streams.mark(), Stalls()
    undo = cause()
    time.sleep(LASTS)
    trouble = "" if streams.wait_flow(0.2, _PATIENCE, first) else "the streams did not pass until it was over"
    middle = streams.mark()
    undo()
    try:
        if not pair.settle():
            trouble = "the streams did not pass after it was over"
    except LabError as error:
        trouble = str(error)
    last = streams.settled()
    return Fault({way: streams.outcome(way, first, middle) for way in streams.ways},
                 {way: streams.outcome(way, middle, last) for way in streams.ways}, trouble,
                 stalls.seconds() * 1000)


def judge(report, what, fault):
    kind = what.partition(": ")[2] or what
    figures.note("P10", "longest gap", kind, "milliseconds", [fault.gap_ms], 50)
    figures.note("P10", "frames twice", kind, "bad_frames", [fault.extra], 0)
    report.check(f"{what}: no frame twice", fault.once, fault)
    judge_return(report, what, fault)


def judge_return(report, what, fault):
    report.check(f"{what}: traffic returns, after {fault.gap_ms:.0f} ms", not fault.trouble and fault.gap_ms <= GAP_MS, fault)


def judge_planned(report, what, fault):
    """A planned move neither doubles nor loses a frame."""
    report.check(f"{what}: no frame twice, and traffic goes on", fault.once and not fault.trouble, fault)
    check_lossless(report, what, sum(outcome.lost for outcome in fault.during.values()), fault.stolen_ms / 1000, fault)


def _named(report, pair, first=None):
    """Each kind of fault at the gateway that forwards."""
    for what, cause in (
            ("kill -9 and a start", pair.kill),
            ("no carrier on the trunk", pair.unplug),
            ("cut off from the cluster", pair.partition),
            ("not heard by the cluster", lambda name: pair.partition(name, Pair.mute)),
            ("does not hear the cluster", lambda name: pair.partition(name, Pair.deafen)),
            ("frozen for 0.2 s", lambda name: pair.pause(name, 0.2)),
            ("frozen for 1 s", lambda name: pair.pause(name, 1.0)),
            ("stopped and started", pair.stop))[:first]:
        name = pair.forwarder()
        judge(report, f"{name}, which forwards: {what}", play(pair, lambda: cause(name)))


def lead(pair, name):
    """Moves the leadership to a member; True when it has it."""
    def leads():
        if pair.leader() != name:
            pair.gateways[GATEWAYS[0]].cli("cluster", "transfer-leader", name, check=False)
        return pair.leader() == name
    return wait_until(leads, 30, 0.5)


def _leaders(report, pair):
    """The death of a member that does not forward changes nothing, whether it leads or not."""
    for what, member in (("the witness, which leads", WITNESS), ("the other gateway, which leads", None)):
        forwards = pair.forwarder()
        member = member or next(name for name in GATEWAYS if name != forwards)
        report.check(f"{member} leads, {forwards} forwards", lead(pair, member), pair.leader())
        fault = play(pair, lambda: pair.kill(member))
        judge(report, f"{what}, is killed", fault)
        report.check("and the same gateway forwards", pair.forwarder() == forwards, pair.forwarder())
    forwards = pair.forwarder()
    lead(pair, next(name for name in GATEWAYS if name != forwards))
    fault = play(pair, lambda: pair.kill(WITNESS))
    judge(report, "the witness, which follows, is killed", fault)
    report.check("and the same gateway forwards", pair.forwarder() == forwards, pair.forwarder())


def _leaderless(report, pair):
    """Connections stand still and datagrams pass: there is no leader before, while and after the host that
    forwards dies, so that no election can be what replaces it."""
    forwards = pair.forwarder()
    other = pair.gateways[next(name for name in GATEWAYS if name != forwards)]
    leaders = []

    def cause():
        start = pair.kill(forwards)
        leaders.append(other.cluster().get("leader"))

        def undo():
            leaders.append(other.cluster().get("leader"))
            pair.management.hold_tcp(False)
            start()
        return undo

    pair.management.hold_tcp(True)
    report.eventually("no member reaches another by TCP: there is no leader", other.conditions, has("NO_LEADER"))
    report.check(f"{forwards} forwards on", pair.forwarder() == forwards, pair.gateways[forwards].log(10))
    judge(report, f"{forwards} is killed while there is no leader", play(pair, cause))
    report.check("there was none until it was replaced", len(leaders) == 2 and not any(leaders), leaders)


def random_faults(report, pair, count, seed):
    """So many faults of all kinds, mostly at the gateway that forwards, with the streams running."""
    report.title(f"{count} random faults, seed {seed}")
    draw, faults = random.Random(seed), {}
    kinds = {"cut": pair.cut, "mute": pair.mute, "deafen": pair.deafen, "kill": pair.kill,
             "stop": pair.stop, "unplug": pair.unplug, "partition": pair.partition,
             # From what a lease bears to several times its length, there and back.
             "delay": lambda name: pair.delay(name, draw.uniform(0.002, 0.04)),
             "pause": lambda name: pair.pause(name, draw.uniform(0.01, 1.0))}
    doubled, stuck = [], []
    for number in range(1, count + 1):
        kind = draw.choice(list(kinds))
        forwards = pair.forwarder()
        other = next(name for name in GATEWAYS if name != forwards)
        target = draw.choices((forwards, other, WITNESS), (6, 2, 1))[0]
        if target == WITNESS and kind in ("stop", "unplug", "pause", "partition"):
            kind = "kill"
        fault = play(pair, lambda: kinds[kind](target))
        what = f"{number}: {kind} {target}" + (", which forwards" if target == forwards else "")
        faults.setdefault(kind, []).append(fault)
        report.say(f"{what}: gap {fault.gap_ms:.0f} ms, lost {fault.lost_ms:.0f} ms, stolen {fault.stolen_ms:.0f} ms")
        if not fault.once:
            doubled.append(f"{what}\n{fault}")
        if fault.trouble:
            stuck.append(f"{what}: {fault.trouble}")
    every = [fault for found in faults.values() for fault in found]
    for kind, found in (*faults.items(), ("all", every)):
        summarize(report, kind, found)
    judge_loss(report, f"{count} faults", every)
    report.check(f"{count} faults, and no frame twice", not doubled, "\n".join(doubled))
    report.check("after each of them the streams passed again while it lasted", not stuck, "\n".join(stuck))
    if GAP_MS < math.inf:
        gaps = [fault.gap_ms for fault in every]
        report.check(f"p99 of the gaps is at most {GAP_MS:.0f} ms", _rank(gaps, 0.99) <= GAP_MS, spread(gaps))


def summarize(report, kind, faults):
    """What a kind of fault cost."""
    report.say(f"{kind}, {len(faults)} times: gaps {spread([fault.gap_ms for fault in faults])}; "
               f"lost {spread([fault.lost_ms for fault in faults])}")


def judge_loss(report, what, faults):
    if LOST_MS < math.inf:
        lost = _rank([fault.lost_ms for fault in faults], 0.99)
        report.check(f"{what}: {lost:.0f} ms of a stream are lost at p99, of {LOST_MS:.0f}", lost <= LOST_MS,
                     "\n".join(f"{fault.lost_ms:.0f} ms lost, while the hypervisor took {fault.stolen_ms:.0f} ms of CPU time"
                               for fault in faults if fault.lost_ms > LOST_MS))


def _rank(values, share):
    """The smallest value that so large a share does not exceed."""
    ordered = sorted(values)
    return ordered[max(0, -int(-share * len(ordered) // 1) - 1)]


def spread(values):
    if not values:
        return "none"
    return f"p50 {_rank(values, 0.5):.0f} ms, p99 {_rank(values, 0.99):.0f} ms, max {max(values):.0f} ms"


def _underlay(report, pair):
    """No way to the other hosts is as bad as no trunk. What the kernel keeps of a packet socket while its
    interface has no carrier leaves when that is back, by a host that forwards no more: it may come back to the
    segment once. It is what was sent before the host looked at its link."""
    name = pair.forwarder()
    fault = play(pair, lambda: pair.isolate(name))
    outcomes = [outcome for part in (fault.during, fault.after) for outcome in part.values()]
    held = max(max(outcome.returned.values(), default=0) for outcome in outcomes)
    what = f"{name}, which forwards: cut off from the underlay"
    report.check(f"{what}: no frame twice, and {held} that its packet socket held, of {_HELD}",
                 held <= _HELD and not any(outcome.doubled for outcome in outcomes), fault)
    judge_return(report, what, fault)


def whole(report, streams):
    """Over the whole run, so that nothing hides between two faults."""
    outcomes = {way: streams.outcome(way) for way in streams.ways}
    report.check("over the whole run: " + "; ".join(f"{way}: {outcome}" for way, outcome in outcomes.items()),
                 not any(extra(outcome) for outcome in outcomes.values()))
    report.check("every copy had its tag, and the sniffers lost nothing",
                 not streams.mistagged and not streams.overruns, (streams.mistagged, streams.overruns))
