"""The site of the guide "Your first site", built from the guide's own files. Only the interfaces' names are replaced."""

import json
import pathlib
import re
from typing import Any

import yaml

from ..parts import Part, Tier, Weight
from ..report import Report
from .guide_result import check_guide_result
from .pair import GATEWAYS, Pair

PART = Part(weight=Weight.HEAVY, command="soak fabric", tier=Tier.LONG)
_GUIDE = pathlib.Path(__file__).parents[3] / "docs" / "first-site.md"
_VID = 10
_VM = 11


def _guide_file(name: str) -> dict[str, list[dict[str, Any]]]:
    (text,) = re.findall(rf"^```yaml\n# \S*{re.escape(name)}\n(.*?)^```$", _GUIDE.read_text(), re.DOTALL | re.MULTILINE)
    return dict(yaml.safe_load(text.replace("eth1", "trunk").replace("vm1", "guest")))


class FirstSite(Pair):
    HOSTS = GATEWAYS

    def document(self) -> str:
        """The files of steps 1 and 3. The second replaces the objects that it names."""
        site = _guide_file("site.yaml")
        for kind, objects in _guide_file("pair.yaml").items():
            site[kind] = list({one["name"]: one for one in (*site.get(kind, ()), *objects)}.values())
        # A tunnel must not go down for want of a CPU.
        site["tunnelZones"][0]["bfd"] = {"interval": "1s", "multiplier": 5}
        # The lab sees by an access port that a gateway runs, even one that stands by.
        site["bridges"].append({"name": "lab"})
        site["accessPorts"].append({"name": "lab", "bridge": "lab", "host": GATEWAYS[1], "interface": "guest"})
        return json.dumps(site)


def run(report: Report) -> None:
    report.title("The first site")
    with FirstSite(report) as pair:
        pair.form()
        check_guide_result(pair, pair.configured, {GATEWAYS[0]: _VM}, _VID)
