"""TCP through a gateway whose veths have their offloads, so that it cuts super-frames and merges them again."""

import hashlib
import json
import os
import pathlib
import random
import re
import subprocess
import sys

from ..expectations import is_balanced
from ..gateway import Gateway
from ..kernel_path import GUEST, SERVER, KernelPath
from ..netns import PATIENCE, Lab, run, set_link
from ..report import Report

_DATA_LEN, _PORT = 4_000_000, 5001
_FEWEST_FRAMES = _DATA_LEN // 1500
# The first release of Linux that takes both kinds of super-frames from a packet socket.
_MERGING_KERNEL = [6, 2]


def check_offloads(report: Report) -> None:
    data = random.Random(1).randbytes(_DATA_LEN)
    kernel_merges = [int(number) for number in re.findall(r"\d+", os.uname().release)[:2]] >= _MERGING_KERNEL
    for ip_version in (4, 6):
        report.title(f"Offloads between a server and a Linux VTEP, over IPv{ip_version}")
        with Lab() as lab:
            path = KernelPath(lab, with_sluice=True, ip_version=ip_version)
            pathlib.Path(lab.path("data")).write_bytes(data)
            for way, source, target, device, address in (("into", path.server, path.vtep, "up0", GUEST),
                                                         ("out of", path.vtep, path.server, "eth0", SERVER)):
                before = _received(target, device)["packets"]
                is_same = _transfer(lab, source, target, address) == hashlib.sha256(data).hexdigest()
                errors = json.loads(lab.execute(target, "nstat", "-asjz", "*InCsumErrors").stdout)["kernel"]
                report.check(f"TCP {way} VXLAN arrives unchanged, without a wrong checksum",
                             is_same and not any(errors.values()), errors)
                messages = _received(target, device)["packets"] - before
                if kernel_merges:
                    report.check("in super-frames", messages < _FEWEST_FRAMES, f"{messages} messages")
                else:
                    report.skip("in super-frames", "the kernel is older than 6.2")
            assert path.gateway is not None
            report.eventually("the gateway has counted wire frames, and accounts for each", path.gateway.accounting,
                              lambda total: is_balanced(total) and total["sent"] > 2 * _FEWEST_FRAMES)
            if ip_version == 4:
                _mirror(report, lab, path, path.gateway)


def _mirror(report: Report, lab: Lab, path: KernelPath, gateway: Gateway) -> None:
    monitor = lab.quiet_namespace("monitor")
    run("ip", "-n", gateway.namespace, "link", "add", "mon0", "up", "type", "veth", "peer", "name", "eth0", "netns", monitor)
    set_link(monitor, "eth0", up=True)
    gateway.cli("interface", "add", "mon0", "--kind", "af_packet")
    gateway.cli("set", "trunks/t", "mirrorTo=mon0", "mirrorDirection=rx")
    gateway.wait_link_up(3, PATIENCE)
    gateway.wait_programmed()
    _transfer(lab, path.server, path.vtep, GUEST)
    copies = _received(monitor, "eth0")
    report.check("a mirror's copies are not merged", 0 < copies["bytes"] <= 1514 * copies["packets"], copies)


def _received(namespace: str, device: str) -> dict[str, int]:
    return dict(json.loads(run("ip", "-n", namespace, "-s", "-j", "link", "show", device).stdout)[0]["stats64"]["rx"])


def _transfer(lab: Lab, source: str, target: str, address: str) -> str:
    """Returns the SHA-256 of what has arrived."""
    transfer = (sys.executable, "-m", "lab.transfer")
    receiver = lab.spawn(target, *transfer, "receive", address, _PORT, stdout=subprocess.PIPE)
    receiver.stdout.readline()
    lab.execute(source, *transfer, "send", address, _PORT, lab.path("data"), timeout=10 * PATIENCE)
    return str(json.loads(receiver.stdout.readline())["sha256"])
