"""The profile counts the worker's time under load, for the stage that spent it."""

import re
import unittest
from collections import Counter
from pathlib import Path

from lab.bench_workers import Turn, nanoseconds, rates_table
from worker_profile import LOOKUPS, REST, STAGES, Sample, attribute, under_load

ROOT = Path(__file__).resolve().parents[3]


class WorkerProfile(unittest.TestCase):
    def test_a_helper_counts_for_its_innermost_caller_with_a_stage(self):
        files = ["pmd-config/rte-rs/src/mbuf.rs", "fwd/src/checksum.rs", "fwd/src/pipeline/decap/bulk.rs"]
        self.assertEqual(attribute(1, 0, files), Sample(1, 0, "UDP checksums", "fwd/src/checksum.rs"))
        self.assertEqual(attribute(1, 0, files[:1]).stage, REST)

    def test_a_driver_of_dpdk_is_a_stage_of_its_own(self) -> None:
        self.assertEqual(attribute(1, 0, ["/usr/lib/librte_net_memif.so.23"]).stage, "DPDK's driver and pool")

    def test_idle_time_and_a_late_lookup_are_left_out(self):
        def is_lookup(ms):
            return (2000 <= ms < 3000 and ms % 2) or ms == 4500
        kept = under_load([Sample(1, ms / 1000, LOOKUPS if is_lookup(ms) else REST, "") for ms in range(5000)])
        self.assertTrue(2 < kept[0].time < 2.3 and 2.9 < kept[-1].time < 3, (kept[0], kept[-1]))

    def test_other_threads_on_the_cpu_are_left_out(self):
        worker = [Sample(1, 0.1, LOOKUPS, ""), Sample(1, 0.2, REST, ""), Sample(1, 0.3, LOOKUPS, "")]
        self.assertEqual(under_load([Sample(2, 0, REST, "")] * 9 + worker), worker)

    def test_stages_and_other_threads_add_up_to_a_frame_of_one_worker(self):
        times = nanoseconds(2, [Turn(rate=10, net_rate=20, is_clean=True)], Counter({LOOKUPS: 1, REST: 3}))
        self.assertEqual((times[LOOKUPS], times[REST], times.pop("all"), sum(times.values())), (25, 75, 200, 200))

    def test_only_rates_of_one_round_are_divided(self):
        rounds = [(Turn(1, 1, True), Turn(2, 4, True)), (Turn(4, 4, True), Turn(6, 8, True)),
                  (Turn(5, 5, True), Turn(9, 9, True))]
        self.assertEqual(rates_table(("one", "two"), rounds).splitlines()[2:], [
            "| by the clock | 4.00 (1.00 to 5.00) | 6.00 (2.00 to 9.00) | 1.80 (1.50 to 2.00) |",
            "| by the workers' CPU time | 4.00 (1.00 to 5.00) | 8.00 (4.00 to 9.00) | 2.00 (1.80 to 4.00) |"])

    def test_every_stage_names_source_files_of_the_tree(self):
        files = "\n".join(str(path) for folder in ("fwd", "pmd-config") for path in (ROOT / folder).rglob("*.rs"))
        self.assertEqual([stage for stage, pattern in STAGES.items() if not re.search(pattern, files)], [])
