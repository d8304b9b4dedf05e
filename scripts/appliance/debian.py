"""Debian's packages, fetched with an apt state of our own and only unpacked. The host's packages and sources stay as they are."""

import os
import re
import tempfile
from dataclasses import dataclass
from pathlib import Path

from lab.netns import run

from .cache import cached

MIRROR = os.environ.get("SLUICE_DEBIAN_MIRROR", "http://deb.debian.org/debian")
DOWNLOAD_SECONDS = 3600

# The tools bring their own libraries, so one release serves every host and every guest.
_TOOLS_SUITE = "bookworm"
# QEMU emulates igb from 8.0 on, and Debian 12 has 7.2.
_BACKPORTS = ("qemu-system-x86", "qemu-system-common", "qemu-system-data", "seabios")
_PROGRAMS = ("qemu-system-x86", "e2fsprogs", "zstd")
# How this host reaches its mirrors.
_INHERITED = re.compile(r"Acquire::(https?::Proxy\S*|Check-Date|Check-Valid-Until) ")


def apt_options() -> list[str]:
    """Lines of apt.conf for an apt that does not read the host's."""
    inherited = [line for line in run("apt-config", "dump").stdout.splitlines() if _INHERITED.match(line)]
    return [*inherited, 'Acquire::Languages "none";', 'Acquire::Retries "3";', 'APT::Install-Recommends "false";']


class _Apt:
    """An apt for which nothing is installed."""

    def __init__(self, root: Path, *suites: str) -> None:
        self._root = root
        for folder in ("etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/lib/apt/lists/partial", "var/cache/apt"):
            (root / folder).mkdir(parents=True)
        (root / "status").touch()
        (root / "etc/apt/sources.list").write_text("".join(
            f"deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {MIRROR} {suite} main\n" for suite in suites))
        (root / "etc/apt/preferences").write_text(
            f"Package: {' '.join(_BACKPORTS)}\nPin: release n={_TOOLS_SUITE}-backports\nPin-Priority: 900\n")
        (root / "apt.conf").write_text("\n".join([
            f'Dir "{root}";', f'Dir::State::status "{root}/status";', 'APT::Sandbox::User "root";', *apt_options()]))
        self._run("apt-get", "update", "--error-on=any")

    def unpack_with_dependencies(self, names: tuple[str, ...], into: Path) -> None:
        self._run("apt-get", "install", "--yes", "--download-only", *names)
        _unpack(self._root / "var/cache/apt/archives", into)

    def unpack(self, name: str, into: Path) -> None:
        self._run("apt-get", "download", name)
        _unpack(self._root, into)

    def first_dependency(self, name: str) -> str:
        return self._run("apt-cache", "depends", name).partition("Depends:")[2].split()[0]

    def _run(self, *command: str) -> str:
        environment = {**os.environ, "APT_CONFIG": str(self._root / "apt.conf"), "LC_ALL": "C"}
        return str(run(*command, env=environment, cwd=self._root, timeout=DOWNLOAD_SECONDS).stdout)


def _unpack(folder: Path, into: Path) -> None:
    for package in folder.glob("*.deb"):
        run("dpkg-deb", "--extract", package, into, timeout=DOWNLOAD_SECONDS)
        package.unlink()


@dataclass(frozen=True)
class Tools:
    """QEMU, mke2fs, zstd and mmdebstrap."""

    programs: Path

    @classmethod
    def fetch(cls) -> "Tools":
        return cls(cached("tools", (_TOOLS_SUITE, _BACKPORTS, _PROGRAMS), _fetch_tools))

    def command(self, program: str) -> list[str]:
        """Runs a program, such as `sbin/mke2fs`, on the libraries that came with it."""
        libraries = [self.programs / prefix / "x86_64-linux-gnu" for prefix in ("lib", "usr/lib")]
        return [str(libraries[0] / "ld-linux-x86-64.so.2"), "--library-path", ":".join(map(str, libraries)),
                str(self.programs / program)]

    def make_disk(self, content: Path, disk: Path, size: str) -> None:
        """An ext4 file system with a copy of a folder."""
        run(*self.command("sbin/mke2fs"), "-q", "-t", "ext4", "-E", "lazy_itable_init=0", "-d", content, disk, size,
            env={**os.environ, "MKE2FS_CONFIG": str(self.programs / "etc/mke2fs.conf")}, timeout=DOWNLOAD_SECONDS)


def _fetch_tools(folder: Path) -> None:
    with tempfile.TemporaryDirectory(dir=folder) as state:
        apt = _Apt(Path(state), _TOOLS_SUITE, f"{_TOOLS_SUITE}-backports")
        apt.unpack_with_dependencies(_PROGRAMS, folder)
        apt.unpack("mmdebstrap", folder)


@dataclass(frozen=True)
class Kernel:
    """The unpacked kernel package of a Debian release."""

    folder: Path

    @classmethod
    def fetch(cls, suite: str) -> "Kernel":
        def build(folder: Path) -> None:
            with tempfile.TemporaryDirectory(dir=folder) as state:
                apt = _Apt(Path(state), suite)
                apt.unpack(apt.first_dependency("linux-image-amd64"), folder)

        return cls(cached(f"kernel-{suite}", suite, build))

    @property
    def modules(self) -> Path:
        """Under /lib in Debian 12, and under /usr/lib later."""
        return next(self.folder.glob("**/lib/modules/*"))

    @property
    def release(self) -> str:
        return self.modules.name

    @property
    def bzimage(self) -> Path:
        return self.folder / f"boot/vmlinuz-{self.release}"
