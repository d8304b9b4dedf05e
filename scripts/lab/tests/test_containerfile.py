"""The image's recipe, as the oldest builder that the manual names reads it."""

import re
import unittest
from pathlib import Path

_RECIPE = (Path(__file__).parents[3] / "Containerfile").read_text()


class Containerfile(unittest.TestCase):
    def test_the_default_stage_is_named_without_the_default_of_an_argument(self) -> None:
        """Podman 4.3 picks the stages to build before it reads those defaults."""
        [source] = re.findall(r"^FROM (\S+) AS packages$", _RECIPE, re.MULTILINE)
        without_arguments = re.sub(r"\$\{\w+(?::-(\w+))?\}", r"\1", source)
        self.assertEqual(without_arguments, "compiled")
