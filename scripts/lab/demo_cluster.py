"""The demo's parts about the cluster: it is formed, MACs travel through it, and members fail."""

import re
import time

from .expectations import lacks
from .netns import PATIENCE, run_ahead, wait_until
from .stream import Stream
from .topology import MACHINES, SERVERS, WEB, Watch

_SERVER, _VM2, _VM4 = SERVERS["server1"], MACHINES["vm2"], MACHINES["vm4"]
_ROUNDS = 12  # of the race, at most

_LATE_BRIDGES = """\
bridges:
  - {name: %s}
"""


def formed(report, network):
    """Three hosts become one cluster."""
    report.title("A cluster of three")
    report.say("Each sluiced was a cluster of one. gw-a makes keys and certificates; the others join "
               "with a token each, over the management network.")
    first, second, third = network.gateways.values()
    report.block(first.cli("cluster", "init").stdout)
    joined = _join(report, first, second)
    report.check("the second host follows but does not vote yet, and is told why",
                 "does not vote" in joined, joined)
    _join(report, first, third)
    report.check("with the third host all three vote, so that one may fail",
                 first.wait_voters(*network.gateways), first.cli("cluster", "status",
                                                                 check=False).stdout)
    report.check("every host sees the same leader and nothing missing",
                 all(network.each(lambda gateway: gateway.wait_cluster(_is_well)).values()))
    report.block(first.cli("cluster", "status", check=False).stdout)


def _is_well(cluster):
    return cluster.get("health") == "HEALTH_OK"


def _join(report, first, other):
    done = other.cli("cluster", "join", "-", text=first.token()).stdout
    report.block(f"{other.name}$ sluice cluster join -\n{done}")
    return done


def macs(report, network):
    """A station that cn-3 has never heard of but from the cluster."""
    report.title("A MAC travels through the cluster")
    with network.without_arp("server1", "vm2", "vm4"):
        _travel(report, network)


def _travel(report, network):
    owner, second, third = network.gateways.values()
    pinged = [network.ping("server1", name) for name in ("vm2", "vm4")]
    wanted = ((owner, _VM2[2], "@cn-2", None), (third, _VM2[2], "@cn-2", None),
              (second, _SERVER[2], "@gw-a", 10), (third, _SERVER[2], "@gw-a", 10))
    missing = [(gateway.name, *entry) for gateway, *entry in wanted if not gateway.wait_mac(*entry)]
    report.check("server1 has pinged vm2 and vm4, and every host knows server1 and vm2", not missing,
                 f"missing: {missing}\n" + "".join(ping.stdout for ping in pinged))
    report.say("gw-a is made to forget server1, and then server1 sends to vm2: a unicast that goes to "
               "cn-2 only.")
    watch = Watch(network)
    deleted = owner.cli("fdb", "del", _SERVER[2], "--bridge", "web", "--vid", "10", check=False)

    def knowing():
        return [name for name, gateway in network.gateways.items() if gateway.macs(mac=_SERVER[2])]

    def of_server(frame):
        return frame.source == _SERVER[2]

    gone = wait_until(lambda: not knowing(), PATIENCE)
    report.check("what gw-a forgets, every host forgets", gone,
                 f"{deleted.stdout}{deleted.stderr}known on {knowing()}; server1 has sent since: "
                 f"{[str(frame) for frame in watch.seen('server1', of_server)]}")
    pinged = network.ping("server1", "vm2")
    entry = third.wait_mac(_SERVER[2], "@gw-a", 10)
    wait_until(lambda: watch.envelopes("out", of_server)["cn-2"], PATIENCE)
    arrived = {name: len(found) for name, found in watch.envelopes("out", of_server).items()}
    report.block(third.cli("fdb", "show", "--mac", _SERVER[2]).stdout)
    report.check("cn-3 knows server1 behind gw-a, and no frame of server1 has been sent to it",
                 entry is not None and pinged.returncode == 0 and arrived["cn-2"] > 0
                 and arrived["cn-3"] == 0, f"{entry}; frames of server1 towards {arrived}")
    watch = Watch(network)

    def to_server(frame):
        return frame.source == _VM4[2] and frame.destination == _SERVER[2]

    pinged = network.ping("vm4", "server1")
    wait_until(lambda: watch.envelopes("out", to_server)["gw-a"], PATIENCE)
    sent = {name: len(found) for name, found in watch.envelopes("out", to_server).items()}
    report.check("vm4 on cn-3 pings server1: one copy on the fabric, to gw-a, and none flooded",
                 pinged.returncode == 0 and sent == {**dict.fromkeys(sent, 0), "gw-a": 1},
                 f"{sent}\n{pinged.stdout}")


def race(report, network):
    """Nobody holds the answer back: the reply may be faster than the learning."""
    report.title("The reply overtakes the MAC")
    report.say("server1 asks for vm2 with every table empty, and vm2 answers at once. Where the "
               "reply reaches cn-2's bridge before the MAC of server1 does, it is flooded.")
    overtaken, wrong, rounds = 0, [], 0
    for _ in range(2 * _ROUNDS):
        if rounds == _ROUNDS or overtaken == 3:
            break
        network.forget()
        watch = Watch(network)
        pinged = network.ping("server1", "vm2")

        def reply(frame):
            return frame.is_arp_reply(_VM2[1], _SERVER[1])

        def copies():
            return (len(watch.seen("vm2", reply, "out")), len(watch.seen("server1", reply, "out")))

        # As many replies at server1 as vm2 has sent; no more, whichever way they took.
        wait_until(lambda: copies()[1] >= copies()[0] > 0, 10)
        answered, received = copies()
        if pinged.returncode == 0 and answered == 0 == received:
            continue  # vm2's kernel had asked first, as kernels do now and then: no race was run
        rounds += 1
        flooded = [name for name in WEB if name != "vm2" and watch.seen(name, reply, "in")]
        overtaken += bool(flooded)
        if pinged.returncode != 0 or answered != received:
            wrong.append((answered, received, pinged.stdout))
    report.check(f"in {rounds} rounds, {overtaken} of them with the reply first: it arrived at server1 "
                 "exactly once in each, and the ping succeeded", rounds > 0 and not wrong, wrong)


def leader_killed(report, network):
    """The leader dies, and neither forwarding nor writing does."""
    report.title("The leader is killed")
    first, second, third = network.gateways.values()
    first.cli("cluster", "transfer-leader", "cn-3", timeout=90)
    led = all(gateway.wait_cluster(lambda cluster: cluster.get("leader") == "cn-3")
              for gateway in network.gateways.values())
    report.check("`sluice cluster transfer-leader cn-3`: every host says that cn-3 leads", led)
    report.say("kill -9 of sluiced on cn-3, while numbered streams and a ping run between server1 "
               "and vm2, which are behind gw-a and cn-2. The machines of cn-3 itself lose their "
               "network until it is back.")
    traffic = _Traffic(network)
    third.kill()
    report.eventually("another one leads", second.cluster, lambda cluster: cluster["leader"] in ("gw-a", "cn-2"))
    written = second.cli("apply", "-f", "-", text=_LATE_BRIDGES % "late", check=False)
    report.block(f"cn-2$ sluice apply -f -\n{written.stdout or written.stderr}")
    seen = wait_until(lambda: _has_bridge(first, "late"), 20, 0.1)
    report.check("a change made on cn-2 is accepted, and gw-a has it", written.returncode in (0, 7)
                 and seen, written.stderr)
    told = first.wait_reason("MEMBER_SILENT")
    report.block("gw-a$ sluice status\n" + _conditions(first))
    report.check("`sluice status` on gw-a says that a member is silent", told, first.reasons())
    traffic.check(report, "of the leader's death")
    third.restart()
    programmed = third.wait_programmed(60)
    report.check("cn-3 starts again, catches up, and every host runs the change",
                 programmed.returncode == 0 and _has_bridge(third, "late")
                 and third.wait_link_up(2), programmed.stderr + third.log(10))
    report.check("it reaches every host again", network.wait_tunnels(30))
    back = network.ping("server1", "vm4", count=3)
    report.check("server1 pings vm4 on cn-3 again", back.returncode == 0, back.stdout)
    _equal(report, network)


def cut_off(report, network):
    """A host without its management network forwards as before."""
    report.title("A host is cut off the management network, and healed")
    first, second, _ = network.gateways.values()
    report.say("cn-2 reaches no member any more. The streams between server1 and vm2 pass it all "
               "the while.")
    traffic = _Traffic(network)
    network.management.cut("cn-2")
    told = second.wait_reason("NO_LEADER") and second.wait_reason("MEMBER_SILENT")
    report.block("cn-2$ sluice status\n" + _conditions(second))
    report.check("cn-2 says NO_LEADER and MEMBER_SILENT", told, second.reasons())
    refused = second.cli("apply", "-f", "-", text=_LATE_BRIDGES % "never", check=False)
    report.check("a change on cn-2 is refused: there is no leader",
                 refused.returncode in (6, 7) and "leader" in refused.stderr,
                 f"exit code {refused.returncode}: {refused.stderr}")
    written = first.cli("apply", "-f", "-", text=_LATE_BRIDGES % "meanwhile", check=False)
    report.check("a change on gw-a is made: two of three agree",
                 written.returncode in (0, 7) and _has_bridge(first, "meanwhile")
                 and not _has_bridge(second, "meanwhile"), written.stderr)
    network.management.heal("cn-2")
    programmed = wait_until(lambda: _has_bridge(second, "meanwhile"), 30, 0.1)
    barrier = second.wait_programmed(60)
    report.check("healed, cn-2 catches up, and every host runs the change",
                 programmed and barrier.returncode == 0, barrier.stderr)
    report.eventually("and its status no longer complains", second.conditions, lacks("NO_LEADER", "MEMBER_SILENT"))
    traffic.check(report, "of the cut")
    _equal(report, network)


def _equal(report, network):
    """`sluice cluster hash`: every member has the same state."""
    gateway, results = network.gateways["gw-a"], []

    def equal():
        results.append(gateway.cli("cluster", "hash", check=False))
        return results[-1].returncode == 0

    same = wait_until(equal, 20, 0.2)
    report.block(results[-1].stdout or results[-1].stderr)
    report.check("`sluice cluster hash`: every member has the same state", same)


def _has_bridge(gateway, name):
    return bool(gateway.read(f"bridges/{name}", check=False))


def _conditions(gateway):
    return gateway.cli("status", check=False).stdout


class _Traffic:
    """A ping and two numbered streams between server1 and vm2."""

    def __init__(self, network):
        spaces = network.spaces
        network.ping("server1", "vm2")  # ARP is no part of it
        self._streams = {"server1 to vm2": Stream(spaces["server1"], spaces["vm2"], _VM2[1]),
                         "vm2 to server1": Stream(spaces["vm2"], spaces["server1"], _SERVER[1])}
        self._ping_log, self._began = network.lab.path("ping.log"), time.monotonic()
        self._ping = network.start_pings("server1", "vm2", self._ping_log)
        run_ahead(self._ping.pid)  # `check` waits until its count has caught up with the clock
        self._started = all(stream.wait_for(100) for stream in self._streams.values())

    def check(self, report, event):
        """Ends it, and says what it has cost."""
        finished = all(stream.wait_for(100) for stream in self._streams.values())
        for name, stream in self._streams.items():
            clean, figures = stream.stop().verdict()
            report.check(f"the stream {name} noticed nothing {event}: {figures}",
                         clean and self._started and finished)
        # Requests leave at most ten times a second, so this one is sent after the event.
        last = int((time.monotonic() - self._began) * 10) + 2
        reached = wait_until(lambda: max(self._answered(), default=0) >= last, 2 * PATIENCE, 0.1)
        self._ping.terminate()
        self._ping.wait(PATIENCE)
        answered = sorted(number for number in self._answered() if number <= last)
        report.check(f"nor did the ping: {last} requests, {len(answered)} replies",
                     reached and answered == list(range(1, last + 1)), answered)

    def _answered(self):
        with open(self._ping_log, encoding="utf-8") as log:
            return [int(number) for number in re.findall(r"icmp_seq=(\d+) ttl=", log.read())]
