"""A witness returns from a snapshot and forms a majority with a gateway that was down: "A reverted disk" in
docs/operate/recovery.md, with its remedy."""

import os
import shutil

from ..expectations import has
from ..netns import PATIENCE, wait_until
from .pair import GATEWAYS, WITNESS, Pair, site


class _GatewaysOnly(Pair):
    HOSTS = GATEWAYS

    def document(self):
        return site(self.fabric, self.physical(), GATEWAYS)


def run(report):
    report.title("A gateway has changes that a reverted majority has lost")
    with _GatewaysOnly(report) as pair:
        pair.form()
        wait_until(pair.is_redundant, 30, 0.2)
        keeper, other = (pair.gateways[name] for name in GATEWAYS)
        _diverge(report, pair, keeper, other)
        report.eventually("it keeps running, and reports LOG_DIVERGED", keeper.conditions, has("LOG_DIVERGED"), seconds=40)
        report.check("the other gateway names it, and forwards alone", other.wait_reason("MEMBER_STORE_UNAVAILABLE")
                     and wait_until(lambda: pair.holder() == other.name, PATIENCE, 0.2), other.reasons())

        saved = keeper.cli("export").stdout
        other.cli("cluster", "remove", keeper.name, "--yes")
        keeper.stop(30)
        keeper.reset_cluster()
        keeper.restart()
        keeper.cli("cluster", "join", "-", "--timeout", "60s", text=other.token(), timeout=90)
        keeper.apply(saved)
        report.check("after the remedy all three vote, and the site has the changes of both sides",
                     other.wait_voters(*GATEWAYS, WITNESS) and keeper.wait_reason("LOG_DIVERGED", there=False)
                     and wait_until(lambda: all(other.cli("get", f"bridges/{name}", check=False).returncode == 0
                                                for name in ("kept", "later")), PATIENCE, 0.2))


def _add(gateway, bridge):
    return wait_until(lambda: gateway.apply(f"bridges: [{{name: {bridge}}}]", check=False).returncode == 0, 60, 0.2)


def _diverge(report, pair, keeper, other):
    state = pair.lab.path(WITNESS)
    other.kill()
    pair.witness.kill()
    shutil.copytree(state, f"{state}.snapshot")
    pair.witness.start()
    # The second change also stores that the first is committed.
    report.check("a gateway and the witness commit changes", _add(keeper, "kept") and _add(keeper, "next"))
    keeper.kill()
    pair.witness.kill()
    shutil.rmtree(state)
    os.rename(f"{state}.snapshot", state)
    pair.witness.start()
    other.restart()
    report.check("the reverted witness and the other gateway commit another", _add(other, "later"))
    keeper.restart()
