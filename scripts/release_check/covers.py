"""The files and folders that each step on request covers, the most telling first."""

import re
import tomllib
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TypeVar

from appliance.__main__ import PARTS

from .tree import WORKSPACE_FILES

_T = TypeVar("_T")

# Third-party crates read and write formats too, and the profiles decide how the packet path is compiled.
_BUILD = (*WORKSPACE_FILES, "rust-toolchain.toml")

# What members send each other or store, and what they negotiate.
UPGRADE = (
    "proto/proto", "proto/src",
    "bridge-model/src/replicated", "bridge-model/src/reuse", "bridge-model/src/site",
    *(f"bridge-model/failover/src/{path}" for path in (
        "heartbeat", "lease", "claims", "switchover", "comparison",
        "announce/strays.rs", "paths/notice.rs", "probing/format.rs", "transit/hello.rs")),
    "cluster/raft/src", "cluster/mac-sync/src", "cluster/security/src",
    "cluster/src/host", "cluster/src/leases", "cluster/src/transport",
    "daemon/src/drivers/recent_macs", "daemon/src/drivers/site_store", "daemon/src/drivers/stored_macs",
    "pmd-config/src/node", "pmd-config/src/interface_list.rs", "pmd-config/src/saved_interface.rs",
    "scripts/lab/e2e/upgrade.py", *_BUILD)

# The handling of NICs, and the set-up of a host.
_APPLIANCE = (
    "pmd-config/rte-rs/src", "pmd-config/dpdk-sys", "pmd-config/src", "fwd/worker/src",
    "daemon/src/startup", "daemon/src/control/hotplug.rs", "daemon/src/control/links.rs",
    "daemon/src/drivers/devices.rs", "daemon/src/drivers/link_watchdog", "daemon/src/drivers/nic_link.rs",
    "cli/src/commands/host_setup.rs",
    "packaging/deb", "packaging/sluiced.service", "packaging/sluice.sysusers", "packaging/sluice.tmpfiles", "scripts/package")
_APPLIANCE_PARTS = {
    "nics": ("daemon/src/status/nics.rs",),
    "offloads": ("fwd/src/checksum.rs", "fwd/src/checksum", "fwd/src/pipeline/decap", "fwd/src/pipeline/encap"),
    "lag": ("bridge-model/protocols/src/lacp", "bridge-model/wire/src/lacpdu.rs", "fwd/src/lag.rs",
            "daemon/src/drivers/protocols/lags.rs"),
    "vm": ("fwd/src/pipeline/tso.rs", "docs/setup/vms.md"),
    "self-test": ("pmd-config/nic-test/src", "cli/src/commands/host.rs"),
}


def appliance(root: Path, part: str) -> tuple[str, ...]:
    other_parts = {module.__name__ for name, module in PARTS.items() if name != part}
    lab = [path for path in sorted(root.glob("scripts/appliance/*.py")) if f"appliance.{path.stem}" not in other_parts]
    return (*_APPLIANCE_PARTS.get(part, ()), *_APPLIANCE, *_relative(root, lab), *_BUILD)


def fuzz(root: Path, target: str) -> tuple[str, ...]:
    """The crates that the target's source names and those that they depend on, then that source and the corpus."""
    folder = root / "fuzz"
    sources = _reachable([folder / f"targets/{target}.rs"], lambda source: _used_sources(folder / "src", source))
    text = "".join(source.read_text() for source in sources if source.suffix == ".rs")
    by_name = {name.replace("-", "_"): crate for name, crate in _dependencies(root, folder).items()}
    mentions = Counter(re.findall(r"(?<![\w:])(\w+)::", text))
    named = [by_name[name] for name, _ in mentions.most_common() if name in by_name]
    crates = _reachable(named, lambda crate: _dependencies(root, crate).values())
    # A crate's folder may hold other crates.
    code = [path for crate in crates for path in sorted(crate.iterdir())
            if path.name not in ("tests", "benches", "examples") and path.suffix != ".md" and not (path / "Cargo.toml").exists()]
    own = [*sources, folder / "src/lib.rs", folder / "Cargo.toml", folder / "corpus" / target]
    return (*_relative(root, code + own), "scripts/fuzz", *_BUILD)


def _used_sources(library: Path, source: Path) -> list[Path]:
    """The modules of the fuzz library whose names or exports a file uses, and the files that it includes."""
    if source.suffix != ".rs":
        return []
    text = source.read_text()
    used = set(re.findall(r"\w+", " ".join(re.findall(r"\b(?:crate|fuzz|super)::(\w+|\{[^;]*\})", text))))
    exports = re.findall(r"^pub use (\w+)::([^;]*);", (library / "lib.rs").read_text(), re.MULTILINE)
    modules = sorted(used | {module for module, items in exports if used & set(re.findall(r"\w+", items))})
    files = [path for module in modules for path in (*library.glob(f"{module}.rs"), *sorted(library.glob(f"{module}/**/*.rs")))]
    return files + [source.parent / name for name in re.findall(r'include_(?:str|bytes)!\("([^"]+)"\)', text)]


def _dependencies(root: Path, crate: Path) -> dict[str, Path]:
    """The folders of the workspace's crates that a crate is built with, by their names."""
    shared = tomllib.loads((root / "Cargo.toml").read_text())["workspace"]["dependencies"]
    manifest = tomllib.loads((crate / "Cargo.toml").read_text())
    found = {}
    for section in (manifest, *manifest.get("target", {}).values()):
        for name, entry in (section.get("dependencies", {}) | section.get("build-dependencies", {})).items():
            base, entry = (root, shared[name]) if isinstance(entry, dict) and entry.get("workspace") else (crate, entry)
            if isinstance(entry, dict) and "path" in entry:
                found[name] = base / entry["path"]
    return {name: path.resolve() for name, path in found.items()}


def _reachable(first: Iterable[_T], successors: Callable[[_T], Iterable[_T]]) -> list[_T]:
    """The nearest come first."""
    found = list(first)
    for item in found:
        found.extend(one for one in successors(item) if one not in found)
    return found


def _relative(root: Path, paths: Iterable[Path]) -> list[str]:
    return [str(path.resolve().relative_to(root.resolve())) for path in paths]
