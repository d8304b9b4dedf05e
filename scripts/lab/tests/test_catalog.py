"""Every part of the end-to-end tests is run by ./scripts/test, or is listed as left out."""

import unittest
from pathlib import Path

from lab.e2e import catalog
from lab.parts import Part, Tier


class CatalogTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.parts = catalog.discover()

    def test_parts_are_found_and_shared_modules_are_not(self):
        self.assertLessEqual({"demo", "chaos_lease"}, set(self.parts))
        self.assertFalse({"rig", "chaos", "aftermath", "catalog"} & set(self.parts))

    def test_each_module_that_declares_a_part_is_found(self):
        modules = Path(catalog.__file__).parent.glob("*.py")
        self.assertLessEqual({path.stem for path in modules if "\nPART = " in path.read_text()}, set(self.parts))

    def test_each_part_runs_or_is_listed(self):
        listed = {name for line in catalog.left_out(self.parts) for name in line.partition(": ")[2].split(", ")}
        self.assertEqual(listed, set(self.parts) - set(catalog.select(self.parts)))

    def test_each_family_has_a_part_in_ci(self):
        # Installing and starting Neutron takes minutes. CI tests the drivers' client and their plan in `python_client`.
        in_ci = catalog.select(self.parts) | catalog.select(self.parts, "ci")
        families = {name.partition("_")[0] for name in self.parts if "_" in name} - {"openstack"}
        self.assertLessEqual(families, {name.partition("_")[0] for name in in_ci})

    def test_ci_repeats_only_thorough_parts(self):
        thorough = {name for name, part in self.parts.items() if part.thorough_in_ci and part.tier is Tier.TEST}
        self.assertEqual(catalog.select(self.parts).keys() & catalog.select(self.parts, "ci").keys(), thorough)

    def test_a_part_outside_ci_needs_a_command(self):
        with self.assertRaises(ValueError):
            Part(tier=Tier.LONG)
