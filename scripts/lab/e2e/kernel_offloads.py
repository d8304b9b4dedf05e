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
from ..kernel_path import GUEST, SERVER, KernelPath
from ..netns import PATIENCE, Lab, run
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
                before = _received(target, device)
                is_same = _transfer(lab, source, target, address) == hashlib.sha256(data).hexdigest()
                errors = json.loads(lab.execute(target, "nstat", "-asjz", "*InCsumErrors").stdout)["kernel"]
                report.check(f"TCP {way} VXLAN arrives unchanged, without a wrong checksum",
                             is_same and not any(errors.values()), errors)
                messages = _received(target, device) - before
                if kernel_merges:
                    report.check("in super-frames", messages < _FEWEST_FRAMES, f"{messages} messages")
                else:
                    report.skip("in super-frames", "the kernel is older than 6.2")
            assert path.gateway is not None
            report.eventually("the gateway has counted wire frames, and accounts for each", path.gateway.accounting,
                              lambda total: is_balanced(total) and total["sent"] > 2 * _FEWEST_FRAMES)


def _received(namespace: str, device: str) -> int:
    return int(json.loads(run("ip", "-n", namespace, "-s", "-j", "link", "show", device).stdout)[0]["stats64"]["rx"]["packets"])


def _transfer(lab: Lab, source: str, target: str, address: str) -> str:
    """Returns the SHA-256 of what has arrived."""
    transfer = (sys.executable, "-m", "lab.transfer")
    receiver = lab.spawn(target, *transfer, "receive", address, _PORT, stdout=subprocess.PIPE)
    receiver.stdout.readline()
    lab.execute(source, *transfer, "send", address, _PORT, lab.path("data"), timeout=10 * PATIENCE)
    return str(json.loads(receiver.stdout.readline())["sha256"])
