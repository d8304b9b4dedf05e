"""The drivers' part of OVN's northbound database: a `vtep` port for each gateway of a network, and the pin of its VNI.

The ports are not Neutron ports. Neutron's own synchronisation ignores them, because they lack its `external_ids`.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Any

from oslo_log import log
from ovsdbapp.exceptions import OvsdbAppException

LOG = log.getLogger(__name__)
_PREFIX = "neutron-"
_OWNER = "sluice:owner"
_PIN = "requested-tnl-key"


@dataclass(frozen=True)
class Switch:
    """The logical switch of a network."""

    network_id: str
    uuid: Any
    pin: int | None
    #: The names of the owner's `vtep` ports, by gateway.
    ports: dict[str, str]


class Ovn:
    """Works on the connections of Neutron's OVN mechanism driver."""

    def __init__(self, driver: Any, owner: str) -> None:
        self._north, self._south, self._owner = driver.nb_ovn, driver.sb_ovn, owner

    @property
    def has_lock(self) -> bool:
        """True in one of the cloud's maintenance workers."""
        return bool(self._north.idl.has_lock)

    def switches(self, network_ids: Collection[str] | None) -> dict[str, Switch]:
        """The switches of these networks, or of all."""
        if network_ids is None:
            with self._north.ovsdb_connection.lock:
                names = [row.name for row in self._north.tables["Logical_Switch"].rows.values()]
            network_ids = [name.removeprefix(_PREFIX) for name in names if name.startswith(_PREFIX)]
        return {switch.network_id: switch for switch in map(self._switch, network_ids) if switch}

    def _switch(self, network_id: str) -> Switch | None:
        with self._north.ovsdb_connection.lock:
            row = self._north.lookup("Logical_Switch", _PREFIX + network_id, default=None)
            if row is None:
                return None
            ports = {port.options.get("vtep-physical-switch"): port.name for port in row.ports
                     if port.type == "vtep" and port.external_ids.get(_OWNER) == self._owner}
            pin = row.other_config.get(_PIN)
            return Switch(network_id, row.uuid, int(pin) if pin else None, ports)

    def tunnel_keys(self) -> dict[str, int]:
        """The key that each network has now."""
        with self._south.ovsdb_connection.lock:
            return {row.external_ids.get("name", "").removeprefix(_PREFIX): row.tunnel_key
                    for row in self._south.tables["Datapath_Binding"].rows.values()}

    def commands(self, switch: Switch, gateways: set[str], vni: int | None) -> list[Any]:
        """The commands that give a switch the ports of exactly these gateways, and pin it while it has any."""
        north = self._north
        commands = [north.lsp_del(name, switch.uuid, if_exists=True)
                    for gateway, name in switch.ports.items() if gateway not in gateways]
        commands += [north.lsp_add(switch.uuid, f"sluice-{switch.network_id}-{gateway}", may_exist=True, type="vtep",
                                   addresses=["unknown"], external_ids={_OWNER: self._owner},
                                   options={"vtep-physical-switch": gateway, "vtep-logical-switch": switch.network_id})
                     for gateway in gateways - switch.ports.keys()]
        if gateways and vni and not switch.pin:
            commands.append(north.db_set("Logical_Switch", switch.uuid, ("other_config", {_PIN: str(vni)})))
        return commands

    def commit(self, commands: Iterable[Any]) -> None:
        """A failure is only logged: another worker may have made the same change, and the caller reads again."""
        try:
            with self._north.transaction(check_error=True, log_errors=False) as transaction:
                transaction.extend(commands)
        # ovsdbapp raises KeyError if a row that it has inserted is gone by the time of the reply.
        except (KeyError, RuntimeError, OvsdbAppException) as error:
            LOG.warning("OVN has not taken the vtep ports of Sluice: %r", error)
