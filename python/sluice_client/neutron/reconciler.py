"""Makes Sluice and OVN agree with Neutron's database.

API workers reconcile the network of a request, and one maintenance worker reconciles all networks periodically. They share
no lock. Instead, each reads again after every write until nothing differs, so a write from an outdated read is undone by
its own writer, or by the next periodic pass if that writer dies.
"""

import dataclasses
import functools
import itertools
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, TypeVar

from neutron.plugins.ml2.drivers.ovn.mech_driver.ovsdb.worker import MaintenanceWorker
from neutron_lib import context as neutron_context
from neutron_lib.callbacks import events, registry, resources
from neutron_lib.db import api as db_api
from neutron_lib.plugins import directory
from oslo_config import cfg
from oslo_log import log

from ..client import Client, Step
from ..errors import NotFound, Refused, SluiceError
from ..v1 import resources_pb2 as pb
from ..v1.config_pb2 import DeleteResourceRequest
from .impatient import ImpatientClient
from .ovn import Ovn, Switch
from .plan import Network, Vlan

LOG = log.getLogger(__name__)
OPTIONS = [
    cfg.ListOpt("endpoints", required=True, help="HOST:PORT of the API of each gateway."),
    cfg.StrOpt("ca_file", help="The CA certificate of the cluster."),
    cfg.StrOpt("cert_file", help="A client certificate with the role provisioner."),
    cfg.StrOpt("key_file", help="Its private key."),
    cfg.StrOpt("owner", default="neutron", regex=r"\S", help="The owner of this cloud's objects in Sluice."),
    cfg.DictOpt("physical_networks", default={}, help="PHYSICAL_NETWORK:GATEWAY_BRIDGE, for baremetal ports."),
    cfg.BoolOpt("bind_ports", help="Whether Sluice binds baremetal ports itself. By default, only without a switch driver."),
    cfg.IntOpt("timeout", default=20, min=1, help="Seconds for which a request to Sluice is retried."),
    cfg.IntOpt("sync_interval", default=30, min=1, help="Seconds between two passes over all networks."),
]
# The longest sequence is three: release the VNI, set it, verify. The rest is for conflicts.
_ROUNDS = 8
_BATCH = 1000

#: Takes a database session and a network's id, or None for all networks. Yields network ids, each with a VLAN that it needs.
Source = Callable[[Any, str | None], Iterable[tuple[str, Vlan]]]
_T = TypeVar("_T")


class Reconciler:
    def __init__(self) -> None:
        cfg.CONF.register_opts(OPTIONS, "sluice")
        self.options = cfg.CONF.sluice
        self.sources: list[Source] = []
        self.after_pass: list[Callable[[], None]] = []
        self._is_maintenance = False
        registry.subscribe(self._start, resources.PROCESS, events.AFTER_INIT)

    # Both connect on first use, which is after Neutron has forked.

    @functools.cached_property
    def client(self) -> Client:
        options = self.options
        kind = Client if self._is_maintenance else ImpatientClient
        return kind(options.endpoints, ca=options.ca_file, cert=options.cert_file, key=options.key_file,
                    owner=options.owner, timeout=options.timeout)

    @functools.cached_property
    def _ovn(self) -> Ovn:
        return Ovn(directory.get_plugin().mechanism_manager.mech_drivers["ovn"].obj, self.options.owner)

    def check(self, network_id: str, vlans: Collection[Vlan]) -> None:
        """Raises `Refused` if Sluice would not join these VLANs to the network. Changes nothing."""
        self._add(network_id, vlans, validate_only=True)

    def link(self, network_id: str, vlans: Collection[Vlan]) -> None:
        """Joins these VLANs to the network ahead of Neutron's commit. If that commit fails, the next pass undoes it."""
        self._add(network_id, vlans, validate_only=False)

    def _add(self, network_id: str, vlans: Collection[Vlan], *, validate_only: bool) -> None:
        def additions() -> list[Step]:
            return dataclasses.replace(self._read([network_id])[0][network_id], wanted=set(vlans)).additions()
        steps = additions()
        while steps:
            try:
                self.client.batch(steps, validate_only=validate_only)
                return
            except Refused:
                # Another worker may have made or removed the bridge meanwhile.
                refused, steps = steps, additions()
                if steps == refused:
                    raise

    def update(self, network_id: str) -> dict[str, Refused]:
        """Reconciles a network after a commit. If Sluice cannot be reached, the periodic pass does it later."""
        try:
            return self.reconcile([network_id])
        except SluiceError as error:
            LOG.warning("Network %s will be updated in Sluice later: %s", network_id, error)
            return {}

    def reconcile(self, network_ids: Collection[str] | None = None) -> dict[str, Refused]:
        """Reconciles these networks, or all. Returns the refusals of Sluice by resource name."""
        gateways = self._gateways()
        previous: list[Step] = []
        refusals: dict[str, Refused] = {}
        for _ in range(_ROUNDS):
            networks, switches = self._read(network_ids)
            plans = {network_id: steps for network_id in sorted(networks) if (steps := networks[network_id].steps())}
            # Deletions go first: they may free a VLAN or a VNI.
            steps = sorted(itertools.chain(*plans.values()), key=lambda step: not isinstance(step, DeleteResourceRequest))
            bound = self._bind(networks, switches, gateways)
            # The same steps again have all been refused.
            if steps == previous and not bound:
                break
            refusals = {name: refused for batch in _batches(steps) for name, refused in self._write(batch)}
            previous, network_ids = steps, bound | plans.keys()
            if not network_ids:
                break
        for name, refused in refusals.items():
            LOG.warning("Sluice refuses to change %s: %s", name, refused)
        return refusals

    def _gateways(self) -> dict[str, set[str]]:
        """The hosts of each gateway bridge."""
        lags = {lag.name: {member.host for member in lag.lag.members} for lag in self.client.list(pb.RESOURCE_KIND_LAG)}
        hosts: dict[str, set[str]] = defaultdict(set)
        for trunk in (resource.trunk for resource in self.client.list(pb.RESOURCE_KIND_TRUNK)):
            hosts[trunk.gateway_bridge] |= {trunk.host} if trunk.host else lags.get(f"lags/{trunk.lag}", set())
        return hosts

    def _read(self, network_ids: Collection[str] | None) -> tuple[dict[str, Network], dict[str, Switch]]:
        """Reads OVN, Sluice and Neutron, each before the one that it follows. Otherwise a new object could look unwanted."""
        switches = self._ovn.switches(network_ids)
        only = next(iter(network_ids)) if network_ids and len(network_ids) == 1 else None
        networks = {network_id: Network(network_id) for network_id in network_ids or ()}

        def network(network_id: str) -> Network:
            return networks.setdefault(network_id, Network(network_id))
        for bridge in self._bridges(only):
            network(bridge.name.removeprefix("bridges/")).bridge = bridge
        for link in self._owned(pb.RESOURCE_KIND_VLAN_LINK, f"bridge={only}" if only else ""):
            network(link.vlan_link.bridge).links.append(link)
        with db_api.CONTEXT_READER.using(neutron_context.get_admin_context()) as session:
            for source in self.sources:
                for network_id, vlan in source(session, only):
                    network(network_id).wanted.add(vlan)
        if network_ids is not None:
            networks = {network_id: networks[network_id] for network_id in network_ids}
        tunnel_keys = functools.cache(self._ovn.tunnel_keys)
        for network_id, switch in switches.items():
            if network_id in networks or switch.ports:
                network(network_id).vni = switch.pin or tunnel_keys().get(network_id)
        return networks, switches

    def _bridges(self, only: str | None) -> Iterable[pb.Resource]:
        if only is None:
            return self._owned(pb.RESOURCE_KIND_BRIDGE)
        try:
            bridge = self.client.get(f"bridges/{only}")
        except NotFound:
            return []
        return [bridge] if bridge.owner == self.options.owner else []

    def _owned(self, kind: "pb.ResourceKind.ValueType", filter: str = "") -> Iterator[pb.Resource]:
        # A member of an older release ignores `owner` and lists everything.
        owner = self.options.owner
        return (one for one in self.client.list(kind, owner=owner, filter=filter) if one.owner == owner)

    def _bind(self, networks: dict[str, Network], switches: dict[str, Switch], gateways: dict[str, set[str]]) -> set[str]:
        """Gives OVN the ports for the links that Sluice has. Returns the networks that needed a change."""
        changes = []
        for network in (one for one in networks.values() if one.id in switches):
            hosts = {host for link in network.links for host in gateways.get(link.vlan_link.gateway_bridge, ())}
            if commands := self._ovn.commands(switches[network.id], hosts, network.vni):
                changes.append((network.id, commands))
        for batch in _batches(changes):
            self._ovn.commit([command for _, commands in batch for command in commands])
        return {network_id for network_id, _ in changes}

    def _write(self, steps: Sequence[Step]) -> list[tuple[str, Refused]]:
        """Halves a refused batch, so that one object does not hold up the others."""
        try:
            self.client.batch(steps)
        except Refused as refused:
            if len(steps) > 1:
                return self._write(steps[:len(steps) // 2]) + self._write(steps[len(steps) // 2:])
            (step,) = steps
            return [(step.name if isinstance(step, DeleteResourceRequest) else step.resource.name, refused)]
        return []

    def _start(self, resource: str, event: str, trigger: object, payload: object = None) -> None:
        if isinstance(trigger, MaintenanceWorker):
            self._is_maintenance = True
            threading.Thread(target=self._run, name="sluice", daemon=True).start()

    def _run(self) -> None:
        while True:
            try:
                while not self._ovn.has_lock:
                    time.sleep(1)
                self.reconcile()
                for callback in self.after_pass:
                    callback()
            except SluiceError as error:
                LOG.warning("Cannot reconcile Sluice: %s", error)
            except Exception:
                LOG.exception("Cannot reconcile Sluice")
            time.sleep(self.options.sync_interval)


@functools.cache
def shared() -> Reconciler:
    """The reconciler of this process, which both drivers use."""
    return Reconciler()


def _batches(items: Sequence[_T]) -> Iterator[Sequence[_T]]:
    return (items[start:start + _BATCH] for start in range(0, len(items), _BATCH))
