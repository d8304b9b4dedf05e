"""The ML2 mechanism driver. It links the VLAN that `baremetal-l2vni` allocates for a baremetal port to the port's network."""

from collections.abc import Iterator
from typing import Any

import sqlalchemy
from neutron.db import provisioning_blocks
from neutron.db.models.provisioning_block import ProvisioningBlock
from neutron.db.models.segment import NetworkSegment
from neutron.db.models_v2 import Port
from neutron.plugins.ml2.models import PortBindingLevel
from neutron_lib import constants
from neutron_lib import context as neutron_context
from neutron_lib.api.definitions import portbindings
from neutron_lib.callbacks import resources
from neutron_lib.db import api as db_api
from neutron_lib.plugins.ml2 import api
from oslo_log import log

from ..errors import NoAnswer, SluiceError
from . import reconciler
from .plan import Vlan

LOG = log.getLogger(__name__)
# The entity of the provisioning block that keeps a port DOWN until its link is ready.
_BLOCK = "sluice"
# How long the request that binds a port waits for that. Afterwards the periodic pass looks.
_WAIT_SECONDS = 5.0


class MechanismDriver(api.MechanismDriver):
    connectivity = portbindings.CONNECTIVITY_L2

    def initialize(self) -> None:
        self._reconciler = reconciler.shared()
        self._reconciler.sources.append(self._wanted)
        self._reconciler.after_pass.append(self._activate)
        self._gateway_bridges: dict[str, str] = self._reconciler.options.physical_networks

    def bind_port(self, context: Any) -> None:
        """Binds the VLAN if no switch driver before this one has. The link is made whichever driver binds it."""
        if not _is_baremetal(context) or not context.binding_levels:
            return
        for segment in context.segments_to_bind:
            if vlan := self._vlan(segment):
                try:
                    self._reconciler.check(context.current["network_id"], [vlan])
                except SluiceError as error:
                    LOG.error("Sluice cannot connect port %s: %s", context.current["id"], error)
                    return
                context.set_binding(segment[api.ID], portbindings.VIF_TYPE_OTHER, {})
                return

    def update_port_precommit(self, context: Any) -> None:
        if not _is_rebound(context):
            return
        block = (context.plugin_context, context.current["id"], resources.PORT, _BLOCK)
        if len(context.binding_levels or ()) > 1 and self._vlan(context.bottom_bound_segment):
            provisioning_blocks.add_provisioning_component(*block)
        else:
            provisioning_blocks.remove_provisioning_component(*block)

    def update_port_postcommit(self, context: Any) -> None:
        if _is_rebound(context):
            self._reconciler.update(context.current["network_id"])
            self._activate(context.current["id"], _WAIT_SECONDS)

    def delete_port_postcommit(self, context: Any) -> None:
        if _is_baremetal(context):
            self._reconciler.update(context.current["network_id"])

    def _vlan(self, segment: dict[str, Any]) -> Vlan | None:
        gateway_bridge = self._gateway_bridges.get(segment[api.PHYSICAL_NETWORK])
        is_vlan = segment[api.NETWORK_TYPE] == constants.TYPE_VLAN
        return Vlan(gateway_bridge, segment[api.SEGMENTATION_ID]) if gateway_bridge and is_vlan else None

    def _bound_vlans(self) -> Any:
        """The query for the VLANs below an overlay segment. A VLAN at level 0 is a provider network and needs no gateway."""
        return (sqlalchemy.select(NetworkSegment.network_id, NetworkSegment.physical_network, NetworkSegment.segmentation_id)
                .join(PortBindingLevel, PortBindingLevel.segment_id == NetworkSegment.id)
                .where(PortBindingLevel.level > 0, NetworkSegment.network_type == constants.TYPE_VLAN,
                       NetworkSegment.physical_network.in_(self._gateway_bridges)))

    def _wanted(self, session: Any, network_id: str | None) -> Iterator[tuple[str, Vlan]]:
        query = self._bound_vlans().distinct()
        if network_id:
            query = query.where(NetworkSegment.network_id == network_id)
        for network, physical, vid in session.execute(query):
            yield network, Vlan(self._gateway_bridges[physical], vid)

    def _activate(self, port_id: str | None = None, seconds: float = 0.0) -> None:
        """Lifts the block of this port, or of every port, once frames pass between its VLAN and its network."""
        context = neutron_context.get_admin_context()
        query = (self._bound_vlans().add_columns(Port.id).join(Port, Port.id == PortBindingLevel.port_id)
                 .join(ProvisioningBlock, ProvisioningBlock.standard_attr_id == Port.standard_attr_id)
                 .where(ProvisioningBlock.entity == _BLOCK))
        with db_api.CONTEXT_READER.using(context) as session:
            blocked = session.execute(query.where(Port.id == port_id) if port_id else query).all()
        client = self._reconciler.client
        for network_id, physical, vid, port in blocked:
            name = Vlan(self._gateway_bridges[physical], vid).link_name
            try:
                if client.get(name).vlan_link.bridge == network_id:
                    client.wait_ready([name], seconds)
                    provisioning_blocks.provisioning_complete(context, port, resources.PORT, _BLOCK)
            except SluiceError as error:
                LOG.info("Port %s stays DOWN: %s", port, error)
                if isinstance(error, NoAnswer):
                    return


def _is_baremetal(context: Any) -> bool:
    return bool(context.current[portbindings.VNIC_TYPE] == portbindings.VNIC_BAREMETAL)


def _is_rebound(context: Any) -> bool:
    return _is_baremetal(context) and (context.vif_type, context.host) != (context.original_vif_type, context.original_host)
