"""What the scripts say when they cannot do their work."""

import unittest
from pathlib import Path

from lab.netns import run

_SCRIPTS = Path(__file__).parents[2]


class Scripts(unittest.TestCase):
    def test_without_dpkg_the_packages_of_fedora_are_named(self) -> None:
        script = 'source "$0"; PATH=/nonexistent; need_packages libdpdk-dev gcc iproute2'
        said = run("bash", "-c", script, _SCRIPTS / "lib.sh").stderr
        self.assertIn("dnf install dpdk-devel gcc iproute\n", said)

    def test_a_tag_of_another_version_is_not_published(self) -> None:
        done = run("env", "CARGO_TARGET_DIR=/nonexistent", _SCRIPTS / "downloads", "publish", "v0.0.0", check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("tag v0.0.0: Cargo.toml has the version", done.stderr)
