"""The events of a watch, and the position from which a broken stream resumes."""

from dataclasses import dataclass

from .v1.config_pb2 import WatchEvent
from .v1.resources_pb2 import Resource


@dataclass(frozen=True)
class Listing:
    """Every watched object at `revision`. It replaces all that the consumer knows."""

    revision: int
    resources: list[Resource]


@dataclass(frozen=True)
class Change:
    """An object was created, changed or removed. A removed one has only its name."""

    revision: int
    resource: Resource
    removed: bool


class Cursor:
    """Turns the events of successive streams into one sequence without a gap or a repetition."""

    def __init__(self, start_revision: int) -> None:
        # The first revision that may be incomplete, and its objects that were delivered. 0 asks for a listing.
        self._revision = start_revision
        self._delivered: set[str] = set()
        self._listing: list[Resource] = []

    def resume(self) -> int:
        """Discards an unfinished listing, and returns the `start_revision` of the next stream."""
        self._listing = []
        return self._revision

    def reset(self) -> None:
        """Makes the next stream begin with a listing."""
        self._move(0)

    def accept(self, event: WatchEvent) -> Listing | Change | None:
        if event.resync and event.HasField("resource"):
            self._listing.append(event.resource)
        elif event.resync:
            listing, self._listing = self._listing, []
            self._move(event.revision + 1)
            return Listing(event.revision, listing)
        elif event.progress:
            # A member that is behind may not have the revision that is partly delivered.
            if event.revision >= self._revision:
                self._move(event.revision + 1)
        else:
            if event.revision > self._revision:
                self._move(event.revision)
            if event.resource.name not in self._delivered:
                self._delivered.add(event.resource.name)
                return Change(event.revision, event.resource, event.removed)
        return None

    def _move(self, revision: int) -> None:
        self._revision, self._delivered = revision, set()
