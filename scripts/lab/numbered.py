"""Numbered frames at a steady pace, and a stamp for each place where each of them is seen.

A process of its own, because what judges a gap of milliseconds must not share an interpreter with what
causes it: `python -m lab.numbered FILE.json`. It sends one frame per stream and tick, lets the kernel
stamp what arrives, and appends records to a file that `tally` reads meanwhile. The kernel's stamps and
large buffers make its own pauses harmless: a pause delays a sending, and the record says so.
"""

import contextlib
import json
import signal
import socket
import struct
import sys
import time

from .netns import inside, run_ahead, stay_in_memory
from .wire import BROADCAST, Tag, ethernet

RECORD = struct.Struct("=BBHIq")  # place, stream, VID, number, nanoseconds of the epoch
SENT, OVERRUN = 255, 254  # in place of a place: a tick's sending; frames that a socket had no room for

_ETHERTYPE = 0x88B5  # IEEE 802 local experimental
_MARK = b"sluice\0n"
_CONTENT = struct.Struct("!8sBI")
_BUFFER_OCTETS = 64 << 20
_EVERY = 8  # ticks between two looks at the sockets
_AT_ONCE = 64  # frames of a place in one look, of the 16 that are usual: a storm must not get the CPU
_LATE_NS = 20_000_000  # a sender that is later than this leaves ticks out rather than send a burst

_SOL_PACKET, _PACKET_STATISTICS, _PACKET_AUXDATA, _IGNORE_OUTGOING = 263, 6, 8, 23
_SO_RCVBUFFORCE, _SO_TIMESTAMPNS = 33, 35
_ETH_P_ALL = 3
_VLAN_VALID = 1 << 4


def _address(stream):
    """Who sends a stream."""
    return f"52:54:00:00:0e:{stream:02x}"


def frame(stream, number, vid=None, to=None):
    """The octets of one numbered frame, to all or to the sender of another stream; long enough to need no
    padding when its tag is taken off."""
    content = _CONTENT.pack(_MARK, stream, number).ljust(46, b"\0")
    return ethernet(BROADCAST if to is None else _address(to), _address(stream), _ETHERTYPE, content,
                    (Tag(vid),) if vid else ())


def read(raw):
    """(VID or 0, stream, number) of a numbered frame, or None for any other."""
    vid, at = 0, 12
    if raw[at:at + 2] == b"\x81\x00":
        vid, at = int.from_bytes(raw[14:16], "big") & 0xFFF, 16
    if len(raw) < at + 2 + _CONTENT.size or raw[at:at + 2] != b"\x88\xb5":
        return None
    mark, stream, number = _CONTENT.unpack_from(raw, at + 2)
    return (vid, stream, number) if mark == _MARK else None


def _open(namespace, device, protocol):
    """A packet socket; protocol 0 receives nothing."""
    with inside(namespace):
        opened = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        if protocol:
            opened.setsockopt(_SOL_PACKET, _PACKET_AUXDATA, 1)
            opened.setsockopt(_SOL_PACKET, _IGNORE_OUTGOING, 1)
            opened.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
            try:
                opened.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_OCTETS)
            except PermissionError:  # in a user namespace; the record tells if it was too little
                opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_OCTETS)
        opened.bind((device, protocol))
        opened.setblocking(False)
    return opened


def speak(namespace, device, station, vid=None):
    """Has a station say one word to all, so that it is known."""
    with _open(namespace, device, 0) as opened:
        opened.send(frame(station, 0, vid))


def _drain(place, opened, write):
    """Records what waits at a place; whether there may be more."""
    for _ in range(_AT_ONCE):
        try:
            raw, ancillary, _, _ = opened.recvmsg(64, 128)
        except OSError:  # nothing more; or its device went down, which is said once
            return False
        found = read(raw)
        if found is None:
            continue
        vid, stream, number = found
        stamp = 0
        for level, kind, value in ancillary:
            if (level, kind) == (socket.SOL_SOCKET, _SO_TIMESTAMPNS):
                seconds, nanoseconds = struct.unpack("qq", value)
                stamp = seconds * 1_000_000_000 + nanoseconds
            elif (level, kind) == (_SOL_PACKET, _PACKET_AUXDATA):
                status, _, _, _, _, tci = struct.unpack_from("IIIHHH", value)
                vid = tci & 0xFFF if status & _VLAN_VALID else vid
        write(RECORD.pack(place, stream, vid, number, stamp or time.time_ns()))
    return True


def _overruns(place, opened, write):
    _, lost = struct.unpack("II", opened.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8))
    if lost:
        write(RECORD.pack(OVERRUN, 0, 0, lost, place))


def main(path):
    with open(path, encoding="utf-8") as file:
        plan = json.load(file)
    sources = [(_open(*stream["source"], 0), stream["vid"], stream["to"]) for stream in plan["streams"]]
    places = [_open(*place, _ETH_P_ALL) for place in plan["places"]]
    interval = 1_000_000_000 // plan["per_second"]
    ended = []
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ended.append(True))
    stay_in_memory()
    run_ahead()
    with open(plan["records"], "wb", buffering=1 << 20) as records:
        def look():
            more = [_drain(place, opened, records.write) for place, opened in enumerate(places)]
            records.flush()
            return any(more)

        tick, due = 0, time.monotonic_ns()
        while not ended:
            records.write(RECORD.pack(SENT, 0, 0, tick, time.time_ns()))
            for stream, (source, vid, to) in enumerate(sources):
                with contextlib.suppress(OSError):  # not sent is lost
                    source.send(frame(stream, tick, vid, to))
            tick += 1
            if tick % _EVERY == 0:
                look()
            if tick % plan["per_second"] == 0:
                for place, opened in enumerate(places):
                    _overruns(place, opened, records.write)
            due += interval
            now = time.monotonic_ns()
            if now < due:
                time.sleep((due - now) / 1e9)
            elif now - due > _LATE_NS:
                due = now
        time.sleep(0.3)  # what is still on its way
        last = time.monotonic() + 5
        while look() and time.monotonic() < last:
            pass
        for place, opened in enumerate(places):
            _overruns(place, opened, records.write)


if __name__ == "__main__":
    main(sys.argv[1])
