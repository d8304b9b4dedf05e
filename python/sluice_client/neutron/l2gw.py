"""The service driver for networking-l2gw. The name of an interface is that of a gateway bridge."""

import contextlib
from collections.abc import Iterator
from typing import Any

import sqlalchemy
from networking_l2gw.db.l2gateway import l2gateway_models as models
from networking_l2gw.db.l2gateway.l2gateway_db import L2GatewayMixin
from networking_l2gw.services.l2gateway.exceptions import L2GatewayInUse
from networking_l2gw.services.l2gateway.service_drivers import L2gwDriver
from neutron.db import segments_db
from neutron_lib import constants, exceptions
from neutron_lib.callbacks import events, registry, resources
from neutron_lib.db import api as db_api

from ..errors import AlreadyExists, Conflict, Denied, Invalid, SluiceError
from . import reconciler
from .plan import Vlan

_Connection, _Device, _Interface = models.L2GatewayConnection, models.L2GatewayDevice, models.L2GatewayInterface


class VlanInUse(exceptions.Conflict):
    message = "Sluice cannot connect network %(network)s to %(vlans)s: %(cause)s"


class VlanInvalid(exceptions.BadRequest):
    message = VlanInUse.message


class SluiceUnavailable(exceptions.ServiceUnavailable):
    message = VlanInUse.message


class ServiceDriver(L2gwDriver):
    def __init__(self, service_plugin: Any, validator: object = None) -> None:
        super().__init__(service_plugin, validator)
        self._reconciler = reconciler.shared()
        self._reconciler.sources.append(_wanted)
        registry.subscribe(self._check_network_unused, resources.NETWORK, events.BEFORE_DELETE, cancellable=True)

    def update_l2_gateway(self, context: Any, l2_gateway_id: str, l2_gateway: dict[str, Any]) -> None:
        # networking-l2gw could not undo the update if Sluice refused the new VLANs.
        if l2_gateway["l2_gateway"].get("devices") and _has_connection(context, _Connection.l2_gateway_id == l2_gateway_id):
            raise L2GatewayInUse(gateway_id=l2_gateway_id)

    def create_l2_gateway_connection(self, context: Any, l2_gateway_connection: dict[str, Any]) -> None:
        connection = l2_gateway_connection["l2_gateway_connection"]
        network_id, vlans = connection["network_id"], _vlans(context, connection)
        types = {segment["network_type"] for segment in segments_db.get_network_segments(context, network_id)}
        if not types <= {constants.TYPE_GENEVE, constants.TYPE_VXLAN}:
            raise VlanInvalid(network=network_id, vlans=_describe(vlans),
                              cause="it has a physical segment, so a gateway could close a loop; use a Geneve network")
        try:
            self._reconciler.check(network_id, vlans)
        except SluiceError as error:
            raise self._translate(network_id, vlans, error) from error

    def create_l2_gateway_connection_postcommit(self, context: Any, l2_gateway_connection: dict[str, Any]) -> None:
        network_id = l2_gateway_connection["network_id"]
        refusals = self._reconciler.update(network_id)
        if not refusals:
            return
        vlans = _vlans(context, l2_gateway_connection)
        if refused := next((refusals[vlan.link_name] for vlan in vlans if vlan.link_name in refusals), None):
            # Another request has taken the VLAN since the check. The plugin's own rollback would answer 500.
            L2GatewayMixin.delete_l2_gateway_connection(self.service_plugin, context, l2_gateway_connection["id"])
            self._reconciler.update(network_id)
            raise self._translate(network_id, vlans, refused) from refused

    def delete_l2_gateway_connection(self, context: Any, l2_gateway_connection_id: str) -> None:
        # The row is gone by the time of the next hook.
        connection = self.service_plugin.get_l2_gateway_connection(context, l2_gateway_connection_id)
        context.sluice_network_id = connection["network_id"]

    def delete_l2_gateway_connection_postcommit(self, context: Any, l2_gateway_connection_id: str) -> None:
        self._reconciler.update(context.sluice_network_id)

    def _translate(self, network_id: str, vlans: list[Vlan], error: SluiceError) -> Exception:
        """Neutron's exception for an error. For a VLAN that is taken, it names the bridge that has it."""
        kind: Any = SluiceUnavailable
        cause = str(error)
        if isinstance(error, Invalid) or (isinstance(error, Denied) and "scope" in error.metadata):
            kind = VlanInvalid
        elif isinstance(error, AlreadyExists | Conflict):
            kind = VlanInUse
        for vlan in vlans if isinstance(error, AlreadyExists) else ():
            with contextlib.suppress(SluiceError):
                bridge = self._reconciler.client.get(vlan.link_name).vlan_link.bridge
                if bridge != network_id:
                    cause = f"VLAN {vlan.vid} is in use by the network or bridge {bridge}; disconnect it, or choose another VLAN"
        exception: Exception = kind(network=network_id, vlans=_describe(vlans), cause=cause)
        return exception

    def _check_network_unused(self, resource: str, event: str, trigger: object, payload: Any) -> None:
        """The database would drop a network's connections without a word, and OVN would reuse the VNI of a live link."""
        if _has_connection(payload.context, _Connection.network_id == payload.resource_id):
            raise exceptions.NetworkInUse(net_id=payload.resource_id, reason="Delete its L2 gateway connections first")


def _describe(vlans: list[Vlan]) -> str:
    return ", ".join(f"VLAN {vlan.vid} of gateway bridge {vlan.gateway_bridge}" for vlan in vlans)


def _has_connection(context: Any, condition: Any) -> bool:
    with db_api.CONTEXT_READER.using(context) as session:
        return session.scalar(sqlalchemy.select(_Connection.id).where(condition).limit(1)) is not None


def _vlans(context: Any, connection: dict[str, Any]) -> list[Vlan]:
    """The VLANs of a connection, which need not be stored yet."""
    query = (sqlalchemy.select(_Interface.interface_name, _Interface.segmentation_id)
             .join(_Device).where(_Device.l2_gateway_id == connection["l2_gateway_id"]))
    with db_api.CONTEXT_READER.using(context) as session:
        return [Vlan(name, own_vid or int(connection["segmentation_id"] or 0)) for name, own_vid in session.execute(query)]


def _wanted(session: Any, network_id: str | None) -> Iterator[tuple[str, Vlan]]:
    query = (sqlalchemy.select(_Connection.network_id, _Connection.segmentation_id, _Interface.interface_name,
                               _Interface.segmentation_id)
             .join(_Device, _Device.l2_gateway_id == _Connection.l2_gateway_id).join(_Interface))
    if network_id:
        query = query.where(_Connection.network_id == network_id)
    for network, vid, name, own_vid in session.execute(query):
        yield network, Vlan(name, own_vid or vid)
