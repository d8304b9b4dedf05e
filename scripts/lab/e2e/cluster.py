"""The cluster as an operator meets it: joining, changes that collide, trials, members that die."""

import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from ..expectations import contains, equals
from ..netns import PATIENCE, wait_until
from ..netns import run as run_command
from ..parts import IS_THOROUGH, Part, Tier
from . import safety_net, terminal_output
from .trio import NAMES, WITNESS, Trio

PART = Part(tier=Tier.CI, thorough_in_ci=True)
BRIDGE = "bridges:\n  - {name: %s}\n"
CREATED, TAKEN = "201", "409"  # HTTP
ROUNDS = 10  # of changes that collide


def run(report):
    report.title("A cluster: joining")
    with Trio(report, formed=False) as trio:
        _joining(report, trio)
        _tokens(report, trio)
        report.title("A cluster: changes")
        _barrier(report, trio)
        _conflicts(report, trio)
        _same_request(report, trio)
        _author(report, trio)
        safety_net.check_changes(report, trio)
        terminal_output.check(report, trio.gateways["gw-a"])
        _trial(report, trio)
        report.title("A cluster: members that die")
        _everyone_restarts(report, trio)
        if IS_THOROUGH:
            _killed_in_turn(report, trio)


def _joining(report, trio):
    first, second, third = trio
    refused = first.cli("cluster", "token", "--join", "gateway", check=False)
    report.check("before `cluster init` a token is refused, and the message says what to do",
                 refused.returncode != 0 and "cluster init" in refused.stderr, refused.stderr)
    first.cli("cluster", "init")
    again = first.cli("cluster", "init", check=False)
    report.check("`cluster init` twice is no mistake", again.returncode == 0, again.stderr)
    done = trio.join("gw-b")
    report.check("the second gateway joins without a vote, and a witness is offered",
                 "does not vote" in done.stdout and "witness" in done.stdout, done.stdout)
    voters = {member["name"] for member in first.cluster()["members"] if member.get("voter")}
    report.check("there never are two voters", voters == {"gw-a"}, first.cluster())
    if os.access(os.environ.get("SLUICE_WITNESS", ""), os.X_OK):
        joined = trio.add_witness()
        report.check("a witness joins, and both gateways and the witness vote",
                     joined.returncode == 0 and first.wait_voters("gw-a", "gw-b", WITNESS),
                     joined.stderr + str(first.cluster()))
        trio.witness.kill()
        written = first.apply(BRIDGE % "without-witness", check=False)
        report.check("without the witness a change is made: two of three agree",
                     written.returncode == 0 and first.cli("get", "bridges/without-witness", check=False).returncode == 0,
                     written.stderr)
        told = first.cli("cluster", "remove", WITNESS, "--yes", "--timeout", "60s", check=False, timeout=90)
        report.check("the dead witness is removed", told.returncode == 0, told.stderr)
    trio.join("gw-c")
    report.check("with three gateways these three vote", first.wait_voters(*NAMES, seconds=60),
                 first.cluster())
    first.apply(trio.site, "--prune")
    trio.settle()


def _tokens(report, trio):
    token = trio.token()
    third = trio.gateways["gw-c"]
    member = third.cli("cluster", "join", "-", text=token, check=False, timeout=90)
    report.check("a member of a cluster is not joined to another one: refused, nothing changed",
                 member.returncode != 0 and third.wait_voters(*NAMES), member.stderr)
    forged = token[:-4] + ("aaaa" if not token.endswith("aaaa") else "bbbb")
    lonely = third.cli("cluster", "join", "-", text=forged, check=False, timeout=90)
    report.check("a forged token is refused with a sentence", lonely.returncode != 0
                 and len(lonely.stderr) > 20, lonely.stderr)


def _barrier(report, trio):
    second = trio.gateways["gw-b"]
    second.apply(BRIDGE % "barrier")
    done = second.wait_programmed(60)
    states = {gateway.name: gateway.cli("get", "bridges/barrier", "-o", "json", check=False)
              for gateway in trio}
    report.check("after `sluice wait --for=programmed` on gw-b the change is on every host",
                 done.returncode == 0 and all('"programmed": true' in state.stdout
                                              for state in states.values()),
                 {name: state.stdout for name, state in states.items()})


def _conflicts(report, trio):
    """The same VLAN is linked to two bridges, on two hosts at once."""
    wrong, refusals, winners = [], [], set()
    hosts = [trio.gateways["gw-b"], trio.gateways["gw-c"]]
    names = [[f"{side}-{number}" for side in ("left", "right")] for number in range(ROUNDS)]
    hosts[0].apply("bridges:\n" + "".join(f"  - {{name: {name}}}\n" for pair in names for name in pair))
    for number, bridges in enumerate(names):
        vid = 100 + number
        barrier = threading.Barrier(2)

        def create(pair, vid=vid, barrier=barrier):
            gateway, bridge = pair
            link = {"name": f"vlanLinks/gw/{vid}",
                    "vlanLink": {"gatewayBridge": "gw", "vid": vid, "bridge": bridge}}
            barrier.wait()
            return run_command("curl", "-sS", "--max-time", "40", "-w", "\n%{http_code}", "--unix-socket",
                               gateway.socket, "-X", "POST", "-d", json.dumps(link),
                               f"http://localhost/v1/vlanLinks?requestId=race-{bridge}",
                               check=False).stdout.rpartition("\n")
        with ThreadPoolExecutor(2) as pool:
            said = list(pool.map(create, zip(hosts, bridges)))
        codes = [code for _, _, code in said]
        if sorted(codes) != [CREATED, TAKEN]:
            wrong.append(said)
            continue
        winner = codes.index(CREATED)
        winners.add(winner)
        refusals.append(said[1 - winner][0])

        def agrees(vid=vid, bridge=bridges[winner]):
            return all(bridge in str(gateway.read(f"vlanLinks/gw/{vid}", check=False))
                       for gateway in trio)
        if "RESOURCE_EXISTS" not in refusals[-1] or not wait_until(agrees, PATIENCE, 0.1):
            wrong.append(said)
    if refusals:
        report.block(refusals[-1])
    report.check(f"{ROUNDS} times two hosts link one VLAN to two bridges at once: exactly one wins, the "
                 "other is told why", not wrong, wrong)


def _same_request(report, trio):
    """One request with one id, asked of every member."""
    text, before = BRIDGE % "once", len(_revisions(trio.any()))
    done = trio.each(lambda gateway: gateway.cli("apply", "-f", "-", "--request-id", "same-1",
                                                 text=text, check=False))
    report.check("the same request id on three hosts at once: three times the same answer, one "
                 "revision", {one.returncode for one in done.values()} <= {0, 7}
                 and len(_revisions(trio.any())) == before + 1,
                 {name: one.stdout + one.stderr for name, one in done.items()})


def _revisions(gateway):
    return gateway.read("revisions", pageSize=200).get("revisions", [])


def _author(report, trio):
    files = trio.certificate("robot", "provisioner")
    done = trio.remote("gw-b", "apply", "-f", "-", files=files, text=BRIDGE % "robotic")
    report.eventually("the history on another host names the author of a remote change",
                      lambda: _revisions(trio.gateways["gw-c"])[0]["author"], equals("robot"), explain=lambda: done.stderr)
    local = trio.gateways["gw-a"].json("history", "--limit", "5").get("revisions", [])
    report.check("and `sluice history` names the user for changes over the local socket",
                 any(entry.get("author", "").startswith("local:") for entry in local), local)


def _trial(report, trio):
    leader = trio.leader()
    other = next(gateway for gateway in trio if gateway is not leader)
    held = other.cli("apply", "-f", "-", "--confirm", "1h", text=BRIDGE % "held", check=False)
    blocked = other.cli("apply", "-f", "-", text=BRIDGE % "blocked", check=False)
    ended = other.cli("rollback", check=False)
    report.check("`apply --confirm 1h` is in force, and other changes are refused until `rollback`",
                 {held.returncode, ended.returncode} <= {0, 7} and "TRIAL_PENDING" in blocked.stderr,
                 held.stderr + blocked.stderr + ended.stderr)
    tried = other.cli("apply", "-f", "-", "--confirm", "10s", text=BRIDGE % "tried", check=False)
    leader.kill()
    report.check("`apply --confirm 10s` is accepted", tried.returncode in (0, 7), tried.stderr)
    report.eventually("the leader is killed meanwhile: history says that the change was not confirmed",
                      lambda: [entry.get("cause") for entry in _revisions(other)], contains("CAUSE_EXPIRED"), seconds=60)
    report.eventually("and it is undone", lambda: other.cli("get", "bridges/tried", check=False).returncode, equals(3))
    safety_net.check_dead_host(report, other, leader.name)
    leader.restart(seconds=60)
    trio.settle()


def _everyone_restarts(report, trio):
    before = trio.any().cli("export").stdout
    for gateway in trio:
        gateway.kill()
    for gateway in trio:
        gateway.restart(ready=False)
    trio.each(lambda gateway: gateway.wait_ready(60))
    trio.settle()
    trio.hashes_equal()
    after = {gateway.name: gateway.cli("export").stdout for gateway in trio}
    report.check("after kill -9 of all three and a restart, the site is what it was on each",
                 set(after.values()) == {before})
    written = trio.gateways["gw-c"].cli("apply", "-f", "-", text=BRIDGE % "restarted", check=False)
    report.check("and a change is made", written.returncode in (0, 7), written.stderr)


def _killed_in_turn(report, trio):
    """Writers on every host, and each host is killed once. Who got an answer must find it."""
    acknowledged, unanswered, stop = [], [0], threading.Event()

    def write(gateway):
        for number in range(10_000):
            if stop.is_set():
                return
            name = f"k-{gateway.name}-{number}"
            done = gateway.cli("apply", "-f", "-", "--timeout", "30s", "--request-id", name,
                               text=BRIDGE % name, check=False)
            if done.returncode in (0, 7) and "revision" in done.stdout:
                acknowledged.append(name)
            else:
                unanswered[0] += 1
                time.sleep(0.2)

    threads = [threading.Thread(target=write, args=(gateway,)) for gateway in trio]
    for thread in threads:
        thread.start()
    progress = []
    for gateway in list(trio):
        goal = len(acknowledged) + 5
        progress.append(wait_until(lambda goal=goal: len(acknowledged) >= goal, 60, 0.05))
        gateway.kill()
        goal = len(acknowledged) + 5
        progress.append(wait_until(lambda goal=goal: len(acknowledged) >= goal, 60, 0.05))
        gateway.restart(seconds=60)
    stop.set()
    for thread in threads:
        thread.join(60)
    trio.settle()
    same = trio.hashes_equal()
    lost = {}
    for gateway in trio:
        there = {bridge["name"].rpartition("/")[2]
                 for bridge in gateway.read("bridges").get("resources", [])}
        lost[gateway.name] = [name for name in acknowledged if name not in there]
    report.check(f"each host is killed in turn during writes on all three: {len(acknowledged)} "
                 f"acknowledged changes are on every host ({unanswered[0]} were not acknowledged)",
                 all(progress) and not any(lost.values()), lost)
    report.check("and every member has the same state", same)
