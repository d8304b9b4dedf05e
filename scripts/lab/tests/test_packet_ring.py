"""The sniffer sees each frame once, or says that it has lost it."""

import socket
import time
import unittest

from lab import numbered
from lab.netns import PATIENCE, Lab, inside, wait_until
from lab.packet_ring import SLOTS, PacketRing


class PacketRingTest(unittest.TestCase):
    def setUp(self):
        lab = self.enterContext(Lab())
        space = lab.quiet_namespace("ring")
        lab.veth((space, "near"), (space, "far"))
        self.ring = PacketRing(space, "far")
        self.addCleanup(self.ring.close)
        with inside(space):
            self.sender = self.enterContext(socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0))
            self.sender.bind(("near", 0))

    def received(self, count):
        frames = []
        wait_until(lambda: frames.extend(self.ring.frames()) or len(frames) >= count, PATIENCE)
        return frames

    def test_a_frame_comes_with_its_tag_and_its_time(self):
        before = time.time_ns()
        self.sender.send(numbered.frame(1, 7, 4094))
        self.sender.send(numbered.frame(2, 8).ljust(1500))
        frames = self.received(2)
        self.assertEqual([(numbered.read(octets), vid) for octets, vid, _ in frames], [((0, 1, 7), 4094), ((0, 2, 8), None)])
        self.assertTrue(before <= frames[0][2] <= frames[1][2] <= time.time_ns())

    def test_a_full_ring_counts_what_it_loses_and_goes_on(self):
        frame = numbered.frame(0, 0)
        for _ in range(SLOTS + 5):
            self.sender.send(frame)
        self.assertEqual((len(self.received(SLOTS)), self.ring.overruns()), (SLOTS, 5))
        self.sender.send(numbered.frame(0, 1))
        self.assertEqual([numbered.read(octets) for octets, _, _ in self.received(1)], [(0, 0, 1)])
