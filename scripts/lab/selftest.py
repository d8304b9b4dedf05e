"""`lab selftest`: the lab proves itself before it judges the gateway."""

import pkgutil
import sys
import unittest

from . import tests


def main():
    modules = [f"lab.tests.{module.name}" for module in pkgutil.iter_modules(tests.__path__)]
    suite = unittest.defaultTestLoader.loadTestsFromNames(modules)
    result = unittest.TextTestRunner(stream=sys.stdout).run(suite)
    failed = len(result.failures) + len(result.errors)
    skipped = len(result.skipped)
    print(f"{result.testsRun - failed - skipped} passed, {failed} failed, {skipped} skipped", flush=True)
    return 0 if result.wasSuccessful() and result.testsRun else 1


if __name__ == "__main__":
    sys.exit(main())
