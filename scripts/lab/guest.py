"""What stands in for a VM: the kernel's stack in a namespace, behind a tap and a virtio-net driver.

A tap and virtio describe offloads by the same header, so `lab.guest OFFLOADS` passes messages on unchanged.
Its standard input is the socket that it listens on.
"""

import contextlib
import fcntl
import os
import select
import socket
import struct
import subprocess
import sys

from . import virtio
from .netns import Lab, LabError, run

_TUNSETIFF, _TUNSETOFFLOAD, _TUNSETVNETHDRSZ = 0x400454CA, 0x400454D0, 0x400454D8
_TAP_WITH_HEADER = 0x0002 | 0x1000 | 0x4000
_TAP_OFFLOADS = {virtio.CSUM: 1, virtio.HOST_TSO4: 2, virtio.HOST_TSO6: 4}
_BATCH = 16


class Guest:
    """A namespace whose `eth0` leads to the vhost-user back end that connects to `path`."""

    def __init__(self, lab: Lab, name: str, path: str, offloads: int = virtio.OFFLOADS) -> None:
        self.namespace: str = lab.quiet_namespace(name)
        with virtio.listen(path) as listener:
            self._driver = lab.spawn(self.namespace, sys.executable, "-m", "lab.guest", offloads,
                                     stdin=listener, stdout=subprocess.PIPE)

    def wait_attached(self) -> int:
        """Waits for the back end, and returns the offloads that were negotiated."""
        negotiated = self._driver.stdout.readline()
        if not negotiated:
            raise LabError(f"no back end has connected to the guest {self.namespace}")
        self.ip("link set eth0 up")
        return int(negotiated)

    def ip(self, command: str) -> None:
        run("ip", "-n", self.namespace, *command.split())


def _open_tap(offloads: int) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", b"eth0", _TAP_WITH_HEADER))
    fcntl.ioctl(tap, _TUNSETVNETHDRSZ, struct.pack("i", virtio.HEADER.size))
    fcntl.ioctl(tap, _TUNSETOFFLOAD, sum(flag for feature, flag in _TAP_OFFLOADS.items() if offloads & feature))
    return tap


def _pass_on(driver: virtio.Driver, tap: int) -> bool:
    """One batch each way. False if there was nothing."""
    is_busy = False
    for message in driver.arrivals():
        is_busy = True
        with contextlib.suppress(OSError):  # the tap is down, or the kernel refuses the header
            os.writev(tap, message)
    with contextlib.suppress(BlockingIOError):
        for _ in range(_BATCH):
            if (buffer := driver.free_buffer()) is None:
                break
            driver.submit(os.readv(tap, [buffer]))
            is_busy = True
    return is_busy


def _serve(offloads: int) -> None:
    driver = virtio.Driver(socket.socket(fileno=0), offloads)
    tap = _open_tap(driver.offloads)
    print(driver.offloads, flush=True)
    while True:
        while _pass_on(driver, tap):
            pass
        driver.want_interrupts(True)
        # Also the memory barrier between asking for interrupts and the last look.
        with contextlib.suppress(BlockingIOError):
            os.eventfd_read(driver.interrupt)
        if not _pass_on(driver, tap):
            if driver.free_buffer() is None:
                select.select([driver.interrupt], [], [], 0.0002)
            else:
                select.select([driver.interrupt, tap], [], [])
        driver.want_interrupts(False)


if __name__ == "__main__":
    _serve(int(sys.argv[1]))
