"""Streams that break at the points which a real daemon hits only by chance."""

import unittest

from sluice_client import Listing
from sluice_client.v1.config_pb2 import WatchEvent
from sluice_client.v1.resources_pb2 import Resource
from sluice_client.watch import Cursor


def feed(cursor, revision, *names, **flags):
    """The names that are delivered of one event for each name."""
    events = (cursor.accept(WatchEvent(revision=revision, resource=Resource(name=name), **flags)) for name in names)
    return [event.resource.name for event in events if event]


class CursorTest(unittest.TestCase):
    def test_partly_delivered_revision_is_completed_without_repetition(self):
        cursor = Cursor(5)
        self.assertEqual(feed(cursor, 7, "a"), ["a"])
        self.assertEqual(cursor.resume(), 7)
        self.assertEqual(feed(cursor, 7, "a", "b") + feed(cursor, 8, "a"), ["b", "a"])

    def test_progress_of_a_member_that_is_behind_moves_nothing(self):
        cursor = Cursor(5)
        feed(cursor, 7, "a")
        cursor.accept(WatchEvent(revision=6, progress=True))
        self.assertEqual((cursor.resume(), feed(cursor, 7, "a")), (7, []))
        cursor.accept(WatchEvent(revision=9, progress=True))
        self.assertEqual(cursor.resume(), 10)

    def test_broken_listing_starts_again(self):
        cursor = Cursor(0)
        self.assertEqual(feed(cursor, 3, "gone", resync=True), [])
        self.assertEqual(cursor.resume(), 0)
        feed(cursor, 4, "a", resync=True)
        self.assertEqual(cursor.accept(WatchEvent(revision=4, resync=True)), Listing(4, [Resource(name="a")]))
        self.assertEqual(cursor.resume(), 5)
