"""Finds the parts of the end-to-end tests: each module of this package that defines `run(report)`.

usage: python3 -m lab.e2e.catalog parts|packages [COMMAND]   of a long run such as "soak fabric", of "ci", or of ./scripts/test
       python3 -m lab.e2e.catalog packages-of PART...        of these parts
       python3 -m lab.e2e.catalog left-out                   the parts that ./scripts/test does not run
"""

import importlib
import inspect
import pkgutil
import sys
from collections.abc import Collection
from pathlib import Path
from types import ModuleType

from ..parts import Part, Tier


def discover(wanted: Collection[str] = ()) -> dict[str, Part]:
    """The parts among `wanted`, or all. The heaviest come first, so that no long part is left to run alone at the end."""
    paths = {module.name: f"lab.e2e.{module.name}" for module in pkgutil.iter_modules([str(Path(__file__).parent)])
             if not module.name.startswith("_")} | {"demo": "lab.demo"}
    modules = {name: importlib.import_module(path) for name, path in paths.items() if not wanted or name in wanted}
    found = {name: getattr(module, "PART", Part()) for name, module in modules.items() if name == "demo" or _is_part(module)}
    return dict(sorted(found.items(), key=lambda item: -item[1].weight))


def _is_part(module: ModuleType) -> bool:
    run = getattr(module, "run", None)
    return run is not None and run.__module__ == module.__name__ and len(inspect.signature(run).parameters) == 1


def select(parts: dict[str, Part], command: str | None = None) -> dict[str, Part]:
    """The parts of a long run, those that .ci/run adds ("ci"), or without a command those of ./scripts/test."""
    if command == "ci":
        return {name: part for name, part in parts.items() if part.tier is Tier.CI or part.thorough_in_ci}
    return {name: part for name, part in parts.items() if (part.command == command if command else part.tier is Tier.TEST)}


def left_out(parts: dict[str, Part]) -> list[str]:
    """One line for each command that runs parts which ./scripts/test does not."""
    by_command: dict[str, list[str]] = {}
    for name, part in sorted(parts.items()):
        if part.tier is not Tier.TEST:
            by_command.setdefault(Tier.CI.value if part.tier is Tier.CI else f"./scripts/{part.command}", []).append(name)
    return [f"{command}: {', '.join(names)}" for command, names in sorted(by_command.items())]


def _packages(parts: dict[str, Part]) -> list[str]:
    return sorted({package for part in parts.values() for package in part.packages})


def main(arguments: list[str]) -> int:
    match arguments:
        case ["parts", *command]:
            print(*select(discover(), *command))
        case ["packages", *command]:
            print(*_packages(select(discover(), *command)))
        case ["packages-of", *names] if names:
            found = discover(names)
            if unknown := [name for name in names if name not in found]:
                print(f"no such part: {', '.join(unknown)}; there are {', '.join(sorted(discover()))}", file=sys.stderr)
                return 2
            print(*_packages(found))
        case ["left-out"]:
            print(*left_out(discover()), sep="\n")
        case _:
            print(__doc__, file=sys.stderr)
            return 2
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
