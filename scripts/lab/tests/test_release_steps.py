"""The release check has every step, and knows what each one covers."""

import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from lab.e2e import catalog
from release_check import covers
from release_check.steps import Release, all_steps, releases
from release_check.tree import Tree

_CHECKOUT = Path(__file__).resolve().parents[3]
_SMALL_TREE = {
    "Cargo.toml": """[workspace.dependencies]
        model = { path = "model" }
        model-wire = { path = "model/wire" }
        store = { path = "store" }
        text = { path = "text" }
        serde = "1"
        """,
    "model/Cargo.toml": "[dependencies]\ntext.workspace = true\nlog = '1'\n[dev-dependencies]\nstore.workspace = true",
    "model/build.rs": "",
    "model/wire/Cargo.toml": "",
    "store/Cargo.toml": "",
    "text/Cargo.toml": "",
    **{f"{crate}/{file}": "" for crate in ("model", "model/wire", "store", "text") for file in ("src/lib.rs", "tests/it.rs")},
    "fuzz/Cargo.toml": """[dependencies]
        model.workspace = true
        model-wire.workspace = true
        serde.workspace = true
        store = { path = "../store" }
        """,
    "fuzz/targets/site.rs": "fuzz::site(input)",
    "fuzz/targets/frames.rs": "fuzz::frames(input)",
    "fuzz/src/lib.rs": "pub use files::{node, site};\npub use frames::frames;",
    "fuzz/src/files.rs": "use model::store::Key; use serde::Value;",
    "fuzz/src/frames.rs": "use crate::{Outcome, fixture}; model_wire::parse(input)",
    "fuzz/src/fixture.rs": 'store::open(include_str!("site.yaml"))',
    "fuzz/src/site.yaml": "",
    "scripts/fuzz": "#!/bin/sh\necho site frames",
    "scripts/soak": "declare -A RELEASE_COMMITS=([0.9.0]=aaa [0.10.0]=bbb\n    [0.1.0]=ccc)",
}


class SmallTreeTest(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in _SMALL_TREE.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        (self.root / "scripts/fuzz").chmod(0o755)
        subprocess.run(["git", "init"], cwd=self.root, check=True, capture_output=True)

    def sources(self, target):
        return [name for name in Tree(self.root).covered(covers.fuzz(self.root, target)) if name.endswith((".rs", ".yaml"))]

    def test_a_fuzz_target_covers_the_crates_that_it_calls_and_their_dependencies(self):
        self.assertEqual(self.sources("site"), ["model/build.rs", "model/src/lib.rs", "text/src/lib.rs",
                                                "fuzz/targets/site.rs", "fuzz/src/files.rs", "fuzz/src/lib.rs"])

    def test_a_fuzz_target_covers_what_its_helpers_call_and_include(self):
        self.assertEqual(self.sources("frames"), ["model/wire/src/lib.rs", "store/src/lib.rs", "fuzz/targets/frames.rs",
                                                  "fuzz/src/frames.rs", "fuzz/src/fixture.rs", "fuzz/src/site.yaml",
                                                  "fuzz/src/lib.rs"])

    def test_each_release_has_an_upgrade_and_only_the_last_runs_by_default(self):
        self.assertEqual(releases(self.root)[0], Release("0.10.0", "bbb"))
        upgrades = {step.name: step.is_on_request for step in all_steps(self.root) if step.name.startswith("upgrade/")}
        self.assertEqual(upgrades, {"upgrade/0.10.0": False, "upgrade/0.9.0": True, "upgrade/0.1.0": True})

    def test_seeds_outlast_a_fix_and_change_with_each_release(self):
        def command():
            return next(step.command for step in all_steps(self.root) if step.name == "failover/1")
        first = command()
        (self.root / "text/src/lib.rs").write_text("2")
        self.assertEqual(command(), first)
        (self.root / "scripts/soak").write_text("declare -A RELEASE_COMMITS=([0.10.0]=bbb [0.11.0]=ddd)")
        self.assertNotEqual(command(), first)

    def test_a_corrected_rig_repeats_only_its_own_steps(self):
        def contents():
            tree = Tree(self.root)
            return {step.name: tree.digest(step.covers, step.ignores) for step in all_steps(self.root)
                    if step.name in ("chaos/lease", "appliance/install", "failover/1", "bugs/failover", "raft")}
        for file, repeated in (("bridge-model/failover/tests/sim/rare.rs", ["failover/1", "bugs/failover"]),
                               ("scripts/lab/e2e/chaos.py", ["chaos/lease", "appliance/install"])):
            before = contents()
            (self.root / file).parent.mkdir(parents=True)
            (self.root / file).write_text("2")
            after = contents()
            self.assertEqual([name for name in after if after[name] != before[name]], repeated)

    def test_only_the_crates_of_the_model_repeat_the_fail_over_simulation(self):
        def content():
            [step] = [step for step in all_steps(self.root) if step.name == "failover/1"]
            return Tree(self.root).digest(step.covers, step.ignores)
        (self.root / "model").rename(self.root / "bridge-model")
        (self.root / "Cargo.toml").write_text(_SMALL_TREE["Cargo.toml"].replace('path = "model', 'path = "bridge-model'))
        before = content()
        (self.root / "store/src/lib.rs").write_text("2")
        self.assertEqual(content(), before)
        (self.root / "bridge-model/src/lib.rs").write_text("2")
        self.assertNotEqual(content(), before)


class ThisTreeTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.steps = {step.name: step for step in all_steps(_CHECKOUT)}

    def test_every_fuzz_target_and_appliance_part_is_a_step(self):
        targets = {f"fuzz/{path.stem}" for path in _CHECKOUT.glob("fuzz/targets/*.rs")}
        self.assertLessEqual(targets | {"appliance/vm"}, set(self.steps))

    def test_only_fuzzing_the_appliance_and_older_upgrades_are_on_request(self):
        groups = ("fuzz/", "appliance/", "upgrade/")
        by_default = {"appliance/install", f"upgrade/{releases(_CHECKOUT)[0].version}"}
        self.assertEqual({name for name, step in self.steps.items() if step.is_on_request},
                         {name for name in self.steps if name.startswith(groups)} - by_default)

    def test_every_covered_path_has_a_file(self):
        tree = Tree(_CHECKOUT)
        paths = {path for step in self.steps.values() for path in step.covers}
        self.assertEqual([path for path in sorted(paths) if not tree.covered([path])], [], "see scripts/release_check/covers.py")

    def test_every_fuzz_target_covers_a_crate_of_the_product(self):
        for name, step in self.steps.items():
            if name.startswith("fuzz/"):
                self.assertTrue(any(path.endswith("/src") for path in step.covers), name)

    def test_a_part_of_the_appliance_lab_covers_its_own_script_and_no_other_part(self):
        paths = self.steps["appliance/vm"].covers
        self.assertLessEqual({"scripts/appliance/vhost.py", "scripts/appliance/vm.py"}, set(paths))
        self.assertNotIn("scripts/appliance/lag.py", paths)

    def test_the_parts_of_the_delay_run_exist(self):
        soak = (_CHECKOUT / "scripts/soak").read_text()
        names = re.search(r"^DELAYED_PARTS=\((.+)\)", soak, re.MULTILINE)[1].split()
        self.assertCountEqual(catalog.discover(names), names)
