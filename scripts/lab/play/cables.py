"""Cables that can be pulled, or can fail while they keep their carrier."""

import contextlib
import fcntl
import os
import struct

from ..fabric import Station
from ..netns import run
from ..switch import Access, Switch, SwitchPort, Trunk
from ..wire import ethernet

_TUNSETCARRIER = 0x4004_54E2
_LLDP_ADDRESS, _LLDP_TYPE, _LLDP_TTL_SECONDS = "01:80:c2:00:00:0e", 0x88CC, 120
_SWITCH_MAC = "52:54:00:00:00:fe"


class VethCable:
    """A veth, by the end that is away from Sluice."""

    def __init__(self, namespace: str, device: str) -> None:
        self._namespace, self._device = namespace, device
        self.is_plugged = True

    def set_plugged(self, is_plugged: bool) -> None:
        run("ip", "-n", self._namespace, "link", "set", self._device, "up" if is_plugged else "down")
        self.is_plugged = is_plugged


class GuestCable(VethCable):
    """Linux deletes the IPv6 addresses of a device that goes down, so plugging restores the guest's."""

    def __init__(self, guest: Station) -> None:
        super().__init__(guest.namespace, guest.device)
        self._prefix = f"{guest.v6}/64"

    def set_plugged(self, is_plugged: bool) -> None:
        super().set_plugged(is_plugged)
        if is_plugged:
            run("ip", "-n", self._namespace, "address", "replace", self._prefix, "dev", self._device, "nodad")


class SwitchCable:
    """A port of the 802.1Q switch, with its cable."""

    def __init__(self, switch: Switch, port: SwitchPort) -> None:
        self._switch, self._port = switch, port
        self._mode: Access | Trunk = port.mode
        self._is_silent = False
        self.is_plugged = True

    def set_plugged(self, is_plugged: bool) -> None:
        fcntl.ioctl(self._port.descriptor, _TUNSETCARRIER, struct.pack("i", is_plugged))
        self.is_plugged = is_plugged
        self._configure()

    def set_silent(self, is_silent: bool) -> None:
        self._is_silent = is_silent
        self._configure()

    def set_mode(self, mode: Access | Trunk) -> None:
        self._mode = mode
        self._configure()

    def send_lldp(self, port_id: str) -> None:
        if not self._passes_frames():
            return
        # IEEE 802.1AB: chassis ID and port ID with their subtypes, time to live, system name, end.
        values = {1: b"\x07switch", 2: b"\x05" + port_id.encode(), 3: _LLDP_TTL_SECONDS.to_bytes(2), 5: b"switch", 0: b""}
        payload = b"".join((kind << 9 | len(value)).to_bytes(2) + value for kind, value in values.items())
        with contextlib.suppress(OSError):  # the device is down while its daemon is
            os.write(self._port.descriptor, ethernet(_LLDP_ADDRESS, _SWITCH_MAC, _LLDP_TYPE, payload))

    def _passes_frames(self) -> bool:
        return self.is_plugged and not self._is_silent

    def _configure(self) -> None:
        # A tap without carrier still receives, so a dead port also leaves all VLANs.
        self._switch.set_mode(self._port.name, self._mode if self._passes_frames() else Trunk(frozenset()))


Cable = VethCable | SwitchCable
