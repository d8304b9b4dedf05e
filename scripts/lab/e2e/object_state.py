"""Asks every member of a pair's cluster about the objects, ports and frames of one gateway."""

from collections.abc import Iterable

from ..expectations import contains
from .link_readiness import ask
from .pair import COMPUTE, WITNESS, Pair

_NOT_ALLOWED = "has the role host"


def _reasons(pair: Pair, member: str, name: str) -> list[str]:
    status = pair.member(member).read(name).get("status", {})
    return [found["reason"] for found in status.get("conditions", [])]


def expect(pair: Pair, name: str, reason: str, without: Iterable[str] = ()) -> None:
    """Checks that every member comes to show the condition `reason` on the object `name`."""
    members = {*pair.gateways, WITNESS} - set(without)
    pair.report.eventually(f"every member shows {reason} on {name}",
                           lambda: {member: _reasons(pair, member, name) for member in members},
                           lambda seen: all(reason in reasons for reasons in seen.values()))


def reach(pair: Pair, owner: str, other: str) -> None:
    """Checks that `other` and the witness find the trunk of `owner`, and capture its frames."""
    trunk = f"t-{owner}"

    def check(claim: str, member: str, command: str, words: str) -> None:
        def said() -> str:  # a relayed call times out if the machine stalls
            done = ask(pair, member, *command.split())
            return done.stdout + done.stderr
        pair.report.eventually(f"on {member}, {claim}", said, contains(words))

    for member in (other, WITNESS):
        check("`ports` finds the trunk of another host", member, f"ports {trunk} -o name", f"trunks/{trunk}\n")
        check("`describe` has its counters", member, f"describe trunks/{trunk}", "Received:")
    check("a capture follows the port", other, f"capture --port {trunk} --for 100ms", f"capturing on {owner}")
    check("a capture gets a frame of another host", WITNESS, f"capture --host {owner} -c 1 --for 5s", "1 frame captured")
    check("a capture of another host is refused", COMPUTE, f"capture --host {owner}", _NOT_ALLOWED)
