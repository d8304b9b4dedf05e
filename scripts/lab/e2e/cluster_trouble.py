"""Disks that are full or damaged, under members of a cluster and under the site file."""

import json
import os
import pathlib

from ..disk import Disk
from ..expectations import equals, has, lacks
from ..netns import PATIENCE, wait_until
from ..parts import IS_THOROUGH
from .frames import frame
from .trio import NAMES, SLOW_BFD, Trio

ALL = "ff:ff:ff:ff:ff:ff"
BRIDGE = "bridges:\n  - {name: %s}\n"
_PAGE = 4096
RESERVE_OCTETS = 16 << 20  # with less than this a member accepts no change


def run(report):
    report.title("Disks of a cluster")
    with Trio(report, formed=False, bfd=SLOW_BFD) as trio:
        trio.gateways["gw-c"].stop()
        disk = Disk(trio.lab, trio.gateways["gw-c"].path("state"))
        trio.gateways["gw-c"].start(ready=False)
        trio.gateways["gw-c"].wait_ready(60)
        trio.form()
        _nearly_full(report, trio, disk)
        _full(report, trio, disk)
        _bit_flip(report, trio)
    if IS_THOROUGH:
        with Trio(report) as trio:
            _site_file_full(report, trio)


def _forwards(trio):
    return trio.exchange(frame(dst=ALL, src="52:54:00:00:0c:01"), "gw-a", "gw-c")["gw-c"] == 1


def _nearly_full(report, trio, disk):
    third = trio.gateways["gw-c"]
    disk.fill(RESERVE_OCTETS // 2)
    leader = trio.gateways["gw-a"].read("cluster", check=False).get("leader")
    if leader == "gw-c":
        third.cli("cluster", "transfer-leader", "gw-a")
    asked = third.cli("apply", "-f", "-", text=BRIDGE % "asked", check=False)
    report.check("a follower's disk is nearly full: a change asked of it is made, the leader has room",
                 asked.returncode in (0, 7),
                 f"exit code {asked.returncode}: {asked.stdout}{asked.stderr}")
    through = trio.gateways["gw-a"].cli("apply", "-f", "-", text=BRIDGE % "through", check=False)
    report.check("asked of another member, it is made", through.returncode in (0, 7), through.stderr)
    report.eventually("and the member follows",
                      lambda: third.cli("get", "bridges/through", check=False).returncode, equals(0))


def _full(report, trio, disk):
    first, third = trio.gateways["gw-a"], trio.gateways["gw-c"]
    disk.fill(0)
    made = []

    def is_store_closed():
        # The first changes may fit into free pages of the store's file.
        bridges = [{"name": f"full-{len(made)}-{number}"} for number in range(10)]
        made.append(first.cli("apply", "-f", "-", text=json.dumps({"bridges": bridges}), check=False).returncode)
        return any(reason == "STORE_UNAVAILABLE" for reason, _ in third.reasons())
    closed = wait_until(is_store_closed, 4 * PATIENCE, 0.1)
    report.check("its disk is full: the others go on", set(made) <= {0, 7}, made)
    report.check("it cannot write what they agree on, and says so: STORE_UNAVAILABLE", closed,
                 third.cli("status", check=False).stdout)
    report.check("and it forwards", _forwards(trio))
    disk.empty()
    back = wait_until(lambda: third.cli("get", f"bridges/full-{len(made) - 1}-0", check=False).returncode == 0,
                      60, 0.2)
    report.check("when there is space again it catches up without a restart", back,
                 third.cli("status", check=False).stdout)
    # A write from before the disk was emptied may close the store once more.
    report.eventually("accepts changes",
                      lambda: third.cli("apply", "-f", "-", text=BRIDGE % "space", check=False).returncode,
                      lambda seen: seen in (0, 7), explain=lambda: third.said("status"), seconds=60)
    report.eventually("says nothing of the store any more", third.conditions, lacks("STORE_UNAVAILABLE"))
    report.check("and every member has the same state", trio.hashes_equal())


def _bit_flip(report, trio):
    """A damaged store, of a member that is stopped."""
    first, second = trio.gateways["gw-a"], trio.gateways["gw-b"]
    second.stop()
    store = second.path("state/cluster/store/cluster.redb")
    found = _flip(store)
    second.restart(seconds=60, ready=False)
    refused = second.wait_reason("STORE_UNAVAILABLE", seconds=60) if found else False
    text = second.cli("status", check=False).stdout
    report.block("\n".join(line for line in text.splitlines() if "host" in line or "do " in line)[:900])
    report.check("bits flip in the store of a stopped member: it is refused at the start, and it is said",
                 refused, text)
    reads = [second.cli(*line.split(), check=False)
             for line in ("export", "get bridges", "ports --all-hosts", "wait --for=programmed")]
    report.check("it answers no read with an empty site",
                 all(read.returncode == 6 and "does not know the site" in read.stderr for read in reads), reads)
    report.check("meanwhile the others make changes", first.cli(
        "apply", "-f", "-", text=BRIDGE % "flipped", check=False).returncode in (0, 7))
    second.stop()
    removed = first.cli("cluster", "remove", "gw-b", "--yes", "--timeout", "60s", check=False, timeout=90)
    report.check("`sluice cluster remove` takes it out", removed.returncode == 0, removed.stderr)
    second.reset_cluster()
    second.restart(seconds=60)
    joined = trio.join("gw-b", "--discard-site", check=False)
    report.check("after a reset it joins again", joined.returncode == 0, joined.stderr)
    report.check("all three vote", first.wait_voters(*NAMES, seconds=60), first.cluster())
    trio.settle()
    report.check("it has the site, and every member the same state", trio.hashes_equal()
                 and second.cli("get", "bridges/flipped", check=False).returncode == 0)


def _flip(path):
    """Flips one bit in each page that has been written, but for the first: some are not in use, and
    what is there matters to nobody."""
    flipped = 0
    with open(path, "r+b") as file:
        octets = file.read()
        for page in range(_PAGE, len(octets), _PAGE):
            used = [at for at in range(page, min(page + _PAGE, len(octets))) if octets[at]]
            if used:
                at = used[len(used) // 2]
                file.seek(at)
                file.write(bytes([octets[at] ^ 0x10]))
                flipped += 1
    return flipped > 0


def _site_file_full(report, trio):
    """The disk with the site file is another one than that of the state folder."""
    second = trio.gateways["gw-b"]
    second.stop()
    disk = Disk(trio.lab, second.path("site"))
    second.site_file = os.path.join(disk.path, "site.yaml")
    second.rewrite_node_file()
    second.restart(seconds=60)
    trio.settle()
    disk.fill(0)
    document = BRIDGE % "copied" + "".join(f"  - {{name: copied-{number}}}\n"
                                           for number in range(400))
    done = second.cli("apply", "-f", "-", text=document, check=False)
    report.check("the disk of the site file is full: a change is made nevertheless, since the file is "
                 "a copy", done.returncode in (0, 7), done.stderr)
    report.eventually("and status says STATE_NOT_WRITABLE", second.conditions, has("STATE_NOT_WRITABLE"))
    disk.empty()
    second.cli("apply", "-f", "-", text=BRIDGE % "again", check=False)
    report.eventually("with space again the next change is copied, and status is silent",
                      second.conditions, lacks("STATE_NOT_WRITABLE"))
    copy = pathlib.Path(second.site_file)
    wait_until(lambda: "again" in copy.read_text(encoding="utf-8"), PATIENCE, 0.1)
    text = copy.read_text(encoding="utf-8")
    report.check("the site file has it", "again" in text and "copied-399" in text, text[-300:])
