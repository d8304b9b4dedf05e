"""The ML2 mechanism driver. It links the VLAN that `baremetal-l2vni` allocates for a baremetal port to the port's network.

A switch driver moves the server's port as soon as a binding is committed, and Neutron asks no further driver once one has
bound. So the link is made just before that commit, whichever driver has bound, and the commit fails without it.
"""

from collections.abc import Iterator
from typing import Any

import sqlalchemy
from neutron.db import provisioning_blocks, segments_db
from neutron.db.models.provisioning_block import ProvisioningBlock
from neutron.db.models.segment import NetworkSegment
from neutron.db.models_v2 import Port
from neutron.plugins.ml2.models import PortBindingLevel
from neutron_lib import constants, exceptions
from neutron_lib import context as neutron_context
from neutron_lib.api.definitions import portbindings
from neutron_lib.callbacks import events, registry, resources
from neutron_lib.db import api as db_api
from neutron_lib.plugins.ml2 import api
from oslo_config import cfg
from oslo_log import log

from ..errors import NoAnswer, SluiceError
from . import generic_switch, reconciler
from .plan import Vlan
from .subports import SubportGuard

LOG = log.getLogger(__name__)
# The entity of the provisioning block that keeps a port DOWN until its link is ready.
_BLOCK = "sluice"
# How long the request that binds a port waits for that. Afterwards the periodic pass looks.
_WAIT_SECONDS = 5.0
_OVERLAYS = (constants.TYPE_GENEVE, constants.TYPE_VXLAN)
# Any other mechanism driver may be one that configures switches.
_HOST_DRIVERS = {"sluice", "ovn", "baremetal-l2vni", "openvswitch", "l2population", "sriovnicswitch", "macvtap"}


class BindingRefused(exceptions.Conflict):
    message = "Port %(port)s cannot be bound to VLAN %(vid)s, which Sluice has not linked to its network: %(cause)s"


class BindingUnconfirmed(exceptions.ServiceUnavailable):
    message = BindingRefused.message


class SecondGateway(exceptions.Conflict):
    message = ("Port %(port)s cannot be bound to VLAN %(vid)s: its network has type vxlan, so networking-generic-switch would "
               "set up EVPN on switch %(switch)s, as a second gateway beside Sluice. Use a network of type geneve.")


class MechanismDriver(api.MechanismDriver):
    connectivity = portbindings.CONNECTIVITY_L2

    def initialize(self) -> None:
        self._reconciler = reconciler.shared()
        self._reconciler.sources.append(self._wanted)
        self._reconciler.after_pass.append(self._activate)
        self._gateway_bridges: dict[str, str] = self._reconciler.options.physical_networks
        self._subports = SubportGuard(self._gateway_bridges)
        registry.subscribe(self._link_before_commit, resources.PORT, events.BEFORE_UPDATE)
        if self._reconciler.options.bind_ports is None and (drivers := _switch_drivers()):
            LOG.info("Sluice binds no ports, because %s may configure switches. If that is wrong, set [sluice] bind_ports",
                     ", ".join(drivers))

    def bind_port(self, context: Any) -> None:
        """Binds the VLAN only where nothing configures switches: a switch driver declines a port by not binding it."""
        binds = self._reconciler.options.bind_ports
        if not _is_baremetal(context) or not context.binding_levels or (_switch_drivers() if binds is None else not binds):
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

    def _link_before_commit(self, resource: str, event: str, trigger: object, payload: Any) -> None:
        """Runs outside the transaction. Leaves each VLAN's error, or None, in the request's context for `_check_binding`."""
        binding = payload.metadata.get("new_binding")
        if binding is None or binding.vnic_type != portbindings.VNIC_BAREMETAL:
            return
        port, outcomes = payload.latest_state, dict[Vlan, SluiceError | None]()
        payload.context.sluice_outcomes = outcomes
        segments = segments_db.get_network_segments(payload.context.elevated(), port["network_id"], filter_dynamic=None)
        is_overlay = any(segment[api.NETWORK_TYPE] in _OVERLAYS for segment in segments)
        if not is_overlay or binding.vif_type == portbindings.VIF_TYPE_BINDING_FAILED:
            return
        # The event lacks the bound segment, so choose it as `baremetal-l2vni` does.
        physical = port[portbindings.PROFILE].get(api.PHYSICAL_NETWORK) or _option("baremetal_l2vni", "default_physical_network")
        for segment in segments:
            if segment[api.PHYSICAL_NETWORK] == physical and (vlan := self._vlan(segment)):
                try:
                    self._reconciler.link(port["network_id"], [vlan])
                    outcomes[vlan] = None
                except SluiceError as error:
                    outcomes[vlan] = error

    def _check_binding(self, context: Any) -> None:
        """Raises if the binding would put the server into a VLAN that may lead to another network, or have a second gateway."""
        port, bottom = context.current, context.binding_levels[-1]
        segment = bottom[api.BOUND_SEGMENT]
        names = {"port": port["id"], "vid": segment[api.SEGMENTATION_ID]}
        # Without a VLAN below it, networking-generic-switch takes the overlay's VNI for a VLAN.
        if self._gateway_bridges and bottom[api.BOUND_DRIVER] == generic_switch.DRIVER and segment[api.NETWORK_TYPE] in _OVERLAYS:
            raise BindingRefused(**names, cause="no VLAN was bound; check physical_network in the binding profile")
        self._subports.check(context.plugin_context.session, segment[api.PHYSICAL_NETWORK],
                             port.get("trunk_details", {}).get("sub_ports", ()))
        if vlan := self._gateway_vlan(context.binding_levels):
            is_vxlan = context.top_bound_segment[api.NETWORK_TYPE] == constants.TYPE_VXLAN
            if is_vxlan and (switch := generic_switch.evpn_switch(port)):
                raise SecondGateway(**names, switch=switch)
            error = getattr(context.plugin_context, "sluice_outcomes", {}).get(vlan, "it is not on the port's physical network")
            if error is not None:
                raise (BindingUnconfirmed if isinstance(error, NoAnswer) else BindingRefused)(**names, cause=error)

    def update_port_precommit(self, context: Any) -> None:
        if not _is_rebound(context):
            return
        if context.binding_levels:
            self._check_binding(context)
        block = (context.plugin_context, context.current["id"], resources.PORT, _BLOCK)
        if vlan := self._gateway_vlan(context.binding_levels):
            provisioning_blocks.add_provisioning_component(*block)
        else:
            provisioning_blocks.remove_provisioning_component(*block)
        # After the commit, the former segment may be gone.
        context.sluice_vlan = vlan or self._gateway_vlan(context.original_binding_levels)

    def update_port_postcommit(self, context: Any) -> None:
        if getattr(context, "sluice_vlan", None):
            self._reconciler.update(context.current["network_id"])
            self._activate(context.current["id"], _WAIT_SECONDS)

    def delete_port_precommit(self, context: Any) -> None:
        if _is_baremetal(context):
            context.sluice_vlan = self._gateway_vlan(context.binding_levels)

    def delete_port_postcommit(self, context: Any) -> None:
        if getattr(context, "sluice_vlan", None):
            self._reconciler.update(context.current["network_id"])

    def _gateway_vlan(self, levels: list[dict[str, Any]] | None) -> Vlan | None:
        """The VLAN of a binding that needs a gateway."""
        segment = levels[-1][api.BOUND_SEGMENT] if levels and len(levels) > 1 else None
        return self._vlan(segment) if segment else None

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


def _option(group: str, name: str) -> Any:
    """An option of another driver, or None if that driver is not loaded."""
    return getattr(getattr(cfg.CONF, group, None), name, None)


def _switch_drivers() -> list[str]:
    others = set(cfg.CONF.ml2.mechanism_drivers) - _HOST_DRIVERS
    return sorted(name for name in others if name != "baremetal" or _option("networking_baremetal", "enabled_devices"))


def _is_baremetal(context: Any) -> bool:
    return bool(context.current[portbindings.VNIC_TYPE] == portbindings.VNIC_BAREMETAL)


def _is_rebound(context: Any) -> bool:
    return _is_baremetal(context) and (context.vif_type, context.host) != (context.original_vif_type, context.original_host)
