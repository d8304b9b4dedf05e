"""Small file systems that can be filled, frozen, wiped or restored."""

import contextlib
import os
import subprocess
from collections.abc import Iterator

from .netns import Lab, LabError, run

SIZE = 64 << 20


def can_freeze() -> bool:
    """Freezing needs a loop device, which a user namespace does not get."""
    return os.access("/dev/loop-control", os.W_OK)


class Disk:
    """A file system at `path` for as long as the lab lasts: ext4 if it is to be frozen, else tmpfs."""

    def __init__(self, lab: Lab, path: str, freezable: bool = False) -> None:
        self.path = path
        self._filler = os.path.join(path, "filler")
        os.makedirs(path, exist_ok=True)
        if freezable:
            run("mkfs.ext4", "-q", "-m", 0, f"{path}.img", f"{SIZE >> 10}k")
            run("mount", "-o", "loop", f"{path}.img", path)
        else:
            run("mount", "-t", "tmpfs", "-o", f"size={SIZE},mode=0700", "tmpfs", path)
        lab.on_close(lambda: run("umount", "-l", path, check=False))

    def fill(self, leave: int) -> None:
        """Leaves this many bytes free."""
        stat = os.statvfs(self.path)
        left = stat.f_bavail * stat.f_frsize - leave
        with open(self._filler, "ab", buffering=0) as file, contextlib.suppress(OSError):
            while left > 0:
                left -= file.write(bytes(min(left, 1 << 20)))

    def empty(self) -> None:
        """Undoes `fill`."""
        os.unlink(self._filler)

    def wipe(self) -> None:
        run("find", self.path, "-mindepth", 1, "-delete")

    def save(self, folder: str) -> None:
        run("cp", "-aT", self.path, folder)

    def restore(self, folder: str) -> None:
        self.wipe()
        run("cp", "-aT", folder, self.path)

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Every write hangs. A process of its own thaws the disk, so that happens even if this one is killed."""
        script = 'mountpoint -q "$0" && fsfreeze -f "$0" && { echo frozen; read -r _; fsfreeze -u "$0"; }'
        with subprocess.Popen(["sh", "-c", script, self.path], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              start_new_session=True) as freezer:
            if not (freezer.stdout and freezer.stdout.readline()):
                raise LabError(f"cannot freeze {self.path}")
            yield
