"""What the gateway that takes over announces, and what it says of that against what is on the wire: which stations it had to
announce again, and which frames came twice.
"""

import contextlib
import time

from .. import numbered
from ..capture import Port
from ..expectations import equals, is_empty
from ..netns import PATIENCE, run as execute, running_ahead, wait_until
from ..wire import ETHERTYPE_IPV4, ETHERTYPE_IPV6, QUERIER, Frame
from .pair import COMPUTE, GATEWAYS, REARMED_SECONDS, VID

_RARP = 0x8035
SILENT, UNWANTED, DOUBLED, ON_SEGMENT, SERVER = range(200, 205)  # stations
# One guest for each gateway. A shared MAC would move without a broadcast, which a gateway that was cut off cannot notice.
GUESTS = {name: station for station, name in enumerate(GATEWAYS, start=205)}


def run(report, pair):
    """It ends the streams: these stations are silent."""
    _missed(report, pair)
    _stale(report, pair)
    _foreign(report, pair)
    _guest(report, pair)
    _blackholed(report, pair)
    _dark(report, pair)


def _announces(station):
    return lambda frame: frame.ethertype == _RARP and frame.source == numbered.address(station)


def _missed(report, pair):
    """The switch misses the first announcement of a station that says nothing, and goes on to send to the old gateway,
    whose link is up."""
    # The announcements are counted, so those that the previous fault has caused must be over.
    pair.streams.wait_flow(REARMED_SECONDS, PATIENCE, pair.streams.mark())
    old = pair.forwarder()
    name = next(gateway for gateway in GATEWAYS if gateway != old)
    pair.streams.stop()

    def learning(state):
        execute("bridge", "-n", pair.segment, "link", "set", "dev", name, "learning", state)

    def outcome():
        return pair.gateways[name].read("status", check=False)["convergence"]["takeovers"][0].get("outcome")

    def arrives():
        server.send(numbered.frame(0, 0, VID, SILENT))
        return machine.recorder.wait(lambda frame: frame.destination == numbered.address(SILENT), 0.01)

    # The switch must learn again before the third round, and the frames must arrive before the record closes:
    # 1.3 and 1.9 s after the first announcement on the lab's timers.
    with running_ahead(), contextlib.ExitStack() as stack:
        trunk, server, machine = (stack.enter_context(contextlib.closing(Port(*place))) for place in (
            (pair.segment, name), (pair.stations, "server"), (pair.stations, COMPUTE)))
        for station in (SILENT, UNWANTED):
            machine.send(numbered.frame(station, 0))
        wait_until(lambda: pair.gateways[name].macs(mac=numbered.address(UNWANTED)), PATIENCE)
        learning("off")
        heal = pair.partition(old)
        announced = trunk.recorder.wait(_announces(SILENT), PATIENCE)
        learning("on")
        machine.send(numbered.frame(DOUBLED, 0))
        server.send(numbered.frame(DOUBLED, 0, VID))
        reached = wait_until(arrives, PATIENCE)
        report.check(f"case 67: {name} takes over and announces a silent station", announced)
        report.check("the switch has missed that, and frames get to the station all the same", reached)
        seen = wait_until(outcome, PATIENCE, 0.1) and outcome()
        counts = [sum(map(_announces(station), trunk.recorder.since())) for station in (SILENT, UNWANTED)]
        # Whether the frame came before the third round, and the late round before this count, depends on how fast this script runs.
        report.check("it was announced again, and three times one that nobody sends to", counts[0] >= 2 and counts[1] >= 3, counts)
        report.check("status says that one station was reached, and counts a frame that came from both sides",
                     seen and (seen.get("reached"), seen.get("duplicates"), seen.get("doubledVids"))
                     == (1, "1", [{"first": VID, "last": VID}]), seen)
        _queried(report, pair, machine)
        heal()


def _stale(report, pair):
    """The switch has a silent station on the backup's port, again and again, without any takeover."""
    wait_until(pair.is_redundant, 30, 0.1)
    holder = pair.holder()
    backup = next(name for name in GATEWAYS if name != holder)
    with contextlib.ExitStack() as stack:
        trunk, server, machine = (stack.enter_context(contextlib.closing(Port(*place))) for place in (
            (pair.segment, holder), (pair.stations, "server"), (pair.stations, COMPUTE)))

        def is_repaired(number):
            def arrives():
                server.send(numbered.frame(SERVER, number, VID, SILENT))
                return machine.recorder.wait(lambda frame: (numbered.read(frame.raw) or ())[1:] == (SERVER, number), 0.05)
            execute("bridge", "-n", pair.segment, "fdb", "replace", numbered.address(SILENT), "dev", backup, "master", "dynamic")
            return wait_until(arrives, PATIENCE)

        repaired = all(is_repaired(number) for number in range(4))
        counts = [sum(map(_announces(station), trunk.recorder.since())) for station in (SILENT, UNWANTED)]
        report.check("a frame at the backup has the forwarder announce its destination, and no other station",
                     repaired and counts[0] > counts[1], counts)


def _queried(report, pair, machine):
    """The multicast queries of a takeover, at a guest behind a tunnel."""
    def families():
        frames = map(Frame.read, machine.recorder.routine.copy())
        return {frame.ethertype for frame in frames if frame.source.startswith(QUERIER)}

    report.eventually("a guest of another host gets an IGMP and an MLD query",
                      families, equals({ETHERTYPE_IPV4, ETHERTYPE_IPV6}))
    shown = str(pair.gateways[COMPUTE].macs())
    report.check("and its host does not learn their source", f"{QUERIER}:" not in shown, shown)


def _foreign(report, pair):
    """The kernel's VXLAN device knows nothing of the cluster, and sends to the gateway by which it last heard a station."""
    kernel = pair.foreign_endpoint()
    gateways = {pair.fabric.legs[name].address(4): name for name in GATEWAYS}
    pair.streams = None
    station = numbered.address(ON_SEGMENT)

    def sends_to():
        return gateways.get(kernel.learned().get(station))

    def is_known_everywhere():
        numbered.speak(pair.stations, "server", ON_SEGMENT, VID)
        return sends_to() and all(gateway.macs(mac=station) for gateway in pair.gateways.values())

    for what, cause in (("drained", pair.drain), ("killed", pair.kill)):
        wait_until(pair.is_redundant, 30, 0.1)
        old = wait_until(is_known_everywhere, 30, 0.2) and sends_to()
        undo = cause(old)
        follows = wait_until(lambda old=old: sends_to() not in (old, None), PATIENCE)
        report.check(f"{old} is {what}: a foreign endpoint sends to the other gateway for a station that is silent",
                     follows, kernel.learned())
        heir = pair.gateways[next(name for name in GATEWAYS if name != old)]
        heir.wait_reason("SINGLE_FAILURE")
        lost = {host.name: host.cli("events", "--mac", station).stdout for host in (heir, pair.gateways[COMPUTE])
                if not host.macs(mac=station)}
        report.check("and that one and the compute host still know the station", not lost, lost)
        undo()


def _guest(report, pair):
    """A gateway that is cut off from the cluster has its tunnels and its guests still, and its trunk's link is up."""
    with _own_guest(pair) as (name, asked, answers):
        before = answers(0) and asked(0)
        heal = pair.partition(name)
        pair.gateways[name].wait_reason("LEASE_LOST")
        report.check(f"{name} is cut off from the cluster: the segment reaches its silent guest", before and asked(1))
        report.check("and the guest the segment", answers(1))
        heal()


def _blackholed(report, pair):
    """A gateway has carrier on the underlay and reaches nobody. The other one has forgotten its guests when it takes over."""
    with _own_guest(pair) as (name, asked, answers):
        before = answers(0) and asked(0)
        heir = pair.gateways[next(other for other in GATEWAYS if other != name)]
        # Without Raft no new term comes, so its tables still hold the VLAN when the tunnel returns. The other gateway
        # has to be its backup before that.
        time.sleep(REARMED_SECONDS)
        pair.management.hold_tcp(True)
        mend = pair.blackhole(name)
        report.eventually(f"{name} has carrier on the underlay and reaches nobody: the other gateway takes over",
                          pair.holder, equals(heir.name), explain=lambda: pair.gateways[name].log(10))
        has_forgotten = heir.wait_peers(name, state="STATE_DOWN", seconds=20)
        with contextlib.closing(Port(pair.segment, heir.name)) as trunk:
            mend()
            pair.gateways[name].wait_peers(heir.name, seconds=20)
            pair.management.hold_tcp(False)
            pair.settle()
            seen = {"before": before, "forgotten": has_forgotten,
                    "announced": trunk.recorder.wait(_announces(GUESTS[name]), PATIENCE), "reached": asked(1)}
            if not report.check("the underlay is mended: its silent guest is announced, and the segment reaches it",
                                all(seen.values()), seen):
                pair.show_logs(20)


def _dark(report, pair):
    """The underlay's switch dies. No gateway is better off than another, and they have guests of their own."""
    wait_until(pair.is_redundant, 30, 0.1)
    mends = [pair.isolate(name) for name in GATEWAYS]
    report.eventually("no gateway has carrier on the underlay, or a tunnel",
                      lambda: [peer for name in GATEWAYS for peer in pair.gateways[name].ready_peers()], is_empty)
    # Until each of them has counted its underlay as lost.
    time.sleep(REARMED_SECONDS)
    name = pair.holder()
    if report.check("one forwards all the same", name):
        with _guest_of(pair, name) as (_, asked, answers):
            report.check("between the segment and its own guest", answers(2) and asked(2))
    for mend in mends:
        mend()
    pair.settle()


def _own_guest(pair):
    """Of the gateway that forwards."""
    wait_until(pair.is_redundant, 30, 0.1)
    return _guest_of(pair, pair.holder())


@contextlib.contextmanager
def _guest_of(pair, name):
    """A gateway, and whether a numbered frame of the server gets to its guest, and one back."""
    with contextlib.ExitStack() as stack:
        guest, server = (stack.enter_context(contextlib.closing(Port(pair.stations, device)))
                         for device in (name, "server"))

        def passes(number, sender, receiver, frame):
            def arrives():
                sender.send(frame)
                return receiver.recorder.wait(lambda seen: (numbered.read(seen.raw) or ())[1:] == number, 0.05)
            return wait_until(arrives, PATIENCE)

        def asked(number):
            return passes((SERVER, number), server, guest, numbered.frame(SERVER, number, VID, GUESTS[name]))

        def answers(number):
            return passes((GUESTS[name], number), guest, server, numbered.frame(GUESTS[name], number, None, SERVER))
        yield name, asked, answers
