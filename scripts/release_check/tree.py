"""What a git checkout holds, and how it differs from a commit."""

import hashlib
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

# The appliance lab runs the QEMU command of the first page, and the second has the limits of gaps.
_EXECUTED_PAGES = ("docs/setup/vms.md", "docs/reference/failover-cases.md")
WORKSPACE_FILES = ("Cargo.lock", "Cargo.toml")
# Every release sets its version in the workspace's files. Other crates are still told apart by their checksums.
_VERSION = re.compile(rb'^version = ".*"$', re.MULTILINE)
_RUST_TEST = re.compile(r"/tests(\.rs$|/)")


def git(root: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=root, text=True)


class Tree:
    """The files that git tracks or would add, without the documents."""

    def __init__(self, root: Path) -> None:
        self._root = root
        names = git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
        self._files = {name: (root / name).read_bytes() for name in sorted(names) if _is_code(name) and (root / name).is_file()}

    def digest(self, paths: Sequence[str] = (), ignored: Sequence[str] = ()) -> str:
        """Of what these paths cover, or without paths of every file, less the ignored folders."""
        files = {name: _without_version(name, self._files[name]) for name in self.covered(paths)} if paths else self._files
        digest = hashlib.sha256()
        prefixes = tuple(f"{folder}/" for folder in ignored)
        for name, content in files.items():
            if not name.startswith(prefixes):
                digest.update(name.encode() + hashlib.sha256(content).digest())
        return digest.hexdigest()

    def covered(self, paths: Sequence[str]) -> list[str]:
        return within(paths, list(self._files))

    def changes_since(self, commit: str) -> list[str] | None:
        """The files that differ, are new or are gone. None if the history lacks the commit."""
        if subprocess.run(["git", "cat-file", "-e", f"{commit}^{{commit}}"], cwd=self._root, capture_output=True).returncode:
            return None
        names = (git(self._root, "diff", "-z", "--name-only", "--no-renames", commit, "--")
                 + git(self._root, "ls-files", "-z", "--others", "--exclude-standard")).split("\0")
        return sorted({name for name in names if name and _is_code(name) and not self._differs_only_in_version(name, commit)})

    def _differs_only_in_version(self, name: str, commit: str) -> bool:
        if name not in WORKSPACE_FILES:
            return False
        before = subprocess.run(["git", "show", f"{commit}:{name}"], cwd=self._root, capture_output=True).stdout
        return _without_version(name, before) == _without_version(name, self._files.get(name, b""))


def within(paths: Sequence[str], names: Sequence[str]) -> list[str]:
    """The files that these files and folders cover, in the order of the paths. No step on request runs Rust tests."""
    return list(dict.fromkeys(name for path in paths for name in names
                              if (name == path or name.startswith(f"{path}/")) and not _RUST_TEST.search(name)))


def _is_code(name: str) -> bool:
    return name in _EXECUTED_PAGES or not (name.startswith("docs/") or name.endswith(".md"))


def _without_version(name: str, content: bytes) -> bytes:
    return _VERSION.sub(b"", content) if name in WORKSPACE_FILES else content
