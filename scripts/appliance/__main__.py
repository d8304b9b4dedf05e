"""`python3 -m appliance --packages FOLDER [PART...]`, as `./scripts/soak appliance` runs it."""

import argparse
import os
import resource
import signal
import sys
import time
import traceback
from collections.abc import Sequence
from pathlib import Path

from lab.netns import Lab, LabError
from lab.report import Report

from . import install, lag, nics, numa, offloads, self_test, uio, vhost
from .gateway import Bench
from .image import Image

PARTS = {"install": install, "nics": nics, "numa": numa, "offloads": offloads, "lag": lag, "uio": uio, "vm": vhost,
         "self-test": self_test}


def main() -> int:
    parser = argparse.ArgumentParser(prog="./scripts/soak appliance")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"any of {', '.join(PARTS)}; by default all")
    parser.add_argument("--packages", type=Path, help="a folder with the .deb files; without it, nothing is run")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.parts if name not in PARTS]:
        parser.error(f"no such part: {', '.join(unknown)}; there are {', '.join(PARTS)}")
    if os.geteuid() != 0:
        parser.error("this needs root, to build the VMs' disk and to make taps")
    if arguments.packages is None:
        return 0
    packages = sorted(arguments.packages.resolve().glob("*.deb"))
    if not packages:
        parser.error(f"there is no .deb file in {arguments.packages}; ./scripts/package makes them")

    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    os.umask(0o022)  # one QEMU runs as another user, and reads the cache
    report = Report()
    try:
        image = Image.build(packages)
    except LabError as error:
        report.check("QEMU and the VMs' disk can be set up", False, error)
    else:
        report.line(f"The VMs run Debian {image.suite}.")
        for name in arguments.parts or PARTS:
            _run(report, name, image, packages)
    return int(report.close())


def _run(report: Report, name: str, image: Image, packages: Sequence[Path]) -> None:
    began, cpu_before = time.monotonic(), _cpu_seconds()
    report.title(f"{name}: {PARTS[name].__doc__}")
    try:
        with Lab() as lab:
            PARTS[name].run(Bench(report, lab, image, packages))
    except LabError as error:
        report.check(f"{name} runs to its end", False, error)
    except Exception:  # the other parts and the closing line still have to come
        report.check(f"{name} runs to its end", False, traceback.format_exc())
    report.line(f"  -- {name}: {time.monotonic() - began:.0f} s, {_cpu_seconds() - cpu_before:.0f} s of CPU")


def _cpu_seconds() -> float:
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


if __name__ == "__main__":
    sys.exit(main())
