"""The rules by which chaos compares status with the frames."""

import unittest

from lab.e2e.chaos_status import Status, Streaks, contradictions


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
