"""Seeded faults against real daemons, under numbered traffic and continuous writes: `./scripts/soak chaos`, and a few in .ci/run.

The faults are in `chaos_faults`. After each one no frame may have been duplicated or leaked, no gap may exceed the manual's
limit, redundancy must return, and every host must have every acknowledged write.
`chaos_gaps` times the streams, `chaos_status` compares status with them, and `chaos_excuses` lists what passes all the same.
After a failure the run goes on with a new rack.
"""

import collections
import contextlib
import functools
import itertools
import os
import random
import re
import shutil
import subprocess
import time
from collections.abc import Collection, Iterator
from pathlib import Path

from .. import gaps
from ..netns import LabError, wait_until
from ..parts import IS_THOROUGH
from ..tally import clock
from ..writer import Writer, missing
from .chaos_excuses import MOVE_NOT_SAVED, PASSING, SAVE_SECONDS, Excuse, is_out_of_step, were_under_way
from .chaos_faults import KINDS
from .chaos_gaps import GapJudge, Rows
from .chaos_migrants import Migrants
from .chaos_status import StatusJudge, contradictions, quote
from .pair import GATEWAYS
from .rack import LEASE_SECONDS, PATIENCE, ROLES, VIDS
from .two_switches import Rstp, Stp

_MAX_FAILURES = 10
_LOG_LINES = 150  # of each member, for a failure
_KEPT_WRITES = 30  # older ones are deleted once verified, so that the site stays small
_KEPT_SNAPSHOTS = 4
_SILENT_TENANTS = ("green", "blue", "grey")
# Status may contradict the frames for less than this. The short run shares its CPUs with other tests.
_STATUS_SECONDS = 10 if IS_THOROUGH else 30
# Most states end too soon for that limit, so a long run stays in some of them.
_DWELL_CHANCE = 0.025 if IS_THOROUGH else 0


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
        self._migrations = random.Random(0)  # apart from `draw`, so that they change no fault
        self.steps = []
        self.snapshots = {name: [] for name in ROLES}
        self._deleted_writes = 0
        self._strays_before_move = None
        self._gaps = None
        self._lost_vms = set()
        rack.form(silent=_SILENT_TENANTS)
        rack.introduce_silent_hosts()
        # On two switches, the streams' places are the only ports for end hosts.
        self.migrants = None if hasattr(rack, "protocol") else Migrants(rack)
        self._add_migrants(3)
        self.judge = StatusJudge(rack, _STATUS_SECONDS)
        self.writer = Writer(rack.gateways.values(), [os.environ["SLUICE"]], interval=1.5, timeout=2)
        rack.lab.on_close(self.writer.stop)
        for name in ROLES:
            self.keep_snapshot(name)

    def note(self, step):
        self.steps.append((time.time(), step))

    def _add_migrants(self, count):
        if self.migrants:
            self.note(f"new silent hosts: {', '.join(str(self.migrants.appear(self._migrations)) for _ in range(count))}")

    def migrate(self):
        """A silent host changes sides now. Some gateway has to receive its frames there."""
        if self.migrants and (host := self.migrants.migrate(self._migrations)):
            self.note(f"a silent host migrates: {host}")

    def lose_vms(self, *tenants):
        """These tenants' VMs are gone with their host or their bridge. The next ones boot after the repair."""
        self._lost_vms.update(tenants)
        if self.migrants:
            self.migrants.forget(*tenants)

    def prepare_power_loss(self) -> None:
        """Afterwards the gateways know of silent hosts only what their disks say."""
        if self.migrants:
            self.note(f"silent hosts that have moved are left out: {MOVE_NOT_SAVED}")
            self.migrants.forget_moved()
            time.sleep(max(0, self.migrants.last_appeared + SAVE_SECONDS - time.monotonic()))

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

    def move_root_port(self, change):
        """Makes a cut or a repair after which a switch may have another root port. Returns what `change` returns."""
        if getattr(self.rack, "protocol", None) is Rstp:
            if violations := self._frame_violations():
                raise LabError("\n".join(violations))
            self._strays_before_move = len(self.rack.streams.strays)
        return change()

    def _frame_violations(self):
        violations, streams = self.rack.violations(), self.rack.streams
        first, self._strays_before_move = self._strays_before_move, None
        strays = [] if first is None else streams.strays[first:]
        if strays and not streams.overruns and were_under_way(strays, self.rack.PER_SECOND // 2):
            self.note(f"RSTP has repeated {len(strays)} frames")
            return []
        return violations.splitlines()

    def _dwell(self):
        if self.chance(_DWELL_CHANCE):
            time.sleep(_STATUS_SECONDS + 2)
        wait_until(lambda: not self.judge.has_doubts(), _STATUS_SECONDS + 2, 0.25)

    def expect_traffic(self, lasting=0.3):
        if not self.rack.flows(lasting):
            raise LabError("traffic does not return")
        if self.migrants:
            self.migrants.expect_reached()
        self._dwell()

    @contextlib.contextmanager
    def excusing(self, excuse: Excuse, ways: Collection[str]) -> Iterator[None]:
        """These streams have no path during the block. It ends after a cable is back or a host is up, and before a command,
        since that may wait for the recovery."""
        if excuse.is_unseen:
            self.judge.unseen.update(ways)
        with self._gaps.excusing(excuse, ways):
            yield
        if not self._gaps.excused:
            self.note("all streams have a path")

    def expect_traffic_or_alarm(self):
        """While some streams have an excuse: the others pass, and status is true."""
        time.sleep(1)  # longer than a lease, and than `down` looks back
        if not wait_until(lambda: self._gaps.excused.issuperset(self.rack.down()), PATIENCE, 0.2):
            raise LabError("traffic that has a path does not return")
        self.expect_true_status(*PASSING)
        self._dwell()

    def expect_true_status(self, *states):
        """Waits until no host contradicts the frames and, if all streams pass, each has one of `states`."""
        if not wait_until(lambda: not self._untruth(states), PATIENCE, 0.4) and (untruth := self._untruth(states)):
            raise LabError(untruth)

    def _untruth(self, states):
        down = {way: self.rack.streams.ways[way].vlan for way in self.rack.down()}
        for name in self.rack.running(self.rack.HOSTS):
            status = self.rack.status(name)
            if found := contradictions(status, down, self.judge.unseen):
                return f"{found[0]}, and {name} goes on saying {quote(status)}"
            if not down and not is_out_of_step(status) and status.get("vlans", {}).get("state") not in states:
                return f"the VLANs are {' or '.join(states)}, and {name} goes on saying {quote(status)}"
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
        self.judge.unseen.clear()
        self.rack.wait_redundant()
        if self._lost_vms:
            self.rack.introduce_silent_hosts(self._lost_vms)
            self._lost_vms.clear()
        self._add_migrants(1)
        self.expect_true_status("redundant")
        if not wait_until(lambda: len(self.writer.acknowledged) > before, PATIENCE):
            raise LabError("no write is acknowledged")
        self.expect_writes()
        if self.rack.down():
            self.expect_traffic()

    def _limit(self, rows: Rows) -> float:
        tree_seconds = 0
        if protocol := getattr(self.rack, "protocol", None):
            rows, tree_seconds = (*rows, "spanning tree"), protocol.AGE_SECONDS + protocol.OPEN_SECONDS
        return gaps.limit(*rows, lease_seconds=LEASE_SECONDS) + tree_seconds

    def play(self, title, kind, draw):
        """Injects one fault, repairs it and reports the verdict. True if it passed."""
        rack, began = self.rack, time.time()
        self.draw, self._migrations, self.steps = draw, random.Random(title), []
        offsets = {name: log.stat().st_size for name, log in rack.logs().items()}
        problems, gap = [], ""
        try:
            rack.introduce_silent_hosts(with_vms_of=())
            self._gaps = GapJudge(rack.streams, rack.PER_SECOND, KINDS[kind].gap, self._limit)  # by then they are learned
            KINDS[kind].inject(self)
            self._recover()
            gap = ", gap " + " and ".join(f"{one.seconds:.1f} of {one.limit:.0f} s" for one in self._gaps.longest())
            problems += self._gaps.violations()
        except (LabError, subprocess.TimeoutExpired) as error:
            problems.append(str(error))
        problems += self._frame_violations() + self.judge.violations()
        story = "; ".join(f"+{when - began:.0f} s {step}" for when, step in self.steps)
        lag, self.judge.longest = self.judge.longest, 0
        rack.report.check(f"{title}, {kind}: {story} ({time.time() - began:.0f} s{gap}, status {lag} s late)",
                          not problems, "\n".join(problems))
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


def _faults(seed, topology):
    """[(number, kind)]"""
    kinds = os.environ.get("SLUICE_LAB_KINDS", ",".join(KINDS)).split(",")
    if unknown := set(kinds) - KINDS.keys():
        raise LabError(f"SLUICE_LAB_KINDS: no such fault: {', '.join(sorted(unknown))}; there are {', '.join(KINDS)}")
    fitting = [kind for kind in kinds if topology in KINDS[kind].topologies]
    if not fitting:
        raise LabError(f"SLUICE_LAB_KINDS: `{topology}` has none of {', '.join(kinds)}; add another kind")
    count = int(os.environ.get("SLUICE_LAB_FAULTS", "6"))
    return list(enumerate(itertools.islice(schedule(seed, fitting), count), start=1))


def _in_user_namespace():
    return Path("/proc/self/uid_map").read_text().split() != ["0", "0", str(2**32 - 1)]


def _play_all(report, seed, faults, make_rack):
    only = os.environ.get("SLUICE_LAB_ONLY", ".*")
    faults = collections.deque(fault for fault in faults if re.fullmatch(only, str(fault[0])))
    while faults and report.failed < _MAX_FAILURES:
        with make_rack(report) as rack:
            chaos = Chaos(rack)
            while faults:
                number, kind = faults.popleft()
                if KINDS[kind].needs_xdp and _in_user_namespace():
                    report.skip(f"seed {seed}, fault {number}, {kind}", "only root may attach its XDP program")
                elif not chaos.play(f"seed {seed}, fault {number}", kind, random.Random(f"{seed}/{number}")):
                    break
            else:
                chaos.finish()
    if faults:
        report.skip(f"the last {len(faults)} faults", f"{_MAX_FAILURES} have failed")


def run(report, topology, racks):
    """`racks` is {name of the switch: maker of a rack}. Each gets an equal share of the faults."""
    seed = int(os.environ.get("SLUICE_LAB_SEED", "1"))
    faults = _faults(seed, topology)
    for index, (switch, make_rack) in enumerate(racks.items()):
        share = faults[len(faults) * index // len(racks):len(faults) * (index + 1) // len(racks)]
        report.title(f"{len(share)} faults of `{topology}` against {switch}, seed {seed}")
        _play_all(report, seed, share, make_rack)


def run_on_trees(report, topology, rack):
    run(report, topology, {protocol.NAME: functools.partial(rack, protocol=protocol) for protocol in (Stp, Rstp)})
