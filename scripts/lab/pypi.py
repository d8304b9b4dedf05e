"""Virtual environments with what Debian 12 lacks, or has in a release that is too old.

usage: python3 -m lab.pypi [NAME...]   installs them (judges, client)
"""

import os
import sys
import tomllib
from pathlib import Path

from .netns import run

_CLIENT = Path(__file__).parents[2] / "python"
_GRPC = "grpcio==1.86.1"
ENVIRONMENTS = {
    # Debian's grpcio 1.51 still sends `localhost` as the authority on a Unix socket, and so proves nothing about it.
    "judges": (_GRPC, "openapi-spec-validator==0.9.0"),
    # Builds, type-checks and runs the package in `python`.
    "client": (*tomllib.loads((_CLIENT / "pyproject.toml").read_text())["build-system"]["requires"], _GRPC,
               "googleapis-common-protos==1.76.0", "types-grpcio==1.86.1.20261226", "types-protobuf==7.37.0.20261227"),
    "ansible": ("ansible-core==2.19.15",),
    # Neutron imports eventlet without declaring it.
    "openstack": ("neutron==29.0.0", "networking-l2gw==22.0.0", "networking-baremetal==8.1.0", "python-openstackclient==10.8.0",
                  "networking-generic-switch==10.2.0", "pymysql==1.2.4", "pyuwsgi==2.0.31", "eventlet==0.41.4", _GRPC,
                  "googleapis-common-protos==1.76.0"),
}
TOOLS = Path(os.environ.get("CARGO_TARGET_DIR") or Path(__file__).parents[2] / "target", "tools").absolute()


def python(name: str = "judges") -> str:
    """The interpreter of an environment, which is installed first if its list has changed."""
    folder, packages = TOOLS / name, ENVIRONMENTS[name]
    installed = folder / "installed"
    if not installed.exists() or installed.read_text() != " ".join(packages):
        run(sys.executable, "-m", "venv", "--clear", folder, timeout=600)
        run(folder / "bin" / "pip", "install", "--quiet", "--disable-pip-version-check", *packages, timeout=1800)
        installed.write_text(" ".join(packages))
    return str(folder / "bin" / "python")


def install_client(folder: str, source: str = str(_CLIENT)) -> str:
    """Builds the wheel of `sluice-client` and installs it below `folder`, without a network. Returns its PYTHONPATH."""
    pip, offline = (python("client"), "-m", "pip"), ("--quiet", "--no-deps", "--no-index", "--no-cache-dir")
    run(*pip, "wheel", *offline, "--no-build-isolation", "--wheel-dir", folder, source, timeout=300)
    site = os.path.join(folder, "site")
    run(*pip, "install", *offline, "--no-compile", "--target", site, *Path(folder).glob("*.whl"), timeout=300)
    return site


if __name__ == "__main__":
    for wanted in sys.argv[1:] or ["judges", "client"]:
        python(wanted)
