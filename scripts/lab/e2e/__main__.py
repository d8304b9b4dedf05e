"""`lab e2e [--verbose] [--ci | PART ...]`: runs the parts of ./scripts/test, those that .ci/run adds, or those that are named.

Each part runs once, in a process of its own, up to SLUICE_LAB_JOBS at a time while the CPUs have room.
`demo` is a part as well. Of several parts, only those that fail show their output, unless --verbose is given.
"""

import argparse
import importlib
import os
import signal
import sys
import traceback

from .. import parts
from ..netns import LabError, stay_in_memory
from ..report import Report
from . import catalog

CPUS = len(os.sched_getaffinity(0))
# Parts wait most of the time.
JOBS = int(os.environ.get("SLUICE_LAB_JOBS", 3 * CPUS))


def main():
    parser = argparse.ArgumentParser(prog="lab e2e", description=__doc__)
    parser.add_argument("--verbose", action="store_true")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--ci", action="store_true")
    choice.add_argument("names", nargs="*", default=[], metavar="PART")
    options = parser.parse_args()
    names = options.names
    known = catalog.discover(names)
    unknown = [name for name in names if name not in known]
    if unknown:
        print(f"no such part: {', '.join(unknown)}; there are {', '.join(sorted(catalog.discover()))}", file=sys.stderr)
        return 2
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    stay_in_memory()
    report = Report()
    if len(names) == 1 and names != ["demo"]:
        _run(report, names[0])
    else:
        names = names or catalog.select(known, "ci" if options.ci else None)
        heavy = [name for name, part in known.items() if part.weight >= parts.Weight.HEAVY]
        commands = {name: _command(name, options.ci and known[name].thorough_in_ci) for name in names}
        parts.run(report, commands, JOBS, parts.Headroom(), heavy=heavy, heavy_jobs=3 * CPUS // 2,
                  verbose=options.verbose or len(names) == 1)
    return report.close()


def _command(name, thorough):
    return [*(("env", "SLUICE_LAB_THOROUGH=1") if thorough else ()),
            sys.executable, "-m", *(("lab.demo", "--check") if name == "demo" else ("lab.e2e", name))]


def _run(report, name):
    try:
        importlib.import_module(f"lab.e2e.{name}").run(report)
    except LabError as error:
        report.check(f"{name} runs to its end", False, error)
    except Exception:  # the closing line still has to be printed
        report.check(f"{name} runs to its end", False, traceback.format_exc())


if __name__ == "__main__":
    sys.exit(main())
