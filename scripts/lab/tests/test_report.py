"""The waiting check passes on a late state, and says what it saw if the state never comes."""

import io
import unittest

from lab.netns import LabError
from lab.report import Report


class EventuallyTest(unittest.TestCase):
    def setUp(self) -> None:
        self.out = io.StringIO()
        self.report = Report(out=self.out)

    def test_a_late_state_counts_as_one_pass(self) -> None:
        answers = [LabError("no answer"), {}, {"state": "down"}, {"state": "up"}]

        def probe() -> object:
            if isinstance(answer := answers.pop(0), LabError):
                raise answer
            return answer

        self.assertTrue(self.report.eventually("the port is up", probe, lambda port: port["state"] == "up"))
        self.assertEqual((self.report.passed, self.report.failed), (1, 0))

    def test_a_failure_shows_the_last_value(self) -> None:
        self.assertFalse(self.report.eventually("the port is up", lambda: "down", "up".__eq__, seconds=0))
        self.assertEqual((self.report.passed, self.report.failed), (0, 1))
        self.assertIn("last seen: down", self.out.getvalue())

    def test_a_missing_key_fails_and_is_named(self) -> None:
        self.assertFalse(self.report.eventually("the port is up", dict, lambda port: port["state"], seconds=0))
        self.assertIn("KeyError: 'state'", self.out.getvalue())
