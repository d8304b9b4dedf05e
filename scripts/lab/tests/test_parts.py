"""The runner of parts must not turn a failure into a pass."""

import io
import pathlib
import sys
import tempfile
import unittest

from lab import parts, timers
from lab.report import Report


def run(scripts, jobs=2, has_room=True, **options):
    out = io.StringIO()
    report = Report(out=out)
    parts.run(report, {name: [sys.executable, "-c", script] for name, script in scripts.items()}, jobs,
              lambda: has_room, **options)
    return (report.passed, report.failed, report.skipped), report.close(), out.getvalue()


class PartsTest(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_counts_add_up_and_skips_are_not_passes(self):
        counts, code, output = run({"a": "print('2 passed, 0 failed')", "b": "print('1 passed, 0 failed, 3 skipped')"})
        self.assertEqual((counts, code), ((3, 0, 3), 0))
        self.assertTrue(output.endswith("\n3 passed, 0 failed, 3 skipped\n"), output)

    def test_output_is_shown_for_a_failure_a_skip_or_on_request(self):
        scripts = {"good": r"print('quiet\n  skipped this: why\n2 passed, 0 failed, 1 skipped')",
                   "bad": r"print('loud\n1 passed, 1 failed')"}
        self.assertRegex(run(scripts, jobs=1)[2], r"^  skipped this: why\n\[1/2\] good: 2 passed, 1 skipped, .* of CPU\n"
                                                  r"loud\n\[2/2\] bad: 1 passed, 1 failed, ")
        self.assertIn("quiet", run(scripts, verbose=True)[2])

    def test_a_part_that_would_pass_the_second_time_fails_the_run(self):
        runs = self.folder / "runs"
        script = f"""
with open({str(runs)!r}, 'a') as runs:
    is_first = runs.tell() == 0
    runs.write('x')
print('1 passed, 1 failed' if is_first else '2 passed, 0 failed')
"""
        self.assertEqual(run({"unsteady": script})[:2], ((1, 1, 0), 1))
        self.assertEqual(runs.read_text(), "x")

    def test_a_part_that_crashes_hangs_or_does_not_count_fails_the_run(self):
        for script in ("print('1 passed, 0 failed'); exit(3)", "print('no count')", "import time; time.sleep(600)"):
            counts, code, output = run({"broken": script}, hang_seconds=1)
            self.assertEqual((counts[1], code), (1, 1), output)
            self.assertIn("FAILED broken runs to its end", output)

    def test_a_machine_without_headroom_still_runs_every_part(self):
        scripts = dict.fromkeys("abc", "print('1 passed, 0 failed')")
        self.assertEqual(run(scripts, has_room=False)[0], (3, 0, 0))

    def test_parts_run_at_the_same_time(self):
        def meets(own, other):
            return f"""
import os, time
open({str(self.folder / own)!r}, 'w').close()
while not os.path.exists({str(self.folder / other)!r}):
    time.sleep(0.01)
print('1 passed, 0 failed')
"""
        self.assertEqual(run({"a": meets("a", "b"), "b": meets("b", "a")}, hang_seconds=60)[0], (2, 0, 0))

    def test_a_heavy_part_waits_for_another_while_a_light_one_overtakes_it(self):
        log = self.folder / "log"
        log.touch()

        def ends_after(own, other):
            return f"""
import time
while {other!r} not in open({str(log)!r}).read():
    time.sleep(0.01)
print({own!r}, file=open({str(log)!r}, 'a'))
print('1 passed, 0 failed')
"""
        scripts = {"first": ends_after("first", "light"), "second": ends_after("second", ""), "light": ends_after("light", "")}
        run(scripts, jobs=3, hang_seconds=60, heavy=("first", "second"))
        self.assertEqual(log.read_text().split(), ["light", "first", "second"])


class LossTest(unittest.TestCase):
    def test_only_a_loss_during_a_stall_is_skipped(self):
        for lost, stolen, expected in ((0, 0, (1, 0, 0)), (0, 5, (1, 0, 0)), (1, 0, (0, 1, 0)), (1, 5, (0, 0, 1))):
            report = Report(out=io.StringIO())
            timers.check_lossless(report, "a drain", lost, stolen)
            self.assertEqual((report.passed, report.failed, report.skipped), expected)
