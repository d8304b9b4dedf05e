"""The judge of gaps and duplicates, judged: what is done to a stream on purpose must be in its figures."""

import os
import signal
import threading
import time
import unittest

from lab import numbered
from lab.capture import Port
from lab.netns import PATIENCE, Lab, run, wait_until
from lab.tally import Place, Tally, Way


class TallyTest(unittest.TestCase):
    def setUp(self):
        self.lab = Lab()
        self.lab.__enter__()
        self.addCleanup(self.lab.close)
        self.space = self.lab.quiet_namespace("tally")
        self.lab.veth((self.space, "near"), (self.space, "far"))
        self.streams = Tally(self.lab, "streams", {
            "there": Way((self.space, "near"), 100, "far"),
            "back": Way((self.space, "far"), None, "near")},
            {"near": Place(self.space, "near"), "far": Place(self.space, "far", 100)}, 1000)
        self.assertTrue(self.streams.wait_flow(0.2, PATIENCE))

    def test_a_plain_cable_loses_and_doubles_nothing(self):
        self.streams.stop()
        for way in ("there", "back"):
            outcome = self.streams.outcome(way)
            self.assertTrue(outcome.sent >= 200 and outcome.lost == 0 and outcome.once, outcome)
        self.assertFalse(self.streams.overruns or self.streams.mistagged)

    def test_a_frame_that_is_sent_again_is_counted_where_it_was_seen(self):
        port = Port(self.space, "near")
        self.addCleanup(port.close)
        port.send(numbered.frame(0, 7, 100))
        port.send(numbered.frame(1, 8, 100))
        self.assertTrue(self.streams.wait_flow(0.2, PATIENCE, self.streams.mark()))
        self.assertEqual(self.streams.outcome("there").doubled, {"far": 1})
        self.assertEqual(self.streams.outcome("back").returned, {"far": 1})
        self.assertEqual([(stray.fault, stray.number) for stray in self.streams.strays], [("duplicated", 7), ("misdelivered", 8)])

    def test_a_frame_in_another_vlan_is_a_stray(self):
        port = Port(self.space, "near")
        self.addCleanup(port.close)
        port.send(numbered.frame(0, 7, 200))
        self.assertTrue(self.streams.wait_flow(0.2, PATIENCE, self.streams.mark()))
        self.assertEqual([stray.fault for stray in self.streams.strays], ["in VLAN 200"])

    def test_a_cable_without_carrier_is_a_gap_of_that_length(self):
        first = self.streams.mark()
        run("ip", "-n", self.space, "link", "set", "far", "down")
        down = self.streams.mark()
        self.assertTrue(wait_until(lambda: self.streams.mark() >= down + 400, 60))
        run("ip", "-n", self.space, "link", "set", "far", "up")
        self.assertTrue(self.streams.wait_flow(0.2, PATIENCE, self.streams.mark()))
        outcome = self.streams.outcome("there", first)
        self.assertGreater(outcome.lost, 100)
        self.assertAlmostEqual(self.streams.longest_loss(["there"], first), outcome.lost / 1000, delta=0.05)
        # A tick is a millisecond, or longer where the sender was held up; it catches up by 20 at most.
        self.assertGreaterEqual(outcome.gap_ms, outcome.lost - 25, outcome)

    def test_a_mark_is_not_in_the_past_when_the_recorder_is_behind(self):
        sender = self.streams._process.pid
        recorder = max(set(map(int, run("ip", "netns", "pids", self.space).stdout.split())) - {sender})
        os.kill(recorder, signal.SIGSTOP)
        time.sleep(0.3)
        run("ip", "-n", self.space, "link", "set", "far", "down")
        threading.Timer(0.3, os.kill, (recorder, signal.SIGCONT)).start()
        down = self.streams.mark()
        self.assertTrue(wait_until(lambda: self.streams.mark() >= down + 100, 60))
        self.assertLess(self.streams.newest("there", "far"), down)


if __name__ == "__main__":
    unittest.main()
