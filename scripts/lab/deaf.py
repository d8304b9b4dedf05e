"""A device that keeps its carrier and receives nothing, as behind one broken fibre.

Packet sockets, and so Sluice and Open vSwitch, see a frame before tc does. XDP comes before both.
"""

import ctypes
import os
import socket
import struct
from collections.abc import Callable

from .netns import LabError, inside

_LIBC = ctypes.CDLL(None, use_errno=True)
_SYS_BPF = 321  # on x86-64
_PROG_LOAD, _LINK_CREATE = 5, 28
_PROG_TYPE_XDP, _ATTACH_XDP, _GENERIC_MODE = 6, 37, 2
_DROP_ALL = bytes.fromhex("b700000001000000 9500000000000000")  # r0 = XDP_DROP; exit


def _bpf(command: int, attributes: bytes) -> int:
    descriptor = int(_LIBC.syscall(_SYS_BPF, command, attributes, len(attributes)))
    if descriptor < 0:
        raise LabError(f"cannot attach an XDP program ({os.strerror(ctypes.get_errno())}): run as root, on Linux 5.9 or later")
    return descriptor


def deafen(namespace: str, device: str) -> Callable[[], None]:
    """Returns the repair."""
    code, licence = ctypes.create_string_buffer(_DROP_ALL), ctypes.create_string_buffer(1)
    program = _bpf(_PROG_LOAD, struct.pack("=IIQQ", _PROG_TYPE_XDP, 2, ctypes.addressof(code), ctypes.addressof(licence)))
    try:
        with inside(namespace):
            link = _bpf(_LINK_CREATE, struct.pack("=4I", program, socket.if_nametoindex(device), _ATTACH_XDP, _GENERIC_MODE))
    finally:
        os.close(program)
    return lambda: os.close(link)
