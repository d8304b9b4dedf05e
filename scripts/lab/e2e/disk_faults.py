"""Fail-over while one member's disk is low, full or hung. A gateway has its site file and its log there too."""

import json

from ..disk import Disk, can_freeze
from ..netns import wait_until
from ..parts import Part, Tier, Weight
from .pair import GATEWAYS, REARMED_SECONDS, WITNESS, Pair
from .redundancy_lease import lead

PART = Part(weight=Weight.HEAVY, packages=("e2fsprogs",), tier=Tier.CI)
STORAGE = {"DISK_LOW", "DISK_FAILING", "STORE_UNAVAILABLE", "MEMBER_STORE_UNAVAILABLE", "STATE_NOT_WRITABLE"}


class _PairOnDisks(Pair):
    def __init__(self, report):
        self.disks = {}
        super().__init__(report)
        self.disks[WITNESS] = Disk(self.lab, self.lab.path(WITNESS))

    def _host(self, name, number):
        if name in GATEWAYS:
            self.disks[name] = Disk(self.lab, self.lab.path(f"node-{name}"), can_freeze())
        return super()._host(name, number)

    def roles(self):
        """The forwarder and its backup."""
        name = self.forwarder()
        return self.gateways[name], self.gateways[next(one for one in GATEWAYS if one != name)]

    def flows(self, seconds=0.5):
        return self.streams.wait_flow(seconds, 40, self.streams.mark())


def run(report):
    report.title("Fail-over with a disk that is low, full or hung")
    with _PairOnDisks(report) as pair:
        pair.form()
        pair.watch()
        report.eventually("the pair is redundant", pair.is_redundant)
        first = pair.streams.mark()
        if can_freeze():
            _hung_gateway(report, pair)
        else:
            report.skip("a hung disk", "freezing a file system needs root and a loop device")
        _full_witness(report, pair)
        outcomes = [pair.streams.outcome(way, first) for way in pair.streams.ways]
        report.check("no frame arrived twice", all(outcome.once for outcome in outcomes), outcomes)
        pair.streams.stop()


def _shows(gateway, reason, subject):
    return wait_until(lambda: (reason, subject) in gateway.reasons(), 30, 0.2)


def _recovers(gateway):
    return wait_until(lambda: not STORAGE & {reason for reason, _ in gateway.reasons()}, 40, 0.2)


def _add_bridges(gateway, prefix, count):
    bridges = [{"name": f"{prefix}-{number}"} for number in range(count)]
    return gateway.apply(json.dumps({"bridges": bridges}), check=False).returncode == 0


def _hung_gateway(report, pair):
    forwarder, backup = pair.roles()
    report.check("the backup leads", lead(pair, backup.name))
    with pair.disks[backup.name].frozen():
        plug = pair.unplug(forwarder.name)
        report.check("its disk hangs: it takes over, and another member leads",
                     pair.flows() and forwarder.wait_cluster(lambda seen: seen.get("leader") in (forwarder.name, WITNESS)))
        report.check("it runs a new revision",
                     _add_bridges(forwarder, "hung", 1) and forwarder.wait_programmed().returncode == 0)
        report.check("it keeps forwarding under the next assignment", pair.flows(REARMED_SECONDS))
        report.check("both gateways report DISK_FAILING", _shows(backup, "DISK_FAILING", "host")
                     and _shows(forwarder, "DISK_FAILING", f"members/{backup.name}"), backup.reasons())
        plug()
    report.check("it recovers with its disk", _recovers(backup) and wait_until(pair.is_redundant, 30, 0.2), backup.reasons())


def _full_witness(report, pair):
    forwarder, backup = pair.roles()
    disk, subject = pair.disks[WITNESS], f"members/{WITNESS}"
    disk.fill(8 << 20)
    report.check("the witness has little space: DISK_LOW, and the cluster is degraded",
                 _shows(backup, "DISK_LOW", subject)
                 and wait_until(lambda: backup.cli("status", "--all-hosts", check=False).returncode == 12
                                and backup.cluster().get("health") == "HEALTH_DEGRADED", 30, 0.2), backup.cluster())
    lead(pair, backup.name)
    disk.fill(0)
    # More than the free pages of the store's file can hold.
    _add_bridges(backup, "f" * 50, 2000)
    report.check("with no space its store closes", _shows(backup, "MEMBER_STORE_UNAVAILABLE", subject), backup.reasons())
    pair.drain(forwarder.name)()
    report.eventually("a drain and an undrain are committed without it", pair.is_redundant, explain=backup.reasons)
    pair.kill(backup.name)
    report.check("it still arbitrates, under an assignment that it could not store",
                 pair.flows() and pair.forwarder() == forwarder.name)
    disk.empty()
    report.check("with space it votes again", _recovers(forwarder)
                 and wait_until(lambda: _add_bridges(forwarder, "free", 1), 90, 0.5), forwarder.reasons())
