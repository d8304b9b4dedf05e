"""`lab e2e [PART ...]`: runs the end-to-end tests, or the parts that are named.

Each part runs once, in a process of its own, up to SLUICE_LAB_JOBS at a time while the CPUs have room.
`demo` is a part as well.
"""

import importlib
import os
import signal
import sys
import traceback

from .. import parts
from ..netns import LabError, stay_in_memory
from ..report import Report
from . import (aggregation, badinput, cluster, cluster_access, cluster_links, cluster_macs, cluster_reuse, cluster_trouble, crash,
               disk_faults, disk_reverted,
               cluster_clocks, cluster_networks,
               guide, interfaces, lengths, loops, members, overlay_bfd, overlay_foreign, overlay_matrix, overlay_moves,
               overlay_mtu, overlay_refused, overlay_transfer, overlay_trunks, overlay_underlay,
               overlay_wire, redundancy_bundled, redundancy_dpdk, redundancy_guard, redundancy_hostile, redundancy_joined,
               redundancy_paths,
               redundancy_figures, redundancy_last, redundancy_lease, redundancy_many, redundancy_mlag, redundancy_replaced,
               redundancy_ring, redundancy_shared, redundancy_status, reserved, scale, tags, taps, upgrade)

PARTS = {module.__name__.rpartition(".")[2]: module for module in (
    tags, reserved, loops, aggregation, taps, lengths, scale, badinput, crash, overlay_wire, overlay_refused,
    overlay_moves, overlay_foreign, overlay_mtu, overlay_underlay, overlay_bfd, overlay_trunks,
    overlay_transfer, overlay_matrix, members, cluster, cluster_macs, cluster_reuse, cluster_trouble, cluster_access, guide,
    cluster_clocks, cluster_networks,
    cluster_links, redundancy_lease, redundancy_many, redundancy_mlag, redundancy_bundled, redundancy_ring, redundancy_paths,
    redundancy_figures, redundancy_shared, redundancy_joined, redundancy_replaced, redundancy_guard, redundancy_dpdk, redundancy_hostile,
    redundancy_last, redundancy_status, upgrade, interfaces, disk_faults, disk_reverted)}
# These start first, so that no long part is left to run alone at the end.
SLOWEST = ("redundancy_mlag", "redundancy_lease", "redundancy_ring", "redundancy_joined", "redundancy_bundled",
           "redundancy_replaced", "cluster_access", "demo")
CPUS = len(os.sched_getaffinity(0))
# Parts wait most of the time.
JOBS = int(os.environ.get("SLUICE_LAB_JOBS", 3 * CPUS))
# What `./scripts/soak bridge` runs: each part, with the Debian packages that it needs beyond those of the other parts.
BRIDGE = {
    "bridge_fragments": (),
    "bridge_groups": (),
    "bridge_links": ("lldpd",),
    "bridge_programs": ("dnsmasq-base", "udhcpc", "keepalived", "radvd", "iputils-ping"),
    "bridge_modes": (),
    "bridge_silent": (),
    "bridge_macs": (),
    "bridge_offloads": (),
}
# The same for `./scripts/soak operate`.
OPERATE = {
    "operate_trace": (),
    "operate_events": (),
    "operate_site": (),
    "operate_metrics": ("prometheus",),
    "operate_web": ("chromium", "chromium-driver", "libnss3-tools", "fonts-dejavu-core", "python3-venv"),
    "operate_top": ("tmux",),
    "operate_capture": (),
    "operate_change": ("lldpd", "iputils-ping"),
}
# The same for `./scripts/soak fabric`.
FABRIC = {
    "evpn_lease": ("gobgpd",),
    "evpn_mlag": (),
    "evpn_anycast": (),
    "evpn_anycast_mlag": (),
    "evpn_alone": ("gobgpd",),
    **dict.fromkeys(("ovn_guide", "ovn_lease", "ovn_mlag", "ovn_scale"),
                    ("ovn-central", "ovn-host", "ovn-controller-vtep", "openvswitch-vtep", "python3-yaml", "systemd")),
}
# What `./scripts/bench` runs.
BENCH = ("redundancy_changes", "evpn_scale")
PARTS |= {name: importlib.import_module(f".{name}", __package__) for name in (*BRIDGE, *OPERATE, *FABRIC, *BENCH)}
CLAIMS = ("claims_start", "claims_pair", "claims_survivor")
# What `./scripts/soak chaos` runs.
CHAOS = ("chaos_lease", "chaos_mlag")
PARTS |= {name: importlib.import_module(f".{name}", __package__) for name in (*CLAIMS, *CHAOS)}
# These keep half a CPU or more busy once their streams run.
HEAVY = (*SLOWEST, "redundancy_many", "redundancy_last", "redundancy_guard", "redundancy_paths", "cluster_links",
         "disk_faults", *FABRIC)
# Only when they are named.
LONG = ("overlay_matrix", "members", "redundancy_shared", "upgrade", *CHAOS, *BRIDGE, *OPERATE, *FABRIC, *BENCH)


def main(names):
    unknown = [name for name in names if name not in (*PARTS, "demo")]
    if unknown:
        print(f"no such part: {', '.join(unknown)}; there are {', '.join(PARTS)}", file=sys.stderr)
        return 2
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    stay_in_memory()
    report = Report()
    if len(names) == 1 and names != ["demo"]:
        _run(report, names[0])
    else:
        names = names or dict.fromkeys([*SLOWEST, *(name for name in PARTS if name not in LONG)])
        parts.run(report, {name: _command(name) for name in names}, JOBS, parts.Headroom(), heavy=HEAVY, heavy_jobs=CPUS)
    return report.close()


def _command(name):
    return [sys.executable, "-m", *(("lab.demo", "--check") if name == "demo" else ("lab.e2e", name))]


def _run(report, name):
    try:
        PARTS[name].run(report)
    except LabError as error:
        report.check(f"{name} runs to its end", False, error)
    except Exception:  # the closing line still has to be printed
        report.check(f"{name} runs to its end", False, traceback.format_exc())


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
