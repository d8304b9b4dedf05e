"""Holds each stream to the table "Longest gaps" for the whole of a fault, except while it has an excuse."""

import contextlib
import dataclasses
import itertools
from collections.abc import Callable, Collection, Iterator

from ..tally import Tally
from .chaos_excuses import Excuse

Rows = tuple[str, ...]


@dataclasses.dataclass(frozen=True, order=True)
class Gap:
    seconds: float
    limit: float
    way: str
    since: str

    def __str__(self) -> str:
        return f"{self.way} was down for {self.seconds:.1f} s{self.since}, and the limit is {self.limit:.1f} s"


@dataclasses.dataclass(frozen=True)
class _Outage:
    excuse: Excuse
    ways: Collection[str]
    ticks: range  # it ends with the repair


class GapJudge:
    """Judges one fault, from now on. It counts frames, so a stall of the whole machine adds nothing."""

    def __init__(self, streams: Tally, per_second: int, rows: Rows, limit: Callable[[Rows], float]) -> None:
        self._streams, self._per_second, self._limit = streams, per_second, limit
        self._usual = limit(rows)
        self._first = streams.mark()
        self._outages: list[_Outage] = []
        self.excused: frozenset[str] = frozenset()  # the streams that may be down now

    @contextlib.contextmanager
    def excusing(self, excuse: Excuse, ways: Collection[str]) -> Iterator[None]:
        """These streams may be down during the block. Its end is the repair, from which their gap counts."""
        first, before = self._streams.mark(), self.excused
        self.excused = before.union(ways)
        yield
        self.excused = before
        self._outages.append(_Outage(excuse, ways, range(first, self._streams.mark())))

    def _gaps(self, way: str, last: int) -> Iterator[Gap]:
        sink = self._streams.ways[way].sink
        outages = [one for one in self._outages if way in one.ways]

        def counts(tick: int) -> bool:
            return bool(self._streams.lost_at(way, sink, tick, tick + 1)) and not any(tick in one.ticks for one in outages)

        for is_gap, run in itertools.groupby(range(self._first, last), counts):
            if is_gap:
                ticks = list(run)
                repaired = [(self._limit(one.excuse.rows), f' after the repair of "{one.excuse.reason}"')
                            for one in outages if one.ticks.stop <= ticks[0]]
                limit, since = max([(self._usual, ""), *repaired])
                yield Gap(len(ticks) / self._per_second, limit, way, since)

    def longest(self) -> list[Gap]:
        """The longest gap under each limit that applies, the strictest first."""
        last = self._streams.settled()
        found = [Gap(0, self._usual, "", ""), *(gap for way in self._streams.ways for gap in self._gaps(way, last))]
        return [max(gap for gap in found if gap.limit == limit) for limit in sorted({gap.limit for gap in found})]

    def violations(self) -> list[str]:
        return [str(gap) for gap in self.longest() if gap.seconds > gap.limit]
