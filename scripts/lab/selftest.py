"""`lab selftest`: the lab proves itself before it judges the gateway."""

import sys
import unittest


def main():
    suite = unittest.defaultTestLoader.loadTestsFromNames(
        ["lab.tests.test_catalog", "lab.tests.test_lab", "lab.tests.test_foreign", "lab.tests.test_management",
         "lab.tests.test_notices", "lab.tests.test_offline", "lab.tests.test_parts", "lab.tests.test_tally",
         "lab.tests.test_demo_report", "lab.tests.test_packet_ring", "lab.tests.test_report", "lab.tests.test_control"])
    result = unittest.TextTestRunner(verbosity=2, stream=sys.stdout).run(suite)
    failed = len(result.failures) + len(result.errors)
    skipped = len(result.skipped)
    print(f"{result.testsRun - failed - skipped} passed, {failed} failed, {skipped} skipped", flush=True)
    return 0 if result.wasSuccessful() and result.testsRun else 1


if __name__ == "__main__":
    sys.exit(main())
