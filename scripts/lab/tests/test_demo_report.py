"""The demo prints one line for a part that passes, and all of a part that fails."""

import io
import unittest

from lab.demo_report import DemoReport
from lab.netns import LabError


def printed(passes, verbose=False):
    out = io.StringIO()
    report = DemoReport(verbose=verbose, out=out)
    with report.summarised():
        report.title("A walk")
        report.block("a table")
        report.check("first", True)
        report.step(1, "a frame is sent", "one copy", "two copies", passes)
        report.check("last", True)
    return out.getvalue()


class DemoReportTest(unittest.TestCase):
    def test_part_that_passes_is_one_line(self):
        self.assertEqual(printed(True), "  ok     A walk (3 checks)\n")

    def test_part_that_fails_prints_as_if_verbose(self):
        self.assertEqual(printed(False), printed(False, verbose=True))
        self.assertRegex(printed(False), r"(?s)A walk.*a table.*first.*two copies.*FAILED.*last")

    def test_error_prints_what_led_to_it(self):
        out = io.StringIO()
        report = DemoReport(out=out)
        with self.assertRaises(LabError), report.summarised():
            report.title("A walk")
            raise LabError("no daemon")
        self.assertIn("A walk", out.getvalue())

    def test_skip_is_never_hidden(self):
        out = io.StringIO()
        report = DemoReport(out=out)
        with report.summarised():
            report.skip("captures", "no tshark")
        self.assertEqual(out.getvalue(), "  skipped captures: no tshark\n")

    def test_detail_appears_when_a_later_check_fails(self):
        out = io.StringIO()
        report = DemoReport(out=out)
        with report.detail():
            report.block("a table")
        report.check("first", True)
        self.assertNotIn("a table", out.getvalue())
        report.check("second", False)
        self.assertIn("a table", out.getvalue())
