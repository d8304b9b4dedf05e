"""A Python with the judges that Debian 12 lacks, or has in a release that is too old. Run it to install them."""

import os
import pathlib
import sys

from .netns import run

# Debian's grpcio 1.51 still sends `localhost` as the authority on a Unix socket, and so proves nothing about it.
PACKAGES = ("grpcio==1.86.1", "openapi-spec-validator==0.9.0")


def python() -> str:
    """The interpreter of a virtual environment that has the packages."""
    target = os.environ.get("CARGO_TARGET_DIR") or pathlib.Path(__file__).parents[2] / "target"
    folder = pathlib.Path(target, "tools", "judges")
    installed = folder / "installed"
    if not installed.exists() or installed.read_text() != " ".join(PACKAGES):
        run(sys.executable, "-m", "venv", "--clear", folder, timeout=600)
        run(folder / "bin" / "pip", "install", "--quiet", "--disable-pip-version-check", *PACKAGES, timeout=600)
        installed.write_text(" ".join(PACKAGES))
    return str(folder / "bin" / "python")


if __name__ == "__main__":
    python()
