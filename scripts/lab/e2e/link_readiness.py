"""Asks every member of a pair's cluster whether a VLAN link is ready."""

import os
import subprocess
from collections.abc import Iterable

from ..netns import run
from .pair import WITNESS, Pair

# The reason, or "" if the link is ready; the forwarder; the VNI.
State = tuple[str, str, int | None]


def ask(pair: Pair, member: str, *command: str) -> "subprocess.CompletedProcess[str]":
    socket = pair.member(member).socket
    done: subprocess.CompletedProcess[str] = run(os.environ["SLUICE"], "--endpoints", f"unix:{socket}", *command, check=False)
    return done


def _state(pair: Pair, member: str, link: str) -> State:
    found = pair.member(member).read(f"vlanLinks/{link}")["status"]["readiness"]
    return found["reason"], found["forwarder"], found.get("vni")


def expect(pair: Pair, what: str, link: str, *wanted: State, without: Iterable[str] = ()) -> None:
    """Checks that the members come to agree on one of the `wanted` states."""
    members = {*pair.gateways, WITNESS} - set(without)
    pair.report.eventually(what, lambda: {member: _state(pair, member, link) for member in members},
                           lambda seen: any(set(seen.values()) == {state} for state in wanted))
