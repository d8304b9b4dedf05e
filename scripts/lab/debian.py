"""Runs a command on this checkout in a root of another Debian release, for ./scripts/debian.

usage: python3 -m lab.debian TARGET SUITE COMMAND [ARGUMENT]...
"""

import os
import shutil
import signal
import sys
from pathlib import Path
from typing import NoReturn

from .netns import LabError, run
from .system_root import SystemRoot

_CHECKOUT = Path(__file__).parents[2]
_SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
# lib.sh sets these to this machine's build, which is linked with another DPDK.
_PROGRAM_VARIABLES = ("SLUICED", "SLUICE", "SLUICE_WITNESS")


def _create_once(root: SystemRoot, suite: str) -> None:
    complete = root.folder.with_name("bootstrapped")
    if complete.exists() and root.folder.exists():
        return
    print(f"making a root of Debian {suite} in {root.folder}, which takes some minutes", file=sys.stderr)
    complete.unlink(missing_ok=True)
    run("rm", "-rf", "--one-file-system", root.folder, timeout=600)
    root.create(suite)
    # For cargo and pip, which download over HTTPS.
    root.apt("install", "ca-certificates")
    complete.touch()


def _execute(target: Path, suite: str, command: list[str]) -> NoReturn:
    place = (target / "roots" / suite).resolve()
    own_target = place / "target"
    own_target.mkdir(parents=True, exist_ok=True)
    toolchain = Path(run("rustc", "--print", "sysroot").stdout.strip())
    cargo_home = Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo").absolute()
    cargo_home.mkdir(exist_ok=True)
    # Sharing these saves a build of each. The scripts build their own if one does not run in the root.
    search = f"{os.environ['PATH']}:{cargo_home / 'bin'}"
    tools = [Path(found).absolute() for name in ("cargo-nextest", "cargo-deb") if (found := shutil.which(name, path=search))]
    network = [file for file in (Path("/etc/hosts"), Path("/etc/resolv.conf")) if file.exists()]
    shared = [Path("/sys"), *network, _CHECKOUT, own_target, cargo_home, toolchain, *tools]

    root = SystemRoot(place / "root", shared, start=_CHECKOUT)
    _create_once(root, suite)
    path = ":".join(map(str, (toolchain / "bin", _SYSTEM_PATH, *(tool.parent for tool in tools))))
    environment = {name: value for name, value in os.environ.items() if name not in _PROGRAM_VARIABLES}
    environment |= {"PATH": path, "CARGO_HOME": str(cargo_home), "CARGO_TARGET_DIR": str(own_target), "TMPDIR": "/tmp",
                    "LC_ALL": "C.UTF-8"}
    # Python ignores these signals, and the command would inherit that.
    for ignored in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored, signal.SIG_DFL)
    os.execvpe(root.enter[0], [*root.enter, *command], environment)


if __name__ == "__main__":
    try:
        _execute(Path(sys.argv[1]), sys.argv[2], sys.argv[3:])
    except LabError as error:
        sys.exit(f"error: {error}")
