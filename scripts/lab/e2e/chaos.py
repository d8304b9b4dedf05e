"""Seeded faults against real daemons, under numbered traffic and continuous writes: `./scripts/soak chaos`, and a few in .ci/run.

The faults are in `chaos_faults`. After each one no frame may have been duplicated or leaked, traffic and redundancy must
return, status must match the streams, and every host must have every acknowledged write.
After a failure the run goes on with a new rack.
"""

import collections
import itertools
import os
import random
import shutil
import subprocess
import time

from ..netns import LabError, wait_until
from ..tally import clock
from ..writer import Writer, missing
from .chaos_faults import KINDS
from .pair import GATEWAYS
from .rack import PATIENCE, ROLES, VIDS

_MAX_FAILURES = 10
_LOG_LINES = 150  # of each member, for a failure
_KEPT_WRITES = 30  # older ones are deleted once verified, so that the site stays small
_KEPT_SNAPSHOTS = 4
# A host with one of these is not in step with its cluster, so its verdicts may be wrong. It is not OK either.
_OUT_OF_STEP = {"NO_LEADER", "FORWARDER_CONFLICT", "STORE_UNAVAILABLE", "LOG_DIVERGED", "REUSE_WAITING"}


def schedule(seed, kinds):
    """An endless sequence of kinds, in shuffled rounds so that a short run has them all."""
    draw = random.Random(seed)
    deck = [kind for kind in kinds for _ in range(KINDS[kind].weight)]
    while True:
        yield from draw.sample(deck, len(deck))


class Chaos:
    """A rack under load, with the choices and expectations that faults are written in."""

    def __init__(self, rack):
        self.rack = rack
        self.draw = random.Random(0)
        self.steps = []
        self.snapshots = {name: [] for name in ROLES}
        self._deleted_writes = 0
        rack.form()
        self.writer = Writer(rack.gateways.values(), [os.environ["SLUICE"]], interval=1.5, timeout=2)
        rack.lab.on_close(self.writer.stop)
        for name in ROLES:
            self.keep_snapshot(name)

    def note(self, step):
        self.steps.append((time.time(), step))

    def forwarder(self):
        return self.rack.forwarders()[self.draw.choice(list(VIDS))]

    def victim(self, *others):
        """A gateway that forwards in half of the draws, otherwise any gateway or one of the others."""
        return self.draw.choice((self.forwarder(), self.draw.choice((*GATEWAYS, *others))))

    def chance(self, probability):
        return self.draw.random() < probability

    def linger(self, shortest, longest):
        time.sleep(self.draw.uniform(shortest, longest))

    def keep_snapshot(self, name, lacks_witness=False):
        kept = self.snapshots[name]
        kept.append(self.rack.snapshot(name, lacks_witness))
        if len(kept) > _KEPT_SNAPSHOTS:
            shutil.rmtree(kept.pop(1).folder)  # the oldest stays

    def expect_traffic(self, lasting=0.3):
        if not self.rack.flows(lasting):
            raise LabError("traffic does not return")

    def expect_traffic_or_alarm(self):
        """For a fault that may stop VLANs."""
        time.sleep(1)  # longer than a lease, and than `down` looks back
        self.expect_true_status("redundant", "no-backup")

    def expect_true_status(self, *states):
        """No gateway's verdict is good while a stream is down. Otherwise each host has one of `states`, and is not FAILED."""
        if not wait_until(lambda: not self._untruth(states), PATIENCE, 0.4) and (untruth := self._untruth(states)):
            raise LabError(untruth)

    def _untruth(self, states):
        down = self.rack.down()
        for name in self.rack.running(GATEWAYS if down else self.rack.HOSTS):
            status = self.rack.status(name)
            vlans = status.get("vlans", {})
            if any(one["reason"] in _OUT_OF_STEP for one in status.get("conditions", [])):
                continue
            if down and vlans.get("passing") == vlans.get("total"):
                return f"{down[0]} stays down, and {name} says: {vlans.get('summary')}"
            if not down and (status.get("health") == "HEALTH_FAILED" or vlans.get("state") not in states):
                return f"all streams pass, and {name} says {status.get('health')}: {vlans.get('summary')}"
        return None

    def expect_writes(self):
        """Every host has the writes that were acknowledged so far."""
        written = self.writer.acknowledged[self._deleted_writes:]
        for host in self.rack.gateways.values():
            if not wait_until(lambda host=host: not missing(host, written), PATIENCE, 0.3):
                raise LabError(f"{host.name} lacks acknowledged writes: {missing(host, written)}")
        if len(written) >= 2 * _KEPT_WRITES:
            with self.writer.paused:
                self.rack.ask(GATEWAYS[0], "delete", *(f"bridges/{name}" for name in written[:_KEPT_WRITES]))
            self._deleted_writes += _KEPT_WRITES

    def _recover(self):
        self.note("repaired")
        self.writer.exclude()
        before = len(self.writer.acknowledged)
        self.expect_traffic()
        self.rack.wait_redundant()
        self.expect_true_status("redundant")
        if not wait_until(lambda: len(self.writer.acknowledged) > before, PATIENCE):
            raise LabError("no write is acknowledged")
        self.expect_writes()
        if self.rack.down():
            self.expect_traffic()

    def play(self, title, kind, draw):
        """Injects one fault, repairs it and reports the verdict. True if it passed."""
        rack, began = self.rack, time.time()
        self.draw, self.steps = draw, []
        offsets = {name: log.stat().st_size for name, log in rack.logs().items()}
        problems = []
        try:
            KINDS[kind].inject(self)
            self._recover()
        except (LabError, subprocess.TimeoutExpired) as error:
            problems.append(str(error))
        problems += rack.violations().splitlines()
        story = "; ".join(f"+{when - began:.0f} s {step}" for when, step in self.steps)
        rack.report.check(f"{title}, {kind}: {story} ({time.time() - began:.0f} s)", not problems, "\n".join(problems))
        if problems:
            self._explain(offsets)
        return not problems

    def _explain(self, offsets):
        report = self.rack.report
        for when, step in self.steps:
            report.block(f"{clock(when)} {step}")
        report.block(self.rack.describe())
        for name, log in self.rack.logs().items():
            lines = log.read_bytes()[offsets[name]:].decode(errors="replace").splitlines()
            if len(lines) > _LOG_LINES:
                lines[_LOG_LINES // 2:-_LOG_LINES // 2] = ["..."]
            report.block("\n".join(f"{name}| {line}" for line in lines))

    def finish(self):
        rack = self.rack
        self.writer.stop()
        for claim, command in ((f"after {len(self.writer.acknowledged)} writes all members have the same state", "cluster hash"),
                               ("status returns to OK on all hosts", "status --all-hosts")):
            rack.check(claim, wait_until(lambda command=command: rack.ask(GATEWAYS[0], *command.split()).returncode == 0,
                                         2 * PATIENCE, 1))


def run(report, mode, make_rack):
    seed = int(os.environ.get("SLUICE_LAB_SEED", "1"))
    count = int(os.environ.get("SLUICE_LAB_FAULTS", "6"))
    kinds = os.environ.get("SLUICE_LAB_KINDS", ",".join(KINDS)).split(",")
    if unknown := set(kinds) - KINDS.keys():
        raise LabError(f"SLUICE_LAB_KINDS: no such fault: {', '.join(sorted(unknown))}; there are {', '.join(KINDS)}")
    report.title(f"{count} faults in mode {mode}, seed {seed}")
    faults = collections.deque(enumerate(itertools.islice(schedule(seed, kinds), count), start=1))
    while faults and report.failed < _MAX_FAILURES:
        with make_rack(report) as rack:
            chaos = Chaos(rack)
            while faults:
                number, kind = faults.popleft()
                if not chaos.play(f"seed {seed}, fault {number}", kind, random.Random(f"{seed}/{number}")):
                    break
            else:
                chaos.finish()
    if faults:
        report.skip(f"the last {len(faults)} faults", f"{_MAX_FAILURES} have failed")
