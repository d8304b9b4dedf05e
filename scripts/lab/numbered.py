"""Numbered frames at a steady pace, and a stamp for each place where each of them is seen.

Processes of their own, because what judges a gap of milliseconds must not share an interpreter with what
causes it: `python -m lab.numbered FILE.json`. One sends a frame per stream and tick. The other appends what has arrived
to a file that `tally` reads meanwhile. Both run ahead of ordinary processes, as the hosts do, or those would starve them.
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
from .packet_ring import PacketRing
from .wire import BROADCAST, Tag, ethernet

RECORD = struct.Struct("=BBHIq")  # place, stream, VID, number, nanoseconds of the epoch
SENT, OVERRUN = 255, 254  # in place of a place: a tick's sending; frames that a socket had no room for

_ETHERTYPE = 0x88B5  # IEEE 802 local experimental
_MARK = b"sluice\0n"
_CONTENT = struct.Struct("!8sBI")
_EVERY = 8  # ticks between two looks at the sockets
_LATE_NS = 20_000_000  # a sender that is later than this leaves ticks out rather than send a burst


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


def _open(namespace, device):
    """A packet socket that receives nothing."""
    with inside(namespace):
        opened = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        opened.bind((device, 0))
        opened.setblocking(False)
    return opened


def speak(namespace, device, station, vid=None):
    """Has a station say one word to all, so that it is known."""
    with _open(namespace, device) as opened:
        opened.send(frame(station, 0, vid))


def introduce(namespace: str, device: str, station: int, vid: int | None) -> None:
    """As `speak`, with a frame that a running tally does not count."""
    with _open(namespace, device) as opened:
        opened.send(frame(station, 0, vid).replace(_MARK, bytes(len(_MARK))))


def _send(plan, ticks, ended):
    """Until the end; a record of each tick goes to the file `ticks`."""
    sources = [(_open(*stream["source"]), stream["vid"], stream["to"]) for stream in plan["streams"]]
    interval = 1_000_000_000 // plan["per_second"]
    stay_in_memory()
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
        for place, ring in enumerate(places):
            for raw, removed_vid, stamp in ring.frames():
                if found := read(raw):
                    vid, stream, number = found
                    records.write(RECORD.pack(place, stream, vid if removed_vid is None else removed_vid, number, stamp))

    def count_overruns():
        for place, ring in enumerate(places):
            if lost := ring.overruns():
                records.write(RECORD.pack(OVERRUN, 0, 0, lost, place))

    counted = time.monotonic()
    while sent := os.read(ticks, 4096 * RECORD.size):
        look()
        records.write(sent)
        if time.monotonic() >= counted + 1:
            counted = time.monotonic()
            count_overruns()
        records.flush()
    time.sleep(0.3)  # what is still on its way
    look()
    count_overruns()


def main(path):
    with open(path, encoding="utf-8") as file:
        plan = json.load(file)
    run_ahead()
    places = [PacketRing(*place) for place in plan["places"]]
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
