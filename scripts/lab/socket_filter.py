"""A socket filter that keeps the gateways' host messages out of a capture.

Heartbeats cross the underlay some thousand times a second. On a slow machine, a recorder that read them all would fall behind.
"""

import ctypes
import socket
import struct

_SO_ATTACH_FILTER = 26
_LOAD_WORD, _LOAD_HALF, _LOAD_BYTE, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x28, 0x30, 0x15, 0x06
# Each field's load instruction, offset and value: VXLAN over IPv4 or IPv6, with VNI 0 and the mark 0xff.
_HOST_MESSAGES = (
    ((_LOAD_HALF, 12, 0x0800), (_LOAD_BYTE, 23, 17), (_LOAD_HALF, 36, 4789), (_LOAD_WORD, 46, 0xFF)),
    ((_LOAD_HALF, 12, 0x86DD), (_LOAD_BYTE, 20, 17), (_LOAD_HALF, 56, 4789), (_LOAD_WORD, 66, 0xFF)),
)
_LOAD_LENGTH, _JUMP_IF_GREATER, _LAST_FIELD_END = 0x80, 0x25, 70


def ignore_host_messages(packet_socket: socket.socket) -> None:
    accept = (_RETURN, 0, 0, 0xFFFF_FFFF)
    # A load beyond the frame's end would drop it, so short frames are accepted first.
    program = [(_LOAD_LENGTH, 0, 0, 0), (_JUMP_IF_GREATER, 1, 0, _LAST_FIELD_END), accept]
    for fields in _HOST_MESSAGES:
        for index, (load, offset, value) in enumerate(fields):
            program += [(load, 0, 0, offset), (_JUMP_IF_EQUAL, 0, 2 * (len(fields) - index) - 1, value)]
        program.append((_RETURN, 0, 0, 0))
    program.append(accept)
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    packet_socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(program), ctypes.addressof(code)))
