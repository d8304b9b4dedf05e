"""Asks networking-generic-switch what it would do to a port's switches."""

from typing import Any

from neutron_lib.api.definitions import portbindings
from oslo_config import cfg

DRIVER = "genericswitch"


def evpn_switch(port: dict[str, Any]) -> str | None:
    """A switch of the port on which the driver maps the VLAN of a VXLAN network to its VNI, whichever driver has bound."""
    if DRIVER not in cfg.CONF.ml2.mechanism_drivers:
        return None
    # The package is installed only where its driver is in use.
    from networking_generic_switch.devices import get_devices, utils

    for link in port[portbindings.PROFILE].get("local_link_information") or ():
        name, mac = link.get("switch_info"), link.get("switch_id")
        switch = utils.get_switch_device(get_devices(), switch_info=name, ngs_mac_address=mac)
        # Models and releases without EVPN lack these commands.
        if getattr(switch, "PLUG_SWITCH_TO_NETWORK", None):
            return str(name or mac)
    return None
