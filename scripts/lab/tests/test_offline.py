"""What is handed to operators beside the programs holds together; needs neither network nor root."""

import os
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = os.path.normpath(os.path.join(os.path.dirname(__file__), *[os.pardir] * 3))


class GuideTest(unittest.TestCase):
    def test_a_vlan_that_is_no_number_is_a_wrong_command_line(self):
        script = os.path.join(ROOT, "docs", "integrate", "provision.py")
        for link in ("gw/abc", "gw", "/7"):
            for command in (["link", link, "web"], ["unlink", link]):
                done = subprocess.run(
                    [sys.executable, script, "--endpoints", "gw-a:7443", "--ca", "ca.crt", *command],
                    capture_output=True, text=True, check=False)
                self.assertEqual(done.returncode, 2, done.stderr)
                self.assertIn("GATEWAY_BRIDGE/VID", done.stderr.splitlines()[-1])


class ServiceTest(unittest.TestCase):
    @unittest.skipUnless(shutil.which("systemd-analyze"), "systemd is not installed")
    def test_systemd_understands_every_line_of_the_unit(self):
        with open(os.path.join(ROOT, "packaging", "sluiced.service"), encoding="utf-8") as file:
            unit = file.read()
        # Where it is tested it need not be installed.
        unit = unit.replace("ExecStart=sluiced", "ExecStart=/bin/true")
        with tempfile.TemporaryDirectory() as folder:
            path = os.path.join(folder, "sluiced.service")
            with open(path, "w", encoding="utf-8") as file:
                file.write(unit)
            done = subprocess.run(["systemd-analyze", "verify", "--man=no", path],
                                  capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
