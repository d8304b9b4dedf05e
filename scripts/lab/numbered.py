"""Numbered frames at a steady pace, and a stamp for each place where each of them is seen.

Processes of their own, because what judges a gap of milliseconds must not share an interpreter with what
causes it: `python -m lab.numbered FILE.json`. One sends a frame per stream and tick, ahead of ordinary processes.
The other appends what has arrived to a file that `tally` reads meanwhile. The kernel stamps frames and keeps them
in large buffers, so that one can leave the CPUs to the hosts when they need them most.
"""

import contextlib
import json
import os
import signal
import socket
import struct
import sys
import time

from .netns import die_with_parent, inside, run_ahead, stay_in_memory
from .wire import BROADCAST, Tag, ethernet

RECORD = struct.Struct("=BBHIq")  # place, stream, VID, number, nanoseconds of the epoch
SENT, OVERRUN = 255, 254  # in place of a place: a tick's sending; frames that a socket had no room for

_ETHERTYPE = 0x88B5  # IEEE 802 local experimental
_MARK = b"sluice\0n"
_CONTENT = struct.Struct("!8sBI")
_BUFFER_OCTETS = 64 << 20
_EVERY = 8  # ticks between two looks at the sockets
_AT_ONCE = 4096  # frames of a place in one look: a storm has no end
_BEHIND = 100  # ticks that wait to be recorded
_LATE_NS = 20_000_000  # a sender that is later than this leaves ticks out rather than send a burst

_SOL_PACKET, _PACKET_STATISTICS, _PACKET_AUXDATA, _IGNORE_OUTGOING = 263, 6, 8, 23
_SO_RCVBUFFORCE, _SO_TIMESTAMPNS = 33, 35
_ETH_P_ALL = 3
_VLAN_VALID = 1 << 4


def address(stream):
    """Who sends a stream."""
    return f"52:54:00:00:0e:{stream:02x}"


def frame(stream, number, vid=None, to=None):
    """The octets of one numbered frame, to all or to the sender of another stream; long enough to need no
    padding when its tag is taken off."""
    content = _CONTENT.pack(_MARK, stream, number).ljust(46, b"\0")
    return ethernet(BROADCAST if to is None else address(to), address(stream), _ETHERTYPE, content,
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


def _send(plan, ticks, ended):
    """Until the end; a record of each tick goes to the file `ticks`."""
    sources = [(_open(*stream["source"], 0), stream["vid"], stream["to"]) for stream in plan["streams"]]
    interval = 1_000_000_000 // plan["per_second"]
    stay_in_memory()
    run_ahead()
    tick, due = 0, time.monotonic_ns()
    while not ended:
        ticks.write(RECORD.pack(SENT, 0, 0, tick, time.time_ns()))
        for stream, (source, vid, to) in enumerate(sources):
            with contextlib.suppress(OSError):  # not sent is lost
                source.send(frame(stream, tick, vid, to))
        tick += 1
        if tick % _EVERY == 0:
            ticks.flush()
        due += interval
        now = time.monotonic_ns()
        if now < due:
            time.sleep((due - now) / 1e9)
        elif now - due > _LATE_NS:
            due = now


def _record(places, ticks, records):
    """Until the sender ends. A tick is recorded after all that had arrived by then, or its frames would look lost."""
    def look():
        more = [_drain(place, opened, records.write) for place, opened in enumerate(places)]
        return any(more)

    def count_overruns():
        for place, opened in enumerate(places):
            _overruns(place, opened, records.write)

    counted, ordinary = time.monotonic(), os.getpriority(os.PRIO_PROCESS, 0)
    while sent := os.read(ticks, 4096 * RECORD.size):
        if len(sent) > _BEHIND * RECORD.size:
            run_ahead()  # else it might never catch up
        else:
            os.setpriority(os.PRIO_PROCESS, 0, ordinary)
        look()
        records.write(sent)
        if time.monotonic() >= counted + 1:
            counted = time.monotonic()
            count_overruns()
        records.flush()
    time.sleep(0.3)  # what is still on its way
    last = time.monotonic() + 5
    while look() and time.monotonic() < last:
        pass
    count_overruns()


def main(path):
    with open(path, encoding="utf-8") as file:
        plan = json.load(file)
    places = [_open(*place, _ETH_P_ALL) for place in plan["places"]]
    ended, (heard, told) = [], os.pipe()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ended.append(True))
    recorder = os.fork()
    if recorder == 0:
        die_with_parent()
        os.close(told)
        stay_in_memory()
        with open(plan["records"], "wb", buffering=1 << 20) as records:
            _record(places, heard, records)
        return 0
    os.close(heard)
    with open(told, "wb") as ticks:
        _send(plan, ticks, ended)
    return os.waitstatus_to_exitcode(os.waitpid(recorder, 0)[1])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
