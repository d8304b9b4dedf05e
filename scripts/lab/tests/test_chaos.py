"""The rules by which chaos judges gaps, status and stray frames."""

import random
import types
import unittest
from unittest import mock

from lab import gaps
from lab.e2e.chaos import Chaos
from lab.e2e.chaos_excuses import HOST_OFF, VTEP_NOT_TOLD, were_under_way
from lab.e2e.chaos_faults import KINDS
from lab.e2e.chaos_gaps import GapJudge, Rows
from lab.e2e.chaos_status import Status, Streaks, contradictions
from lab.tally import Stray

RED, BLUE = "red VM to all", "blue VM to all"


class Streams:
    """Two streams of one frame a second, in virtual time."""

    def __init__(self) -> None:
        self.ways = dict.fromkeys((RED, BLUE), types.SimpleNamespace(sink="servers", to=""))
        self._lost: list[tuple[str, ...]] = []

    def elapse(self, seconds: int, *down: str) -> None:
        self._lost += [down] * seconds

    def mark(self) -> int:
        return len(self._lost)

    settled = mark

    def lost_at(self, way: str, _place: str, first: int, last: int) -> int:
        return sum(way in down for down in self._lost[first:last])


def limit(rows: Rows) -> float:
    """1 s for a takeover, 11.4 s after a repair, and 81.6 s for a missed announcement."""
    return gaps.promised(*rows, lease_seconds=0.5)


class GapTest(unittest.TestCase):
    def setUp(self) -> None:
        self.streams = Streams()
        self.judge = GapJudge(self.streams, 1, ("takeover",), limit)

    def late(self) -> list[tuple[str, float]]:
        return [(gap.way, gap.seconds) for gap in self.judge.longest() if gap.seconds > gap.limit]

    def test_a_late_recovery_inside_a_script_fails(self) -> None:
        for kind in ("power_loss", "forward_alone", "new_cluster"):
            for seconds, passes in ((5, True), (20, False)):
                with self.subTest(kind=kind, seconds=seconds):
                    self.assertEqual(not self.play(kind, seconds), passes)

    def play(self, kind: str, recovery_seconds: int) -> list[str]:
        """The violations of a real script, on a rack where each kill costs a minute and the recovery takes so long."""
        streams = Streams()
        judge = GapJudge(streams, 1, KINDS[kind].gap, limit)
        chaos = mock.Mock(Chaos, rack=mock.Mock(streams=streams, ON_VTEP=()), writer=mock.Mock(), draw=random.Random(0),
                          excusing=judge.excusing)
        chaos.rack.kill.side_effect = lambda _: streams.elapse(60, RED, BLUE)
        chaos.expect_traffic.side_effect = lambda: (streams.elapse(recovery_seconds, RED), streams.elapse(1))
        KINDS[kind].inject(chaos)
        return judge.violations()

    def test_a_gap_counts_from_the_repair(self) -> None:
        with self.judge.excusing(HOST_OFF, [RED]):
            self.streams.elapse(60, RED)
        self.streams.elapse(11, RED)
        self.assertEqual(self.late(), [])
        self.streams.elapse(1, RED)
        self.assertEqual(self.late(), [(RED, 12)])

    def test_a_stream_that_keeps_its_path_keeps_its_limit(self) -> None:
        with self.judge.excusing(VTEP_NOT_TOLD, [RED]):
            self.streams.elapse(1, RED, BLUE)
        self.streams.elapse(1, RED, BLUE)
        self.streams.elapse(30, RED)
        self.assertEqual(self.late(), [(BLUE, 2)])

    def test_an_excuse_does_not_reach_back(self) -> None:
        self.streams.elapse(2, RED)
        with self.judge.excusing(HOST_OFF, [RED]):
            self.streams.elapse(60, RED)
        self.assertEqual(self.late(), [(RED, 2)])

    def test_a_stream_with_two_excuses_waits_for_both_repairs(self) -> None:
        with self.judge.excusing(HOST_OFF, [RED]):
            with self.judge.excusing(HOST_OFF, [RED, BLUE]):
                self.streams.elapse(60, RED, BLUE)
            self.assertEqual(self.judge.excused, {RED})
            self.streams.elapse(20, RED, BLUE)
        self.assertEqual(self.late(), [(BLUE, 20)])


def status(health: str, *states: str) -> Status:
    """The states are those of VLANs 1, 2 and so on."""
    verdicts = [{"state": state, "vids": [{"first": vid, "last": vid}]} for vid, state in enumerate(states, start=1)]
    return {"health": f"HEALTH_{health}", "vlans": {"verdicts": verdicts}}


class StatusTest(unittest.TestCase):
    def test_each_vlan_is_compared_with_its_own_streams(self) -> None:
        for said, down, expected in (
                (status("OK", "redundant"), {}, []),
                (status("DEGRADED", "no-backup"), {"red": 1}, ["red is down"]),
                (status("DEGRADED", "unknown"), {"red": 1}, []),
                (status("FAILED", "down", "redundant"), {"red": 1}, []),
                (status("FAILED", "redundant", "down"), {"red": 1}, ["red is down", "VLAN 2 passes"]),
                (status("FAILED", "no-backup"), {}, ["all streams pass"]),
                ({}, {"red": 1}, [])):
            with self.subTest(said=said, down=down):
                self.assertEqual(contradictions(said, down), expected)

    def test_a_stream_without_a_path_excuses_no_other(self) -> None:
        self.assertEqual(contradictions(status("OK", "redundant"), {"east": 1, "west": 1}, ["east"]), ["west is down"])

    def test_a_contradiction_counts_once_when_it_has_lasted_without_a_break(self) -> None:
        streaks = Streaks(2)
        reached = ["".join(streaks.add(found)) for found in ("a", "ab", "b", "ab", "ab", "a")]
        self.assertEqual(reached, ["", "", "", "b", "", "a"])


class StrayTest(unittest.TestCase):
    def test_a_new_root_port_excuses_no_loop_leak_or_lasting_duplicate(self) -> None:
        first = Stray("red east to all", "west", "duplicated", 10, 0)
        for place, fault, number, is_excused in (
                ("red VM", "duplicated", 17, True), ("red VM", "duplicated", 18, False), ("west", "duplicated", 10, False),
                ("blue VM", "misdelivered", 10, False), ("east", "in VLAN 7", 10, False)):
            with self.subTest(place=place, fault=fault, number=number):
                self.assertEqual(were_under_way([first, Stray(first.way, place, fault, number, 0)], 8), is_excused)
