"""`./scripts/bench idle`: the CPU time of daemons without traffic, beside that of an older release.

All settings are the defaults, and the workers share their CPUs. docs/develop/benchmarks.md explains the rows.
"""

import argparse
import json
import os
import sys
import time
from collections.abc import Callable

from .bfd_peers import BfdPeers
from .e2e.pair import COMPUTE, GATEWAYS, Pair
from .fabric import Fabric
from .gateway import Gateway
from .netns import PATIENCE, Lab, LabError, processes_in, wait_until
from .report import Report
from .usage import Usage, measure

PROGRAMS = {"SLUICED": "sluiced", "SLUICE": "sluice", "SLUICE_WITNESS": "sluice-witness"}
PEERS = 500
SETTLE_SECONDS = 1.5


class DefaultPair(Pair):
    TIMERS = None


def _at_rest(rows: dict[str, list[str]], seconds: float) -> dict[str, Usage]:
    """Measures each row's namespaces, which hold a daemon and its link watchdog."""
    time.sleep(SETTLE_SECONDS)
    groups = [[pid for space in spaces for pid in processes_in(space)] for spaces in rows.values()]
    return dict(zip(rows, measure(groups, seconds), strict=True))


def _alone(seconds: float) -> dict[str, Usage]:
    with Lab() as lab:
        space, stations = lab.quiet_namespace("gw-a"), lab.quiet_namespace("stations")
        for name in ("trunk", "guest"):
            lab.veth((space, name), (stations, name))
        gateway = Gateway(lab, space, {name: {"kind": "af_packet"} for name in ("trunk", "guest")})
        gateway.start(json.dumps({
            "hosts": [{"name": gateway.name}],
            "bridges": [{"name": "web"}],
            "gatewayBridges": [{"name": "gw", "mode": "lease"}],
            "trunks": [{"name": "t", "gatewayBridge": "gw", "host": gateway.name, "interface": "trunk"}],
            "vlanLinks": [{"gatewayBridge": "gw", "vid": 100, "bridge": "web"}],
            "accessPorts": [{"name": "p", "bridge": "web", "host": gateway.name, "interface": "guest"}]}))
        if not gateway.wait_link_up(2):
            raise LabError(f"the ports do not forward:\n{gateway.log()}")
        return _at_rest({"a lone gateway": [space]}, seconds)


def _pair(seconds: float) -> dict[str, Usage]:
    with DefaultPair(Report()) as pair:
        pair.form()
        spaces = {name: gateway.namespace for name, gateway in pair.gateways.items()}
        return _at_rest({"a pair of gateways": [spaces[name] for name in GATEWAYS],
                         "its witness": [pair.witness.space], "its compute host": [spaces[COMPUTE]]}, seconds)


def _bfd(seconds: float) -> dict[str, Usage]:
    with Lab() as lab:
        fabric, space = Fabric(lab), lab.quiet_namespace("gw-a")
        leg = fabric.attach("gw-a", 1, space, capture=False)
        peers = BfdPeers(fabric.space, leg.v4, PEERS)
        lab.on_close(peers.close)
        gateway = Gateway(lab, space, {leg.device: {"kind": "af_packet"}})
        gateway.start(json.dumps({
            "hosts": [leg.host()],
            "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": [gateway.name]}],
            "bridges": [{"name": "web", "vni": 5001}],
            "tunnels": [{"name": f"peer-{number}", "zone": "dc", "remote": address, "bridges": ["web"], "bfd": {}}
                        for number, address in enumerate(peers.addresses)]}))
        if not wait_until(peers.are_up, PATIENCE, 0.1):
            raise LabError(f"the BFD sessions do not come up:\n{gateway.log()}")
        rows = _at_rest({f"BFD to {PEERS} peers": [space]}, seconds)
        if not peers.are_up() or len(gateway.ready_peers()) != PEERS:
            raise LabError(f"BFD sessions went down during the measurement:\n{gateway.log()}")
        return rows


SCENES: dict[str, Callable[[float], dict[str, Usage]]] = {"alone": _alone, "pair": _pair, "bfd": _bfd}


def _print_row(name: str, ours: tuple[float, float], old: tuple[float, float]) -> None:
    ratio = f"{ours[0] / old[0]:.2f}" if old[0] else ""
    print(f"{name:22}{ours[0]:10.1f}{old[0]:10.1f}{ratio:>7}{ours[1]:12.0f}{old[1]:10.0f}", flush=True)


def _print_usage(name: str, ours: Usage, old: Usage, with_threads: bool) -> None:
    totals = [(sum(usage.cpu_ms.values()), sum(usage.wakeups.values())) for usage in (ours, old)]
    _print_row(name, totals[0], totals[1])
    for thread in sorted({*ours.cpu_ms, *old.cpu_ms}) if with_threads else ():
        rates = [(usage.cpu_ms.get(thread, 0.0), usage.wakeups.get(thread, 0.0)) for usage in (ours, old)]
        if max(rates)[0] >= 1:
            _print_row(f"  {thread}", rates[0], rates[1])


def main() -> None:
    parser = argparse.ArgumentParser(prog="./scripts/bench idle", description=__doc__)
    parser.add_argument("--scene", action="append", choices=SCENES, help="only this one; may be repeated")
    parser.add_argument("--seconds", type=int, default=4, help="of each measurement (4)")
    parser.add_argument("--threads", action="store_true", help="also list the threads that use 1 ms/s or more")
    options = parser.parse_args()
    if options.seconds < 1:
        parser.error("--seconds must be at least 1")
    folder = os.environ.get("SLUICE_OLD_RELEASE", "")
    old = {variable: os.path.join(folder, program) for variable, program in PROGRAMS.items()}
    if not folder or not all(os.access(path, os.X_OK) for path in old.values()):
        raise LabError(f"SLUICE_OLD_RELEASE is {folder!r}: name a folder with {', '.join(PROGRAMS.values())}")
    ours = {variable: os.environ[variable] for variable in PROGRAMS}
    os.environ.pop("SLUICE_LAB_IDLE_SLEEP", None)
    print(f"{'':22}{'CPU ms/s':>10}{'older':>10}{'ratio':>7}{'wake-ups/s':>12}{'older':>10}")
    for scene in options.scene or SCENES:
        results = []
        for programs in (ours, old):
            os.environ.update(programs)
            results.append(SCENES[scene](options.seconds))
        for name, usage in results[0].items():
            _print_usage(name, usage, results[1][name], options.threads)


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"error: {error}")
