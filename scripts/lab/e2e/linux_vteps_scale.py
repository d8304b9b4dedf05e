"""Ten times the VLANs on 200 VTEPs cost at most twelve times the time and the memory."""

import json
import pathlib
import statistics
import time

from ..gateway import Gateway
from ..netns import Lab
from ..parts import Part, Tier
from ..report import Report

PART = Part(command="soak vtep-scale", tier=Tier.LONG)
_ROUNDS, _LIMIT = 5, 12
_SITE = {
    "hosts": [{"name": "gw-a", "vtep": "192.0.2.1", "underlay": [{"interface": "up0", "addresses": "192.0.2.1/24"}]}],
    "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": ["gw-a"]}],
    "gatewayBridges": [{"name": "gw"}],
    "trunks": [{"name": "t0", "gatewayBridge": "gw", "host": "gw-a", "interface": "eth1"}],
    "tunnels": [{"name": f"hv-{number}", "zone": "dc", "remote": f"192.0.2.{10 + number}", "vnis": "all"}
                for number in range(200)]}


def _peak_mib(gateway: Gateway) -> float:
    return int(pathlib.Path(f"/proc/{gateway.daemon.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def _measure(vlans: int) -> tuple[float, float]:
    """The seconds to create the VLANs, plan the loss of a VTEP and read the status, and the MiB that this adds."""
    with Lab() as lab:
        space, far = lab.quiet_namespace("gw"), lab.quiet_namespace("far")
        for device in ("eth1", "up0"):
            lab.veth((space, device), (far, device), 1600)
        gateway = Gateway(lab, space, {"eth1": {"kind": "af_packet"}, "up0": {"kind": "af_packet", "mtu": 1600}})
        gateway.start(json.dumps(_SITE))
        gateway.wait_programmed()
        before, began = _peak_mib(gateway), time.monotonic()
        gateway.cli("create", "vlans", f"1-{vlans}", "vni={vid+10000}")
        gateway.cli("delete", "tunnels/hv-1", "--dry-run")
        gateway.cli("status", check=False)
        return time.monotonic() - began, _peak_mib(gateway) - before


def run(report: Report) -> None:
    report.title("1000 VLANs against 100, on 200 VTEPs")
    rounds = [(_measure(100), _measure(1000)) for _ in range(_ROUNDS)]
    for index, unit in enumerate(("s", "MiB")):
        ratios = sorted(large[index] / small[index] for small, large in rounds)
        small, large = (statistics.median(pair[size][index] for pair in rounds) for size in (0, 1))
        ratio = statistics.median(ratios)
        report.check(f"{large:.1f} {unit} against {small:.1f}: {ratio:.1f} times ({ratios[0]:.1f} to {ratios[-1]:.1f})",
                     ratio <= _LIMIT)
