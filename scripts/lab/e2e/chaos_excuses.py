"""Everything that chaos lets pass, each with its reason.

The simulation's list is `bridge-model/failover/tests/sim/excuses.rs`.
"""

import dataclasses
from collections.abc import Collection, Mapping
from typing import Any

from ..tally import Stray
from .two_switches import SWITCHES

# Gaps. A fault names the streams to which one of these applies, and for how long.


@dataclasses.dataclass(frozen=True)
class Excuse:
    """Why some streams may be down until a repair."""

    reason: str
    # The rows of "Longest gaps" that hold from the repair. It is a hand-over, and as a rule the site is not redundant by then.
    rows: tuple[str, ...] = ("hand-over", "second event")
    # No gateway can know of the loss, so status may say that the streams' VLANs pass.
    is_unseen: bool = False


HOST_OFF = Excuse("the VMs' host is off, or outside the cluster")
NO_NETWORK = Excuse("no gateway has both a trunk and an underlay")
SWITCH_OFF = Excuse("the servers' own switch is off, and their VLANs still pass to the other", is_unseen=True)
NO_MAJORITY = Excuse("without a majority or consent, a takeover could make two forwarders")
OLD_MAJORITY = Excuse("the leases of a replaced cluster outrank its successor, which yields")
NEVER_SEEN = Excuse("no running host has seen the silent hosts, so none can announce them")
VNI_REUSED = Excuse("a host that has missed the reuse of a VNI is left out of its bridge")
VTEP_OFF = Excuse("the VM's VTEP is off", ("hand-over", "stale entry"))
VTEP_LEFT_OUT = Excuse("the site and the VTEP share no VNI", ("hand-over", "stale entry"))
VTEP_DEAF = Excuse("the VTEP receives nothing, and runs no BFD", ("hand-over", "stale entry"), is_unseen=True)
VTEP_NOT_TOLD = Excuse("the VTEP has missed the announcements, and sends to the old forwarder",
                       ("takeover", "missed announcement"), is_unseen=True)

# Silent hosts.

MOVE_NOT_SAVED = "the disks may still have their old place, and no running gateway knows better"
# A power loss comes no sooner after a new host, because the file of recent MACs follows the table by a scan.
SAVE_SECONDS = 3

# Status.

# The verdicts that frames can contradict. "unknown" is none of them: it promises nothing, and must be gone after the repair.
PASSING, DOWN = ("redundant", "no-backup"), "down"


def is_out_of_step(status: Mapping[str, Any]) -> bool:
    """A host that is not in step with its cluster may have wrong verdicts. It says so, and is not OK."""
    reasons = {"NO_LEADER", "FORWARDER_CONFLICT", "STORE_UNAVAILABLE", "LOG_DIVERGED", "REUSE_WAITING"}
    return any(one["reason"] in reasons for one in status.get("conditions", []))


def verdicts_on_silent_trunk(is_deaf_backup: bool) -> tuple[str, ...]:
    """A DF of all VLANs samples no floods, so it cannot tell a deaf backup from its own mute port."""
    return ("no-backup", "unknown") if is_deaf_backup else ("no-backup",)


# Stray frames.

def were_under_way(strays: Collection[Stray], ticks: int) -> bool:
    """RSTP opens a new root port at once, so the frames under way can arrive once more, also with plain cables.

    True if the stray frames were sent within so many ticks, stayed with their tenant, and came only once more.
    """
    numbers = [stray.number for stray in strays]
    return (max(numbers) - min(numbers) < ticks
            and len({(stray.way, stray.place, stray.number) for stray in strays}) == len(strays)
            and all(stray.fault in ("duplicated", "misdelivered") and stray.place in (*SWITCHES, f"{stray.way.split()[0]} VM")
                    for stray in strays))
