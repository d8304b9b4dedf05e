"""Each hidden fault of the playground shows as `reveal` says, and the site is healthy again after `repair`."""

import re

from ..netns import Lab
from ..parts import Part, Tier
from ..play.faults import KINDS
from ..report import Report
from .playground import Playground

PART = Part(command="soak operate", tier=Tier.LONG)
STATUS = "sluice status --all-hosts"
# A command, and a pattern for its output. GATEWAY is the place of the fault.
EVIDENCE = {"silent-trunk": (STATUS, "== GATEWAY ==.*TRUNK_SILENT"),
            "missing-vlan": (STATUS, r"== [^=]*GATEWAY[^=]* ==.*VLAN_MISSING"),
            "silent-uplink": (STATUS, "== GATEWAY ==[^=]*UNDERLAY_SILENT"),
            "small-mtu": (STATUS, r"== [^=]*cn-1[^=]* ==.*way\s+to\s+GATEWAY;"),
            "second-gateway": (STATUS, r"VTEP\s+GATEWAY.*LOOP_CUT"),
            "wrong-vni": (STATUS, r"DEGRADED.*10\.255\.0\.11\s+sends\s+VNI\s+50500.*VTEP_MISMATCH")}


def run(report: Report) -> None:
    report.title("The playground's hidden faults")
    with Lab() as lab:
        play = Playground(lab, lab.quiet_namespace("desk"), "home")
        play.wait_prompt()
        for kind in KINDS:
            play.run(f"fault {kind}")
            gateway = re.search("gw-[ab]|hv-1", play.run("reveal"))[0]
            line, pattern = EVIDENCE[kind]
            play.check_shows(report, f"{kind} shows at {gateway}", line, pattern.replace("GATEWAY", gateway))
            play.run("repair")
            play.check_shows(report, "repaired, every host is OK", f"{STATUS}; echo code $?", "code 0")
