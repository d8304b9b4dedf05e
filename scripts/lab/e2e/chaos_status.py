"""Compares the status of every host with the frames, once a second, for the whole of a chaos run."""

import collections
import dataclasses
import threading
import time
from collections.abc import Collection, Mapping
from typing import Any

from ..netns import run_ahead
from ..tally import clock
from .chaos_excuses import DOWN, PASSING, is_out_of_step
from .rack import Rack

Status = Mapping[str, Any]


def contradictions(status: Status, down: Mapping[str, int], unseen: Collection[str] = ()) -> list[str]:
    """Compares a status with {stream that is down: its VID}. No gateway can miss the `unseen` streams."""
    if is_out_of_step(status):
        return []
    states = {vid: verdict["state"] for verdict in status.get("vlans", {}).get("verdicts", [])
              for vids in verdict["vids"] for vid in range(vids["first"], vids["last"] + 1)}
    found = [f"{way} is down" for way, vid in down.items() if states.get(vid) in PASSING and way not in unseen]
    found += [f"VLAN {vid} passes" for vid, state in states.items() if state == DOWN and vid not in down.values()]
    if not down and status.get("health") == "HEALTH_FAILED":
        found.append("all streams pass")
    return found


def quote(status: Status) -> str:
    errors = sorted({one["reason"] for one in status.get("conditions", []) if one["severity"] == "SEVERITY_ERROR"})
    return f"{' '.join((status.get('health', 'nothing'), *errors))}: {status.get('vlans', {}).get('summary')}"


@dataclasses.dataclass
class Streaks:
    """The age of each contradiction of one host. It is counted in samples, so a stall of the machine adds nothing."""

    limit: int
    ages: dict[str, int] = dataclasses.field(default_factory=dict)

    def add(self, found: Collection[str]) -> list[str]:
        """Returns the contradictions that reach the limit with this sample."""
        self.ages = {one: self.ages.get(one, -1) + 1 for one in found}
        return [one for one, age in self.ages.items() if age == self.limit]


class StatusJudge:
    """Each host has a thread, since one that is frozen does not answer. Only the caller's thread reads the streams."""

    def __init__(self, rack: Rack, seconds: int) -> None:
        self.unseen: set[str] = set()
        self.longest = 0  # seconds, of any contradiction
        self._rack = rack
        self._streaks = {name: Streaks(seconds) for name in rack.HOSTS}
        self._samples: collections.deque[tuple[str, Status, int]] = collections.deque()
        self._violations: list[str] = []
        self._stopping = threading.Event()
        for name in rack.HOSTS:
            thread = threading.Thread(target=self._sample, args=(name,), daemon=True)
            thread.start()
            rack.lab.on_close(thread.join)
        rack.lab.on_close(self._stopping.set)

    def _sample(self, name: str) -> None:
        run_ahead()
        while not self._stopping.wait(1):
            self._samples.append((name, self._rack.status(name), time.time_ns()))

    def _judge(self) -> None:
        streams = self._rack.streams
        settled = streams.settled()
        while self._samples and (tick := streams.tick_at(self._samples[0][2])) <= settled:
            name, status, stamp = self._samples.popleft()
            streaks = self._streaks[name]
            down = {way: streams.ways[way].vlan for way in streams.down_before(tick)}
            if lasting := streaks.add(contradictions(status, down, self.unseen)):
                self._violations.append(f"for {streaks.limit} s until {clock(stamp / 1e9)}, {', '.join(lasting)}, "
                                        f"and {name} says {quote(status)}")
            self.longest = max([self.longest, *streaks.ages.values()])

    def has_doubts(self) -> bool:
        """True while a contradiction is on its way to the limit."""
        self._judge()
        return any(0 < age < one.limit for one in self._streaks.values() for age in one.ages.values())

    def violations(self) -> list[str]:
        """The contradictions that have reached the limit since the last call."""
        self._judge()
        found, self._violations = self._violations, []
        return found
