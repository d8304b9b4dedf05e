"""Asks every member of a pair's cluster whether a VLAN link is ready."""

import json
import os
import subprocess
from collections.abc import Iterable

from ..netns import PATIENCE, run, wait_until
from .pair import WITNESS, Pair

# The reason, or "" if the link is ready; the forwarder; the VNI.
State = tuple[str, str, int | None]


def ask(pair: Pair, member: str, *command: str) -> "subprocess.CompletedProcess[str]":
    socket = (pair.witness if member == WITNESS else pair.gateways[member]).socket
    done: subprocess.CompletedProcess[str] = run(os.environ["SLUICE"], "--endpoints", f"unix:{socket}", *command, check=False)
    return done


def _state(pair: Pair, member: str, link: str) -> State | None:
    done = ask(pair, member, "get", f"vlanLinks/{link}", "-o", "json")
    if done.returncode != 0:
        return None
    found = json.loads(done.stdout)["status"]["readiness"]
    return found["reason"], found["forwarder"], found.get("vni")


def expect(pair: Pair, what: str, link: str, *wanted: State, without: Iterable[str] = ()) -> None:
    """Checks that the members come to agree on one of the `wanted` states."""
    members = {*pair.gateways, WITNESS} - set(without)
    seen: dict[str, State | None] = {}

    def agree() -> bool:
        seen.update({member: _state(pair, member, link) for member in members})
        return any(set(seen.values()) == {state} for state in wanted)
    pair.report.check(what, wait_until(agree, PATIENCE, 0.2), seen)
