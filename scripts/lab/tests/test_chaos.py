"""The rules by which chaos judges status and stray frames."""

import unittest

from lab.e2e.chaos import were_under_way
from lab.e2e.chaos_status import Status, Streaks, contradictions
from lab.tally import Stray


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
