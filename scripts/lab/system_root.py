"""A minimal Debian or Ubuntu system in a folder. Nothing in it is booted."""

import os
import platform
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from .netns import run

# The mounts belong to a namespace that ends with the command, so removing the folder cannot reach through them.
# Unlike chroot, pivot_root leaves the command free to make user namespaces.
_ENTER = """
root=$0 start=$1 && shift
mount --bind "$root" "$root"
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys"
mount --rbind /dev "$root/dev"
while [ "$1" != -- ]; do
    if [ -d "$1" ]; then mkdir -p "$root$1"; else mkdir -p "$root${1%/*}" && touch "$root$1"; fi
    mount --rbind "$1" "$root$1"
    shift
done
shift
cd "$root"
pivot_root . mnt
umount --lazy /mnt
cd "$start"
exec "$@"
"""
_UNSHARE = ("unshare", "--mount", "--propagation=private")
_APT_SECONDS = 1200
# The apt settings that say how this machine reaches its mirrors.
_INHERITED = re.compile(r"Acquire::(https?::|Check-Date |Check-Valid-Until )")
_LOCAL_AUTHORITIES = "/usr/local/share/ca-certificates"


class SystemRoot:
    def __init__(self, folder: Path, shared: Sequence[Path] = (), start: Path = Path("/")) -> None:
        """Commands start in `start`, and see this machine's `shared` files and folders at their usual paths."""
        self.folder = folder
        self.enter = [*_UNSHARE, "sh", "-euc", _ENTER, *map(str, (folder, start, *shared)), "--"]

    def create(self, suite: str | None = None) -> None:
        """Installs a Debian suite, or by default this machine's distribution from this machine's sources."""
        sources: list[Path | str]
        if suite:
            sources = [os.environ.get("SLUICE_DEBIAN_MIRROR", "http://deb.debian.org/debian")]
        else:
            suite, apt = platform.freedesktop_os_release()["VERSION_CODENAME"], Path("/etc/apt")
            sources = [*apt.glob("sources.list"), *apt.glob("sources.list.d/*.list"), *apt.glob("sources.list.d/*.sources")]
        # In a file, since a proxy's address may hold a password.
        settings = self.folder.with_name("apt.conf")
        settings.write_text("\n".join([*filter(_INHERITED.match, run("apt-config", "dump").stdout.splitlines()),
                                       'Acquire::Languages "none";\n']))
        options = ["--variant=apt", "--include=mount", "--skip=cleanup/apt/lists",
                   f"--aptopt={settings}", "--dpkgopt=force-unsafe-io"]
        # An interrupted mmdebstrap would leave its mounts behind.
        run(*_UNSHARE, "mmdebstrap", *options, suite, self.folder, *sources, timeout=_APT_SECONDS)
        # The root shares this machine's /dev, and installing udev would give /dev/kvm one of the root's group IDs.
        mask = self.path("/etc/tmpfiles.d/static-nodes-permissions.conf")
        mask.parent.mkdir(exist_ok=True)
        mask.symlink_to("/dev/null")
        # Needed behind a proxy that ends TLS. ca-certificates picks them up when it is installed.
        if Path(_LOCAL_AUTHORITIES).is_dir():
            shutil.copytree(_LOCAL_AUTHORITIES, self.path(_LOCAL_AUTHORITIES), dirs_exist_ok=True)

    def path(self, path: str) -> Path:
        """Where a file of the system is, seen from outside."""
        return self.folder / path.lstrip("/")

    def run(self, *command: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        done: subprocess.CompletedProcess[str] = run(*self.enter, *command, check=check, timeout=_APT_SECONDS)
        return done

    def apt(self, *arguments: str) -> str:
        done = self.run("env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "--yes", "--no-install-recommends", *arguments)
        return done.stdout + done.stderr

    def install(self, *files: Path) -> str:
        for file in files:
            self.path(f"/tmp/{file.name}").write_bytes(file.read_bytes())
        return self.apt("install", *(f"/tmp/{file.name}" for file in files))

    def versions(self) -> dict[str, str]:
        """Of the packages that are installed."""
        lines = self.run("dpkg-query", "--show", "--showformat=${db:Status-Status} ${Package} ${Version}\\n").stdout
        return {words[1]: words[2] for words in map(str.split, lines.splitlines()) if words[0] == "installed"}
