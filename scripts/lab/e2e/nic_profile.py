"""The site and the generator's profile in perf/nics fit each other. Two namespaces stand for the two machines."""

import json
import os
from pathlib import Path

from ..gateway import Gateway
from ..netns import Lab
from ..parts import Part, Tier
from ..report import Report

# Only .ci/run builds the optimised generator.
PART = Part(tier=Tier.CI)

FILES = Path(__file__).resolve().parents[3] / "perf/nics"
MTUS = {"trunk": 1500, "up": 1550}


def run(report: Report) -> None:
    with Lab() as lab:
        device, generator = lab.quiet_namespace("gw"), lab.quiet_namespace("generator")
        for name, mtu in MTUS.items():
            lab.veth((device, name), (generator, name), mtu)
        gateway = Gateway(lab, device, {name: {"kind": "af_packet", "mtu": mtu} for name, mtu in MTUS.items()}, name="gw")
        gateway.start((FILES / "site.yaml").read_text())
        result = Path(lab.path("result.json"))
        lab.execute(generator, Path(os.environ["SLUICED"]).with_name("sluice-loadgen"), FILES / "loadgen.toml",
                    *(f"--interface={name}:kind=af_packet,mtu={mtu}" for name, mtu in MTUS.items()),
                    "--wait-for-forwarding", "--warm-up=0", "--seconds=0.3", f"--result={result}")
        found = json.loads(result.read_text())
        wrong = found["corrupt"] + found["total"]["wrong_vlan"] + found["total"]["wrong_port"]
        report.check("both streams pass the gateway unchanged",
                     wrong == 0 and all(stream["received"] for stream in found["streams"]), json.dumps(found))
