"""The management network fails as it says it does."""

import socket
import time
import unittest

from lab.management import Management
from lab.netns import PATIENCE, Lab, inside

PORT = 7400


class ManagementTest(unittest.TestCase):
    def setUp(self):
        lab = Lab()
        lab.__enter__()
        self.addCleanup(lab.close)
        self.network = Management(lab)
        self.spaces = {name: lab.quiet_namespace(name) for name in ("one", "two")}
        self.sockets = {}
        for number, (name, space) in enumerate(self.spaces.items(), start=1):
            address = self.network.attach(name, number, space)
            with inside(space):
                opened = self.sockets[name] = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self.addCleanup(opened.close)
            opened.bind((address, PORT))

    def passes(self, source, target, seconds):
        """Whether a datagram arrives."""
        self.sockets[target].settimeout(seconds)
        self.sockets[source].sendto(b"?", (self.network.addresses[target], PORT))
        try:
            return self.sockets[target].recv(8) == b"?"
        except TimeoutError:
            return False

    def check(self, there, back):
        self.assertEqual((self.passes("one", "two", PATIENCE if there else 0.2),
                          self.passes("two", "one", PATIENCE if back else 0.2)), (there, back))

    def test_a_host_is_cut_off_both_ways_or_one_way_and_healed(self):
        self.check(True, True)
        for fail, there, back in ((self.network.mute, False, True), (self.network.deafen, True, False),
                                  (self.network.cut, False, False)):
            fail("one")
            self.check(there, back)
            self.network.heal("one")
            self.check(True, True)

    def test_a_delayed_host_is_reached_and_heard_late(self):
        self.network.delay("one", 0.1)
        self.check(True, True)
        began = time.monotonic()
        self.check(True, True)
        self.assertGreaterEqual(time.monotonic() - began, 0.2)
        self.network.heal("one")
        self.check(True, True)

    def test_held_tcp_leaves_datagrams_alone(self):
        with inside(self.spaces["two"]), socket.create_server((self.network.addresses["two"], PORT)):
            def connects():
                with inside(self.spaces["one"]):
                    try:
                        socket.create_connection((self.network.addresses["two"], PORT), 1).close()
                    except OSError:
                        return False
                return True
            self.assertTrue(connects())
            self.network.hold_tcp(True)
            self.assertFalse(connects())
            self.check(True, True)
            self.network.hold_tcp(False)
            self.assertTrue(connects())


if __name__ == "__main__":
    unittest.main()
