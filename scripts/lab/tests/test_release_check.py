"""The release check picks its steps from what changed, resumes, and counts only what has passed on the present tree."""

import os
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from lab.netns import PATIENCE, start_time, wait_until
from release_check.steps import Lane

# Its arguments are the checkout, the steps and the command line. The tag `release` is the last release.
# Each step first adds its name to target/ran.
_PROGRAM = """
import ast, os, pathlib, signal, subprocess, sys, time
from release_check.__main__ import main
from release_check.runner import Check
from release_check.steps import Release, Step
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background jobs ignore it
root = pathlib.Path(sys.argv[1])
if "SIGNAL_IN_POPEN" in os.environ:
    class Interrupted(subprocess.Popen):
        def __init__(self, command, **options):
            super().__init__(command, **options)
            if command[0] == "nice":
                while not (root / "target/go").exists():
                    time.sleep(0.01)
                signal.raise_signal(signal.SIGTERM)
    subprocess.Popen = Interrupted
steps = [Step(name, f"echo {name} >>target/ran; {command}", *rest) for name, command, *rest in ast.literal_eval(sys.argv[2])]
sys.exit(main(Check(root, root / "target"), steps, Release("0.1.0", "release"), sys.argv[3:]))
"""
_PASS = "echo 3 passed, 0 failed"
# Runs until it is ended, unless target/quick exists.
_SLOW = "test -e target/quick || { sleep 600 & echo $! >target/pid; wait; }"
_LOCK = 'name = "wire"\nversion = "0.1.0"\n\nname = "prost"\nversion = "0.1.0"\nchecksum = "a"\n'
_WIRE = [("a", _PASS), ("wire", _PASS, 0, ("wire", "Cargo.lock"))]


class ReleaseCheckTest(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in {".gitignore": "target", "code.rs": "1", "docs/page.md": "1", "target/ran": "", "wire/lib.rs": "1",
                           "wire/old.rs": "old", "Cargo.lock": _LOCK}.items():
            self.write(name, text)
        self.git("init")
        self.commit()
        self.git("update-ref", "refs/tags/release", "HEAD")

    def write(self, name, text):
        (self.root / name).parent.mkdir(exist_ok=True)
        (self.root / name).write_text(text)

    def git(self, *arguments):
        subprocess.run(["git", "-c", "user.name=lab", "-c", "user.email=lab@sluice.invalid", "-c", "commit.gpgsign=false",
                        *arguments], cwd=self.root, check=True, capture_output=True)

    def commit(self):
        self.git("add", ".")
        self.git("commit", "-m", "a change")

    def start(self, steps, *words, **environment):
        process = subprocess.Popen([sys.executable, "-c", _PROGRAM, self.root, repr(steps), *words], text=True,
                                   stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env={**os.environ, **environment})
        self.enterContext(process)
        self.addCleanup(process.terminate)
        return process

    def finish(self, process, ran, closing):
        """Checks which steps ran, the last line and the exit code. Returns the output."""
        output = process.communicate(timeout=PATIENCE)[0]
        self.assertEqual(((self.root / "target/ran").read_text().split(), output.splitlines()[-1]), (ran, closing), output)
        self.assertEqual(process.returncode, 0 if closing.endswith(" 0 failed") else 1, output)
        self.write("target/ran", "")
        return output

    def check(self, steps, ran, closing, *words, **environment):
        return self.finish(self.start(steps, *words, **environment), ran, closing)

    def why(self):
        """What --list says of the last of `_WIRE`."""
        return self.start(_WIRE, "--list").communicate(timeout=PATIENCE)[0].rpartition("# on request, ")[2].strip()

    def sleeper(self):
        """Waits until `_SLOW` runs, and returns the id of its child."""
        file = self.root / "target/pid"
        self.assertTrue(wait_until(lambda: file.exists() and file.read_text(), PATIENCE))
        pid = int(file.read_text())
        file.unlink()
        return pid

    def test_only_the_failed_step_runs_again(self):
        steps = [("a", "test -e target/mended"), ("b", _PASS)]
        self.assertRegex(self.check(steps, ["a", "b"], "1 passed, 1 failed"), r"b +passed +3 passed, 0 failed .* target/b.log")
        self.write("target/mended", "")
        self.check(steps, ["a"], "2 passed, 0 failed")
        self.check(steps, [], "2 passed, 0 failed")

    def test_exit_code_and_closing_line_must_both_be_good(self):
        steps = [("a", f"{_PASS}; false"), ("b", f"{_PASS}; echo 3 passed, 1 failed"),
                 ("c", "echo 'test result: ok. 0 passed; 0 failed; 0 ignored'"), ("d", f"{_PASS}, 1 skipped")]
        self.check(steps, ["a", "b", "c", "d"], "0 passed, 4 failed")

    def test_documents_and_commits_keep_a_result_and_code_does_not(self):
        steps = [("a", _PASS)]
        self.check(steps, ["a"], "1 passed, 0 failed")
        self.write("docs/page.md", "2")
        self.commit()
        self.check(steps, [], "1 passed, 0 failed")
        for name in ("code.rs", "untracked.rs"):
            self.write(name, "2")
            self.assertIn("other tree: passed", self.check(steps, [], "0 passed, 0 failed, 1 not run", "--table"))
            self.check(steps, ["a"], "1 passed, 0 failed")

    def test_a_change_in_an_ignored_folder_keeps_a_result(self):
        steps = [("a", _PASS, 0, (), ("wire",)), ("b", _PASS)]
        self.check(steps, ["a", "b"], "2 passed, 0 failed")
        self.write("wire/lib.rs", "2")
        self.check(steps, ["b"], "2 passed, 0 failed")

    def test_a_step_does_not_count_if_the_tree_was_edited_meanwhile(self):
        steps = [("a", "echo 2 >code.rs")]
        self.check(steps, ["a"], "0 passed, 0 failed, 1 not run")
        self.write("code.rs", "1")
        self.check(steps, [], "0 passed, 0 failed, 1 not run", "--table")

    def test_a_signal_ends_the_children_and_the_next_run_resumes(self):
        steps = [("a", _PASS), ("b", _SLOW), ("c", _PASS)]
        for number, ran in ((signal.SIGINT, ["a", "b"]), (signal.SIGTERM, ["b"])):
            process = self.start(steps)
            child = self.sleeper()
            process.send_signal(number)
            self.assertRegex(self.finish(process, ran, "1 passed, 0 failed, 2 not run"), r"b +interrupted")
            self.assertIsNone(start_time(child))
        self.write("target/quick", "")
        self.check(steps, ["b", "c"], "3 passed, 0 failed")

    def test_a_signal_during_the_start_of_a_step_ends_its_children(self):
        process = self.start([("a", _SLOW)], SIGNAL_IN_POPEN="1")
        child = self.sleeper()
        self.write("target/go", "")
        self.finish(process, ["a"], "0 passed, 0 failed, 1 not run")
        self.assertIsNone(start_time(child))

    def test_a_second_check_leaves_a_running_step_alone(self):
        steps = [("a", _SLOW), ("b", _PASS)]
        self.start(steps)
        self.sleeper()
        self.assertRegex(self.check(steps, ["a", "b"], "1 passed, 0 failed, 1 not run"), r"a +running")

    def test_steps_are_selected_by_name_or_group(self):
        steps = [("a/1", _PASS), ("a/2", _PASS), ("b/1", _PASS), ("b/2", _PASS)]
        self.check(steps, ["b/2", "a/1", "a/2"], "3 passed, 0 failed", "b/2", "a")
        self.assertEqual(self.start(steps, "c").wait(PATIENCE), 2)

    def test_an_unchanged_step_on_request_needs_its_name_or_all(self):
        steps = [("a", _PASS), ("b/1", _PASS, 0, ("wire",)), ("b/2", _PASS, 0, ("wire",))]
        self.assertIn("--all adds the other 2", self.check(steps, ["a"], "1 passed, 0 failed"))
        self.check(steps, ["b/2"], "1 passed, 0 failed", "b/2")
        self.check(steps, ["b/1"], "3 passed, 0 failed", "--all")

    def test_a_change_since_the_release_selects_the_steps_that_cover_it(self):
        self.write("wire/lib.rs", "2")
        self.commit()
        steps = [*_WIRE, ("code", _PASS, 0, ("code.rs",))]
        self.assertIn("since 0.1.0 select 1 of", self.check(steps, [], "0 passed, 0 failed, 2 not run", "--table"))
        self.check(steps, ["a", "wire"], "2 passed, 0 failed")
        self.assertEqual(self.why(), "selected: wire/lib.rs changed")

    def test_new_edited_and_moved_files_are_changes_before_their_commit(self):
        self.write("wire/new.rs", "1")
        self.assertEqual(self.why(), "selected: wire/new.rs changed")
        self.write("wire/lib.rs", "2")
        self.assertEqual(self.why(), "selected: wire/lib.rs changed, and 1 more")
        self.git("mv", "wire/old.rs", "moved.rs")
        self.assertEqual(self.why(), "selected: wire/lib.rs changed, and 2 more")

    def test_neighbours_documents_tests_and_undone_changes_select_nothing(self):
        for name in ("wireless/lib.rs", "wire/README.md", "wire/tests.rs", "wire/tests/it.rs", "wire/lib.rs"):
            self.write(name, "2")
        self.commit()
        self.write("wire/lib.rs", "1")
        self.assertEqual(self.why(), "left out: nothing that it covers changed")

    def test_a_new_version_is_no_change_and_a_new_dependency_is(self):
        self.check(_WIRE, ["a", "wire"], "2 passed, 0 failed", "--all")
        self.write("Cargo.lock", _LOCK.replace("0.1.0", "0.2.0", 1))
        self.assertIn("left out", self.why())
        self.check(_WIRE, ["a"], "2 passed, 0 failed", "--all")
        self.write("Cargo.lock", _LOCK.replace("0.1.0", "0.2.0").replace('"a"', '"b"'))
        self.check(_WIRE, ["a", "wire"], "2 passed, 0 failed")

    def test_a_history_without_the_release_selects_every_step(self):
        self.git("tag", "--delete", "release")
        self.assertIn("selected: the history lacks release", self.why())
        self.check(_WIRE, ["a", "wire"], "2 passed, 0 failed")

    def test_the_result_of_a_step_on_request_belongs_to_its_paths_and_command(self):
        self.write("wire/lib.rs", "2")
        self.check(_WIRE, ["a", "wire"], "2 passed, 0 failed")
        self.write("code.rs", "2")
        self.commit()
        self.check(_WIRE, ["a"], "2 passed, 0 failed")
        (self.root / "wire/old.rs").unlink()
        self.assertRegex(self.check(_WIRE, [], "0 passed, 0 failed, 2 not run", "--table"), "wire +other tree: passed")
        self.check(_WIRE, ["a", "wire"], "2 passed, 0 failed")
        self.check([("wire", f"{_PASS}; true", *_WIRE[1][2:])], ["wire"], "1 passed, 0 failed")

    def test_only_an_edit_of_its_own_paths_spoils_a_running_step_on_request(self):
        steps = [("a", "echo 2 >code.rs", 0, ("wire",)), ("b", "echo 3 >code.rs", 0, ("code.rs",))]
        self.check(steps, ["a", "b"], "1 passed, 0 failed, 1 not run", "--all")

    def test_no_variable_narrows_a_step(self):
        steps = [("a", 'test "$SLUICE_COMPAT" -a -z "$SLUICE_LAB_KINDS"')]
        self.check(steps, ["a"], "1 passed, 0 failed", SLUICE_COMPAT="check.py", SLUICE_LAB_KINDS="kill")

    def test_the_lanes_run_side_by_side_each_at_its_priority(self):
        meet = "until test -e target/0 -a -e target/10 -a -e target/19; do sleep 0.05; done"
        steps = [(lane.name, f'touch target/{lane}; {meet}; test "$(nice)" = {min(os.nice(0) + lane, 19)}', lane.value)
                 for lane in Lane]
        self.assertEqual(self.start(steps).wait(PATIENCE), 0)
