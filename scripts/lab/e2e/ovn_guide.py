"""The guide to OVN, and what happens afterwards: hypervisors join, guests migrate, networks and VNIs change."""

import json
import os
import re
import shlex
from pathlib import Path

from .. import numbered
from ..expectations import equals, has, is_empty, lacks
from ..netns import PATIENCE, LabError, wait_until
from ..netns import run as execute
from ..ovn import OVN_PACKAGES
from ..parts import Part, Tier, Weight
from ..report import Report
from ..tally import Place, Tally, Way
from . import link_readiness
from .fabric_metrics import fabric_series, serve_metrics
from .guide_result import check_guide_result
from .ovn_external import quiet_server
from .ovn_pair import OvnPair, block
from .pair import GATEWAYS, VID, WITNESS

PART = Part(weight=Weight.LONGEST, packages=OVN_PACKAGES, command="soak fabric", tier=Tier.CI)
_UNIT = Path(__file__).parents[3] / "packaging" / "sluiced.service"
# Until a gateway gives its controller up.
_LOST_SECONDS = 20 + PATIENCE
_TIMEOUT = 7


def run(report: Report) -> None:
    report.title("OVN: the guide")
    with OvnPair(report) as pair:
        _units(report, pair)
        _confine(report, pair)
        serve_metrics(pair.gateways[GATEWAYS[0]])
        pair.form()
        _guests(report, pair)
        check_guide_result(pair, pair.configured, {"hv-1": 11})
        quiet_server(pair, "hv-2")
        _bad_rows(report, pair)
        _new_database(report, pair)
        _silent_controller(report, pair)
        _pinned_vni(pair)
        _reused_vni(report, pair)


def _units(report: Report, pair: OvnPair) -> None:
    units = [Path(pair.lab.path(f"vtep-{name}.service")) for name in ("db", "controller")]
    for unit in units:
        unit.write_text(block("ini", f"system/{unit.name}"))
    done = execute("systemd-analyze", "verify", *units, check=False)
    report.check("systemd accepts the units", done.returncode == 0 and "vtep" not in done.stderr, done.stderr)


def _confine(report: Report, pair: OvnPair) -> None:
    """From now on `sluiced` is no more than its unit makes it, and cannot write to the folders of the databases."""
    if execute("setpriv", "--reuid=nobody", "true", check=False).returncode != 0:
        report.skip("sluiced has the rights of its unit", "only root can change the user")
        return
    names = " ".join(re.findall(r"^AmbientCapabilities=(.*)", _UNIT.read_text(), re.MULTILINE))
    capabilities = ",".join(["-all", *names.lower().replace("cap_", "+").split()])
    command = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--no-new-privs", "--pdeathsig=keep",
               "--securebits=+no_setuid_fixup", f"--inh-caps={capabilities}", f"--ambient-caps={capabilities}",
               f"--bounding-set={capabilities}", os.environ["SLUICED"]]
    wrapper, folder = Path(pair.lab.path("confined")), shlex.quote(pair.lab.folder)
    # `ip netns exec` gives each daemon a mount namespace.
    wrapper.write_text(f'#!/bin/sh -e\nfor one in {folder}/vtep-*/; do mount -o bind,ro "$one" "$one"; done\n'
                       f'RUNTIME_DIRECTORY={folder} exec {shlex.join(command)} "$@"\n')
    wrapper.chmod(0o700)
    os.environ["SLUICED"] = str(wrapper)


def _guests(report: Report, pair: OvnPair) -> None:
    gateway = pair.gateways[GATEWAYS[0]]
    site = gateway.cli("export").stdout
    pair.reaches("the first guest", "hv-1", 11)
    pair.reaches("the second guest", "hv-2", 12)
    pair.add_hypervisor(3)
    pair.reaches("a third hypervisor joins", "hv-3", 13)
    wanted = [*(leg.v4 for leg in pair.hypervisors.values()), *map(numbered.address, (11, 12, 13))]

    def missing() -> list[str]:
        shown = pair.operator("On a gateway")
        return [word for word in wanted if word not in shown]
    # The frames may have gone by the other gateway, which has its own controller.
    report.eventually("`sluice fabric` shows the hypervisors and the guests", missing, is_empty)

    def is_counted() -> bool:
        series = fabric_series(gateway)
        return (any(re.fullmatch(r"state \S+ ovsdb up", name) for name in series)
                and series["vteps"] >= len(pair.hypervisors) and series["remote_macs"] >= len(pair.hypervisors))
    report.eventually("and the metrics count them", is_counted, explain=lambda: fabric_series(gateway))
    for name in ("hv-2", "hv-3"):
        pair.chassis[name].unplug()
    pair.chassis["hv-3"].plug("vm-2")
    mac, place = numbered.address(12), pair.hypervisors["hv-3"].v4

    def has_followed() -> bool:
        # If OVN has removed its row meanwhile, the MAC has no entry until the guest sends.
        return (f"{mac} {place}" in gateway.said("fabric", "macs")
                and all(entry["port"] == f"@{place}" for entry in gateway.macs(mac=mac)))
    report.eventually("a guest migrates in silence: the gateway hears of it from OVN, and forgets the old hypervisor",
                      has_followed, explain=lambda: (gateway.said("fabric", "macs"), gateway.macs()))
    pair.reaches("at its new place", "hv-3", 12)
    report.eventually("the hypervisor that it has left is no peer any more",
                      lambda: gateway.said("fabric", "peers"), lambda seen: pair.hypervisors["hv-2"].v4 not in seen)
    report.check("the site is as it was, without tunnels or a VNI",
                 gateway.cli("export").stdout == site and not re.search(r"\b(tunnels|vni):", site), site)


def _bad_rows(report: Report, pair: OvnPair) -> None:
    name = _forwarder(pair, VID)
    gateway, vtep = pair.gateways[name], pair.vteps[name]
    start = vtep.stop_controller()
    vtep.ctl("add-ucast-remote", "web", "no-mac", pair.hypervisors["hv-1"].v4, "--", "unbind-ls", name, "gw", str(VID))
    report.eventually("a row with a bad MAC is a condition", gateway.conditions, has("CONTROLLER_PROBLEM"))

    def bindings() -> list[str]:
        return vtep.ctl("list-bindings", name, "gw").split()
    report.eventually("a binding that somebody removes is written again", bindings, equals([f"{VID:04}", "web"]))
    pair.reaches("meanwhile", "hv-1", 11)
    start()
    report.eventually("the condition goes with the row", gateway.conditions, lacks("CONTROLLER_PROBLEM"))


def _new_database(report: Report, pair: OvnPair) -> None:
    for name, vtep in pair.vteps.items():
        vtep.stop_database()
        report.eventually(f"{name} reports that its database is gone", pair.gateways[name].conditions, has("CONTROLLER_STALE"))
    pair.reaches("without any database", "hv-1", 11)
    for vtep in pair.vteps.values():
        vtep.create()
        vtep.start_both()
    pair.settle()
    pair.reaches("with databases that began empty", "hv-1", 11)


def _silent_controller(report: Report, pair: OvnPair) -> None:
    name = _forwarder(pair, VID)
    start = pair.vteps[name].stop_controller()
    report.eventually("a controller that ends without a word is a condition",
                      pair.gateways[name].conditions, has("CONTROLLER_DOWN"), seconds=_LOST_SECONDS)
    report.check("and the other gateway takes over", _leaves(pair, name, VID))
    pair.reaches("by that gateway", "hv-1", 11)
    start()
    pair.settle()


def _reused_vni(report: Report, pair: OvnPair) -> None:
    """`old` is deleted and `new` gets its VNI, while the DF of `old` hears nothing of it and the other gateway does."""
    first, central = pair.gateways[GATEWAYS[0]], pair.central
    vids = {"old": 200, "new": 300}
    # `new` is on a second segment, whose cables decide who its DF is.
    for name in GATEWAYS:
        first.cli("delete", f"accessPorts/p-{name}")
    first.apply(json.dumps({
        "bridges": [{"name": name} for name in vids],
        "gatewayBridges": [{"name": "gw2"}],
        "trunks": [{"name": f"t2-{name}", "gatewayBridge": "gw2", "host": name, "interface": "guest"} for name in GATEWAYS],
        "vlanLinks": [{"gatewayBridge": "gw", "vid": vids["old"], "bridge": "old"},
                      {"gatewayBridge": "gw2", "vid": vids["new"], "bridge": "new"}]}))

    def create(network: str) -> int:
        central.nbctl("ls-add", network)
        central.add_guest(network, f"vm-{network}", numbered.address(14))
        pair.bind(network)
        pair.chassis["hv-2"].plug(f"vm-{network}")
        return central.vni(network)
    vni = create("old")
    pair.reaches("a second network", "hv-2", 14, vids["old"])
    report.eventually("a bridge that is in no network is a condition", first.conditions, has("CONTROLLER_PROBLEM"))
    _unbound(report, pair, f"gw2/{vids['new']}")
    link_readiness.expect(pair, "a link that OVN has bound is ready, with OVN's VNI", f"gw/{vids['old']}",
                          *(("", name, vni) for name in GATEWAYS))
    behind = _forwarder(pair, vids["old"])
    (informed,) = set(GATEWAYS) - {behind}
    execute("ip", "-n", pair.stations, "link", "set", behind, "down")
    start = pair.vteps[behind].stop_database()
    pair.chassis["hv-2"].unplug()
    central.nbctl("ls-del", "old")
    # Or the next guest, which has the same device, would begin in the old network.
    report.eventually("the hypervisor forgets the deleted network",
                      lambda: pair.chassis["hv-2"].run("ovs-ofctl", "--no-stats", "dump-flows", "br-int", f"metadata={vni}"),
                      is_empty)
    streams = Tally(pair.lab, "reuse", {
        "old": Way((pair.stations, "server"), vids["old"], "old"),
        "new": Way((pair.stations, "hv-2"), None, "server"),
    }, {"old": Place(pair.segment, "server", vids["old"]), "server": Place(pair.stations, informed, vids["new"]),
        "old server": Place(pair.stations, "server", vids["old"]), "guest": Place(pair.stations, "hv-2")})
    report.check("OVN gives the VNI to the next network", create("new") == vni)
    done = link_readiness.ask(pair, WITNESS, "wait", "--for=ready", f"vlanLinks/gw2/{vids['new']}",
                              "--timeout", f"{PATIENCE:.0f}s")
    report.check("`wait` ends when OVN has bound the link", f"forwarder {informed}   VNI {vni}" in done.stdout, done)
    report.check("the new network works while a gateway is behind", streams.wait_flow(2, PATIENCE, streams.mark()))
    report.check("that gateway leaves the old VLAN to the other", _leaves(pair, behind, vids["old"]))
    start()
    report.eventually("it catches up", pair.gateways[behind].conditions, lacks("CONTROLLER_DOWN"))
    report.check("and the new network still works", streams.wait_flow(2, PATIENCE, streams.mark()))
    streams.stop()
    outcomes = [streams.outcome(way) for way in streams.ways]
    report.check("no frame has crossed between the two", all(one.once for one in outcomes) and not streams.mistagged,
                 (outcomes, streams.mistagged))
    first.cli("delete", f"vlanLinks/gw/{vids['old']}")
    report.eventually("a logical switch goes with its VLAN link",
                      lambda: all(set(vtep.ctl("list-ls").split()) == {"new", "web", f"sluice-heartbeat:{name}"}
                                  for name, vtep in pair.vteps.items()))


def _unbound(report: Report, pair: OvnPair, link: str) -> None:
    link_readiness.expect(pair, "its link is not ready", link, *(("NOT_BOUND", name, None) for name in GATEWAYS))
    done = link_readiness.ask(pair, WITNESS, "wait", "--for=ready", f"vlanLinks/{link}", "--timeout", "500ms")
    report.check("and `wait` times out", done.returncode == _TIMEOUT, done)
    said = pair.gateways[GATEWAYS[0]].said("describe", "bridges/new")
    report.check("BRIDGE_SPLIT points to OVN, and not to `vni`", "OVN has not bound" in said and "et `vni`" not in said, said)


def _pinned_vni(pair: OvnPair) -> None:
    pair.check_drain_warning("pin the VNI")
    pair.operator("To pin the VNI")
    pair.settle()
    pair.reaches("with the VNI pinned", "hv-1", 11)
    name = next(name for name in GATEWAYS if name != _forwarder(pair, VID))
    pair.gateways[name].cli("set", f"accessPorts/p-{name}", "bridge=web")
    pair.reaches("an access port of the gateway that stands by", name, 15)


def _leaves(pair: OvnPair, name: str, vid: int) -> bool:
    return bool(wait_until(lambda: _forwarders(pair, vid) == set(GATEWAYS) - {name}, _LOST_SECONDS, 0.5))


def _forwarder(pair: OvnPair, vid: int) -> str:
    found: list[str] = []

    def is_one() -> bool:
        found[:] = _forwarders(pair, vid)
        return len(found) == 1
    if not wait_until(is_one, PATIENCE, 0.2):
        raise LabError(f"the forwarders of VLAN {vid} are {found}")
    return found[0]


def _forwarders(pair: OvnPair, vid: int) -> set[str]:
    return {name for name, gateway in pair.gateways.items()
            for port in gateway.read("ports")["ports"]
            for span in port.get("forwardingVids", ()) if span["first"] <= vid <= span["last"]}
