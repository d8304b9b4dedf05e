"""Clients of the API: the tests in `python/tests`, the guide's examples, and who is let in.

The package's wheel is built and installed outside the checkout.
"""

import os
import re
import tempfile
from pathlib import Path

from .. import netns, pypi
from ..parts import HANG_SECONDS, Part
from ..report import Report
from . import cluster_access, guide
from .trio import Trio

PART = Part(packages=("python3-venv",))
_ROOT = Path(__file__).parents[3]


def run(report: Report) -> None:
    with tempfile.TemporaryDirectory() as folder:
        client = pypi.install_client(folder)
        _unit_tests(report, client)
        with Trio(report) as trio:
            guide.run(report, trio, client)
            cluster_access.run(report, trio)


def _unit_tests(report: Report, client: str) -> None:
    report.title("The Python client")
    # The tests start programs while channels are open, and gRPC's fork handlers would wait for their calls.
    environment = os.environ | {"PYTHONPATH": f"{client}:{_ROOT / 'scripts'}",
                                "GRPC_ENABLE_FORK_SUPPORT": "0", "GRPC_VERBOSITY": "NONE", "no_proxy": "*"}
    done = netns.run(pypi.python("client"), "-P", "-m", "unittest", "discover", "--verbose", _ROOT / "python" / "tests",
                     env=environment, check=False, timeout=HANG_SECONDS / 2, preexec_fn=netns.die_with_parent)
    for name, verdict in re.findall(r"^test_(\w+) \(.*\) \.\.\. (.*)$", done.stderr, re.MULTILINE):
        report.check(name.replace("_", " "), verdict == "ok", verdict)
    report.check("all tests pass", done.returncode == 0 and re.search(r"^Ran [1-9]", done.stderr, re.MULTILINE),
                 done.stderr.partition("=" * 70)[2] + done.stdout or done.stderr)
