"""Refuses the subports of baremetal trunks that could reach another tenant's VLAN.

A switch driver tags the server's port with whichever VLAN the user names, even while the parent port is unbound.
"""

from collections.abc import Collection
from typing import Any

import sqlalchemy
from neutron.db.models.segment import NetworkSegment
from neutron.db.models_v2 import Port
from neutron.plugins.ml2.models import PortBindingLevel
from neutron_lib import constants, exceptions
from neutron_lib.api.definitions import portbindings
from neutron_lib.callbacks import events, registry, resources
from neutron_lib.plugins import directory
from neutron_lib.plugins.ml2 import api


class SubportRefused(exceptions.Conflict):
    message = ("Subport %(port)s cannot use VLAN %(vid)s, which Sluice may join to another network. "
               "A subport of a baremetal port must be on a VLAN network, and use that network's VLAN.")


class SubportGuard:
    def __init__(self, physical_networks: Collection[str]) -> None:
        self._physical_networks = physical_networks
        for resource in (resources.TRUNK, resources.SUBPORTS):
            registry.subscribe(self._check_new, resource, events.PRECOMMIT_CREATE, cancellable=True)

    def check(self, session: Any, physical: str | None, subports: Collection[Any]) -> None:
        """Checks the subports of a server on this physical network. An unknown one may be any of Sluice's."""
        for candidate in (one for one in self._physical_networks if physical in (None, one)):
            for subport in subports:
                own = (sqlalchemy.select(NetworkSegment.id).join(Port, Port.network_id == NetworkSegment.network_id)
                       .where(Port.id == subport["port_id"], NetworkSegment.network_type == constants.TYPE_VLAN,
                              NetworkSegment.physical_network == candidate, ~NetworkSegment.is_dynamic,
                              NetworkSegment.segmentation_id == subport["segmentation_id"]))
                if session.scalar(own) is None:
                    raise SubportRefused(port=subport["port_id"], vid=subport["segmentation_id"])

    def _check_new(self, resource: str, event: str, trigger: object, payload: Any) -> None:
        trunk, session = payload.latest_state, payload.context.session
        parent = directory.get_plugin().get_port(payload.context.elevated(), trunk.port_id)
        if parent[portbindings.VNIC_TYPE] != portbindings.VNIC_BAREMETAL:
            return
        bound = session.scalar(sqlalchemy.select(NetworkSegment.physical_network)
                               .join(PortBindingLevel, PortBindingLevel.segment_id == NetworkSegment.id)
                               .where(PortBindingLevel.port_id == trunk.port_id).order_by(PortBindingLevel.level.desc()))
        profile = parent[portbindings.PROFILE]
        # A port that names no switch port yet is checked when it is bound.
        if bound or profile.get("local_link_information"):
            self.check(session, bound or profile.get(api.PHYSICAL_NETWORK), payload.metadata.get("subports", trunk.sub_ports))
