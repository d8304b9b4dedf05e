"""What the daemon's own tests cannot see: files that a killed daemon leaves, and bad input through the real CLI."""

import glob
import os

from .frames import frame, q
from .rig import Rig

SITE = """\
hosts: [{name: gw-a}]
bridges: [{name: web}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: t1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts:
  - {name: a1, bridge: web, host: gw-a, interface: a1}
  - {name: a2, bridge: web, host: gw-a, interface: a2}
"""
BOTH = {"a1": frame(), "a2": frame()}


def run(report):
    report.title("Crashes and bad input")
    with Rig(report, ("t1", "a1", "a2")) as rig:
        folders = _dpdk_folders(rig.gateway)
        rig.start(SITE, 3)
        rig.check("before: a broadcast of VLAN 10 reaches both guests", ("t1", frame(q(10))), BOTH)
        _restarts(report, rig)
        _bad_site(report, rig)
        code = rig.gateway.stop()
        report.check("after all that, SIGTERM still ends it with exit code 0", code == 0,
                     f"{code}\n{rig.gateway.log()}")
        report.check("and leaves no run-time folder of DPDK", _dpdk_folders(rig.gateway) == folders,
                     _dpdk_folders(rig.gateway) - folders)


def _restarts(report, rig):
    gateway = rig.gateway
    before = _hugepage_files()
    for attempt in (1, 2):
        gateway.kill()
        gateway.restart()
        gateway.wait_link_up(3)
        rig.check(f"after kill -9 number {attempt} and a restart it forwards as before",
                  ("t1", frame(q(10))), BOTH)
    report.check("no hugepage file piles up", _hugepage_files() <= before + 64,
                 f"{before} before, {_hugepage_files()} after")


def _hugepage_files():
    return sum(len(files) for _, _, files in os.walk("/dev/hugepages"))


def _dpdk_folders(gateway):
    """What DPDK keeps of this daemon. Other parts run a gw-a too: the prefix has the FNV-1a hash of the socket's path."""
    digest = 0x811C_9DC5
    for octet in os.fsencode(gateway.socket):
        digest = (digest ^ octet) * 0x0100_0193 & 0xFFFF_FFFF
    return set(glob.glob(f"/var/run/dpdk/sluice-{gateway.name}-{digest:08x}*"))


def _bad_site(report, rig):
    gateway, bad = rig.gateway, SITE.replace("name: web}", "name: web, colour: red}")
    revision = gateway.read("status")["revision"]
    for command in ("check", "apply"):
        done = gateway.cli(command, "-f", "-", text=bad, check=False)
        said = done.stdout + done.stderr
        report.check(f"`sluice {command}` refuses an unknown key with exit code 5, and names its line",
                     done.returncode == 5 and "2:" in said and "colour" in said, done)
    report.check("the site is at the revision it was at", gateway.read("status")["revision"] == revision)
    rig.check("and forwards", ("t1", frame(q(10))), BOTH)
