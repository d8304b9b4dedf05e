"""Asks every member of a pair's cluster about the objects, ports and frames of one gateway."""

import json
from collections.abc import Iterable

from ..netns import PATIENCE, wait_until
from .link_readiness import ask
from .pair import COMPUTE, WITNESS, Pair

_NOT_ALLOWED = "has the role host"


def _reasons(pair: Pair, member: str, name: str) -> list[str]:
    status = json.loads(ask(pair, member, "get", name, "-o", "json").stdout or "{}").get("status", {})
    return [found["reason"] for found in status.get("conditions", [])]


def expect(pair: Pair, name: str, reason: str, without: Iterable[str] = ()) -> None:
    """Checks that every member comes to show the condition `reason` on the object `name`."""
    members = {*pair.gateways, WITNESS} - set(without)
    seen: dict[str, list[str]] = {}

    def agree() -> bool:
        seen.update({member: _reasons(pair, member, name) for member in members})
        return all(reason in reasons for reasons in seen.values())
    pair.report.check(f"every member shows {reason} on {name}", wait_until(agree, PATIENCE, 0.2), seen)


def reach(pair: Pair, owner: str, other: str) -> None:
    """Checks that `other` and the witness find the trunk of `owner`, and capture its frames."""
    trunk = f"t-{owner}"

    def check(claim: str, member: str, command: str, words: str) -> None:
        said: list[str] = []

        def is_said() -> bool:  # a relayed call times out if the machine stalls
            done = ask(pair, member, *command.split())
            said[:] = [done.stdout, done.stderr]
            return words in done.stdout + done.stderr
        pair.report.check(f"on {member}, {claim}", wait_until(is_said, PATIENCE, 0.2), said)

    for member in (other, WITNESS):
        check("`ports` finds the trunk of another host", member, f"ports {trunk} -o name", f"trunks/{trunk}\n")
        check("`describe` has its counters", member, f"describe trunks/{trunk}", "Received:")
    check("a capture follows the port", other, f"capture --port {trunk} --for 100ms", f"capturing on {owner}")
    check("a capture gets a frame of another host", WITNESS, f"capture --host {owner} -c 1 --for 5s", "1 frame captured")
    check("a capture of another host is refused", COMPUTE, f"capture --host {owner}", _NOT_ALLOWED)
