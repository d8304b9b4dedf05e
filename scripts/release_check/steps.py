"""The steps of the release check, and the releases that they start from."""

import enum
import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from appliance.__main__ import PARTS as APPLIANCE_PARTS

from . import covers

_CONTROLLER_PARTS = {"evpn": "evpn_lease evpn_mlag evpn_restart", "ovn": "ovn_lease ovn_mlag"}
# The two test rigs in which fresh seeds most often need a correction. It repeats only the steps that use that rig.
_LAB, _SIMULATION = "scripts/lab", "bridge-model/failover/tests"
# The fail-over simulation builds no crate outside this folder, by the dependency rule.
_MODEL = "bridge-model"


class Lane(enum.IntEnum):
    """Steps that run one after the other. The value is their niceness."""

    REAL_TIME = 0
    # A VM's clock counts instructions, so it can wait for the CPU.
    EMULATED = 10
    COMPUTING = 19


@dataclass(frozen=True)
class Step:
    name: str
    command: str
    lane: Lane = Lane.REAL_TIME
    # The paths that select a step on request, and that its result belongs to. Other steps cover the whole tree.
    covers: tuple[str, ...] = ()
    # Folders that have no part in its result.
    ignores: tuple[str, ...] = ()

    @property
    def is_on_request(self) -> bool:
        return bool(self.covers)


@dataclass(frozen=True)
class Release:
    version: str
    commit: str


def releases(root: Path) -> list[Release]:
    """The table of ./scripts/soak, newest first."""
    [table] = re.findall(r"^declare -A RELEASE_COMMITS=\(([^)]*)\)", (root / "scripts/soak").read_text(), re.MULTILINE)
    found = [Release(*row) for row in re.findall(r"\[([\d.]+)\]=(\w+)", table)]
    return sorted(found, key=lambda release: [int(number) for number in release.version.split(".")], reverse=True)


def all_steps(root: Path) -> list[Step]:
    """The quickest to find something come first. Each release has its own seeds, and a fix meets those that failed."""
    fuzz_targets = subprocess.check_output([root / "scripts/fuzz", "--list"], text=True).split()
    released = releases(root)
    versions = [release.version for release in released]
    seed = int(released[0].commit, 16) % 1_000_000
    other_crates = sorted({manifest.parent.name for manifest in root.glob("*/Cargo.toml")} - {_MODEL})
    in_real_time = {
        **({"compat": "./scripts/soak compat"} if os.environ.get("SLUICE_COMPAT") else {}),
        "chaos/lease": f"./scripts/soak chaos {seed} 50",
        "chaos/stp": f"./scripts/soak chaos {seed} 30 stp",
        "restart": "./scripts/soak restart",
        **{f"fabric/{name}": f"./scripts/soak fabric {parts}" for name, parts in _CONTROLLER_PARTS.items()},
        "switches": "./scripts/soak switches",
        **{f"upgrade/{version}": f"./scripts/soak upgrade {version}" for version in versions},
        **{f"delays/{half}": f"./scripts/soak delays {seed} {half}" for half in ("rust", "lab")},
        # Its daemon runs on this machine.
        "appliance/vm": "./scripts/soak appliance vm"}
    emulated = {f"appliance/{part}": f"./scripts/soak appliance {part}" for part in APPLIANCE_PARTS if part != "vm"}
    computing = {
        **{f"failover/{at + 1}": f"./scripts/sim --failover --from {seed + 50 * at} --seeds 50" for at in range(3)},
        "raft": f"./scripts/sim --from {seed} --seeds 250",
        "oracle": "./scripts/soak oracle",
        "bugs/raft": "./scripts/sim --bugs",
        # These patch the same copy of the tree, so two release checks must take turns.
        **{f"bugs/{kind}": f"flock --close scripts/sim ./scripts/sim --{kind} --bugs" for kind in ("failover", "pipeline")},
        **{f"fuzz/{target}": f"./scripts/fuzz 30 {target}" for target in fuzz_targets}}
    # Each guards a single component, and costs a long build or a VM.
    on_request = {
        **{f"upgrade/{version}": covers.UPGRADE for version in versions[1:]},
        **{f"appliance/{part}": covers.appliance(root, part) for part in APPLIANCE_PARTS if part != "install"},
        **{f"fuzz/{target}": covers.fuzz(root, target) for target in fuzz_targets}}
    lanes = {Lane.REAL_TIME: in_real_time, Lane.EMULATED: emulated, Lane.COMPUTING: computing}

    def ignored(command: str, lane: Lane) -> tuple[str, ...]:
        if "./scripts/sim --failover" in command:
            return _LAB, *other_crates
        return (_LAB, _SIMULATION) if lane == Lane.COMPUTING else (_SIMULATION,)
    return [Step(name, command, lane, on_request.get(name, ()), ignored(command, lane))
            for lane, commands in lanes.items() for name, command in commands.items()]
