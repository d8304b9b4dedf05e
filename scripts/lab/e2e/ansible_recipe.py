"""The Ansible recipe of the API guide, run by ansible-core."""

import re
import subprocess
from pathlib import Path

from .. import pypi
from ..report import Report
from .trio import Trio


def check(report: Report, trio: Trio, folder: str, guide: str) -> None:
    """`folder` has the client certificate that the recipe names."""
    (recipe,) = re.findall(r"^```ansible\n(.*?)^```$", Path(guide).read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)
    Path(folder, "play.yaml").write_text(recipe, encoding="utf-8")
    playbook = Path(pypi.python("ansible")).with_name("ansible-playbook")

    def links() -> set[str]:
        return set(trio.gateways["gw-a"].cli("get", "vlanLinks", "-o", "name").stdout.split())
    before = links()
    for what, options, changed, added in (
            ("--check reports a change, and makes none", ["--check"], 1, set()),
            ("the first run makes the link", [], 1, {"vlanLinks/gw/300"}),
            ("a second run changes nothing", [], 0, {"vlanLinks/gw/300"}),
            ("an empty variable removes only Ansible's objects", ["-e", '{"site": {"bridges": []}}'], 1, set())):
        done = subprocess.run(
            ["ip", "netns", "exec", trio.spaces["gw-b"], "env", f"ANSIBLE_HOME={folder}", "LC_ALL=C.UTF-8",
             playbook, "play.yaml", *options],
            cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
        report.check(f"Ansible: {what}",
                     done.returncode == 0 and f"changed={changed}" in done.stdout and links() == before | added,
                     f"{done.stdout}{done.stderr}{links()}")
