"""What became of numbered frames: lost, doubled, come back, and for how long nothing passed."""

import array
import bisect
import dataclasses
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterable

from .netns import PATIENCE, LabError, wait_until
from .numbered import OVERRUN, RECORD, SENT
from .parts import IS_THOROUGH

# Frames of each stream. Every one of them is forwarded, copied and looked at on the cores that all hosts of the lab share:
# a thousand, as ./scripts/soak has it, is for a machine that has the time.
PER_SECOND = int(os.environ.get("SLUICE_LAB_PER_SECOND", 250 if IS_THOROUGH else 100))
_MAX_STRAYS = 1_000_000  # bounds the memory that a loop takes
_ON_ITS_WAY = 0.1  # seconds: the newest frames may not have arrived yet


@dataclasses.dataclass(frozen=True)
class Place:
    """Where frames are looked at: a device, and the VID that they must have there (0: untagged; None: the
    `vlan` of their way)."""

    namespace: str
    device: str
    vid: int | None = 0


@dataclasses.dataclass(frozen=True)
class Way:
    """A stream: where it is sent, with which VID, the place that must see each frame exactly once, and
    others that may see it once. Everywhere else it must not be seen. It goes to all, or to whoever sends
    the stream `to`: the name of a way, or the number of a station that sends none."""

    source: tuple
    vid: int
    sink: str
    others: tuple = ()
    to: str | int = ""
    vlan: int = 0


def clock(seconds: float) -> str:
    """The time of day, as in the daemon's log."""
    return f"{time.strftime('%H:%M:%S', time.gmtime(seconds))}.{int(seconds % 1 * 1000):03}"


@dataclasses.dataclass(frozen=True)
class Stray:
    """A frame that was seen twice, at a place where it must not be, or in another VLAN."""

    way: str
    place: str
    fault: str
    number: int
    stamp_ns: int

    def times(self) -> str:
        return f"{clock(self.stamp_ns / 1e9)} (frame {self.number})"


@dataclasses.dataclass(frozen=True)
class Outcome:
    """The figures of one stream in a span of ticks."""

    sent: int
    lost: int
    doubled: dict  # place: frames seen there more than once
    returned: dict  # place: frames that must not be there
    gap_ms: float  # the longest time from the sending of a frame to the arrival of it or a later one

    @property
    def once(self):
        """Whether nothing was seen twice or where it must not be."""
        return not self.doubled and not self.returned

    def __str__(self):
        extra = "".join(f", {what} {figures}" for what, figures in
                        (("doubled", self.doubled), ("came back", self.returned)) if figures)
        return f"{self.sent} sent, {self.lost} lost{extra}, longest gap {self.gap_ms:.0f} ms"


class Tally:
    """Runs `numbered` and keeps count of what it records. A mark is the number of a tick, at which each stream sends
    one frame."""

    def __init__(self, lab, name, ways, places, per_second=PER_SECOND):
        self.ways, self.places, self._per_second = ways, places, per_second
        self._names = list(places)
        self._way_names = list(ways)
        self._sent = array.array("q")
        self._arrived = {way: array.array("q") for way in ways}
        self._counts = {(way, place): bytearray() for way in ways for place in places}
        self._room = 0
        self._newest = {}
        self.overruns = {}  # place: frames that the sniffer itself has lost
        self.mistagged = {}  # (place, VID): frames
        self.strays = []  # in the order of recording, however late a frame comes
        plan, records = lab.path(f"{name}.json"), lab.path(f"{name}.records")
        with open(plan, "w", encoding="utf-8") as file:
            json.dump({"records": records, "per_second": per_second,
                       "streams": [{"source": way.source, "vid": way.vid, "to": self._number(way.to)}
                                   for way in ways.values()],
                       "places": [(place.namespace, place.device) for place in places.values()]}, file)
        with open(records, "wb"):
            pass
        self._records = open(records, "rb")  # closed by stop()
        self._rest = b""
        self._process = lab.spawn(next(iter(places.values())).namespace, sys.executable, "-m",
                                  "lab.numbered", plan, stdin=subprocess.DEVNULL)
        lab.on_close(self._records.close)
        if not wait_until(lambda: self._read() > 0 or self._process.poll() is not None, PATIENCE):
            raise LabError("the sender of numbered frames does not start")
        self._check_running()

    def _number(self, to):
        if isinstance(to, int):
            return to
        return self._way_names.index(to) if to else None

    def _check_running(self):
        if self._process.poll() is not None:
            raise LabError(f"the sender of numbered frames ended with {self._process.returncode}")

    def stop(self):
        """Ends the streams; the figures stay."""
        self._process.terminate()
        self._process.wait(PATIENCE)
        self._read()
        self._records.close()

    def mark(self):
        """The number of a tick that is sent after this call. It waits for the recorder, which may be behind."""
        now = time.time_ns()
        if not wait_until(lambda: self._read() and self._sent[-1] >= now or self._process.poll() is not None, PATIENCE, 0.005):
            raise LabError("the recorder of numbered frames does not catch up")
        return len(self._sent)

    def _read(self):
        """Reads what is new; the number of the next tick."""
        octets = self._rest + (b"" if self._records.closed else self._records.read())
        whole = len(octets) - len(octets) % RECORD.size
        self._rest = octets[whole:]
        for record in RECORD.iter_unpack(octets[:whole]):
            self._add(*record)
        return len(self._sent)

    def _add(self, place, stream, vid, number, stamp):
        if place == SENT:
            self._sent.append(stamp)
            self._make_room(number)
            return
        if place == OVERRUN:
            name = self._names[stamp]
            self.overruns[name] = self.overruns.get(name, 0) + number
            return
        way, name = self._way_names[stream], self._names[place]
        wanted, place_vid = self.ways[way], self.places[name].vid
        is_mistagged = vid != (wanted.vlan if place_vid is None else place_vid)
        if is_mistagged:
            self.mistagged[name, vid] = self.mistagged.get((name, vid), 0) + 1
        self._make_room(number)
        counts = self._counts[way, name]
        is_misplaced = name != wanted.sink and name not in wanted.others
        if (is_mistagged or is_misplaced or counts[number]) and len(self.strays) < _MAX_STRAYS:
            fault = f"in VLAN {vid}" if is_mistagged else "misdelivered" if is_misplaced else "duplicated"
            self.strays.append(Stray(way, name, fault, number, stamp))
        counts[number] = min(counts[number] + 1, 255)
        self._newest[way, name] = max(number, self._newest.get((way, name), 0))
        if name == self.ways[way].sink and not self._arrived[way][number]:
            self._arrived[way][number] = stamp

    def _make_room(self, number):
        """For the frames of a tick, which are recorded before it."""
        while self._room <= number:
            self._room += self._per_second
            for column in (*self._counts.values(), *self._arrived.values()):
                column.extend([0] * self._per_second)

    def settled(self):
        """The mark before which every frame has had the time to arrive."""
        return max(0, self._read() - self._ticks(_ON_ITS_WAY))

    def delivered(self, *also):
        """`settled`, once later frames have reached each sink and each further (way, place). What a stalled host still
        holds would otherwise look lost."""
        last = self.settled()
        ends = [*((name, way.sink) for name, way in self.ways.items()), *also]
        wait_until(lambda: self._read() and all(self.newest(*end) >= last for end in ends), PATIENCE)
        return last

    def newest(self, way, place):
        """The newest tick whose frame was seen at a place, or -1."""
        return self._newest.get((way, place), -1)

    def outcome(self, way, first=0, last=None):
        """The figures of a stream from one mark to another; without the second, up to `settled`."""
        newest = self.settled()
        last = max(first, newest if last is None else last)
        wanted, doubled, returned = self.ways[way], {}, {}
        for place in self.places:
            counts = self._counts[way, place][first:last]
            if place in (wanted.sink, *wanted.others):
                many = len(counts) - counts.count(0) - counts.count(1)
                doubled |= {place: many} if many else {}
            elif any(counts):
                returned[place] = len(counts) - counts.count(0)
        return Outcome(last - first, self._counts[way, wanted.sink][first:last].count(0), doubled,
                       returned, self._gap(way, first, last))

    def lost_at(self, way, place, first, last):
        """How many frames a place has not seen."""
        return self._counts[way, place][first:last].count(0)

    def longest_loss(self, ways: Iterable[str], first: int) -> float:
        """The seconds of the longest run of lost frames since a mark. A stall of the whole machine adds nothing."""
        last = self.settled()
        runs = (re.findall(rb"\0+", self._counts[way, self.ways[way].sink][first:last]) for way in ways)
        return float(max((len(run) for of_way in runs for run in of_way), default=0) / self._per_second)

    def tick_at(self, stamp_ns: int) -> int:
        """The first tick after a time of day."""
        return bisect.bisect(self._sent, stamp_ns)

    def down_before(self, tick: int) -> list[str]:
        """The streams that lost every frame of the half second before a tick."""
        first = max(0, tick - self._ticks(0.5))
        return [name for name, way in self.ways.items() if not any(self._counts[name, way.sink][first:tick])]

    def _gap(self, way, first, last):
        """A lost frame waits for the next that arrives; what is on its way when we look, until now."""
        arrived, sent = self._arrived[way], self._sent
        if not sent:
            return 0.0
        soonest, longest = sent[-1], 0
        for number in range(len(sent) - 1, first - 1, -1):
            if arrived[number]:
                soonest = min(soonest, arrived[number])
            if number < last:
                longest = max(longest, soonest - sent[number])
        return longest / 1e6

    def _ticks(self, seconds):
        return int(seconds * self._per_second)

    def wait_flow(self, lasting, seconds, since=0):
        """Waits until every stream has lost nothing for so many seconds, all of them after a mark."""
        ticks = self._ticks(lasting)

        def flows():
            self._check_running()
            last = self.settled()
            return last - ticks >= since and all(
                self._counts[name, way.sink].count(0, last - ticks, last) == 0
                for name, way in self.ways.items())
        return wait_until(flows, seconds, 0.05)
