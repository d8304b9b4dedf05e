"""Decides the next changes in Sluice for one Neutron network. It does no I/O."""

from dataclasses import dataclass, field
from typing import NamedTuple

from google.protobuf.field_mask_pb2 import FieldMask

from ..client import Step, vlan_link
from ..v1.config_pb2 import CreateResourceRequest, DeleteResourceRequest, UpdateResourceRequest
from ..v1.resources_pb2 import Bridge, Resource


class Vlan(NamedTuple):
    gateway_bridge: str
    vid: int

    @property
    def link_name(self) -> str:
        return f"vlanLinks/{self.gateway_bridge}/{self.vid}"


@dataclass
class Network:
    """What Neutron wants for a network, and what Sluice and OVN have. Its bridge is named by `id`."""

    id: str
    wanted: set[Vlan] = field(default_factory=set)
    #: OVN's tunnel key; None until OVN has chosen one.
    vni: int | None = None
    bridge: Resource | None = None
    links: list[Resource] = field(default_factory=list)

    def steps(self) -> list[Step]:
        unwanted = [link for link in self.links if _vlan(link) not in self.wanted]
        if self.bridge and not self.wanted:
            unwanted.append(self.bridge)
        return [*(DeleteResourceRequest(name=one.name, etag=one.etag) for one in unwanted), *self.additions()]

    def additions(self) -> list[Step]:
        """Links are created, never upserted: an upsert would take a VLAN from another bridge."""
        if not self.wanted:
            return []
        missing = sorted(self.wanted - {_vlan(link) for link in self.links})
        return [*self._bridge_steps(),
                *(CreateResourceRequest(resource=vlan_link(*vlan, self.id, join=True)) for vlan in missing)]

    def _bridge_steps(self) -> list[Step]:
        name = f"bridges/{self.id}"
        if self.bridge is None:
            return [CreateResourceRequest(resource=Resource(name=name, bridge=Bridge(vni=self.vni)))]
        if self.vni in (None, self.bridge.bridge.vni):
            return []
        # A wrong VNI is released first, since the bridges that swap VNIs need not be in one batch.
        bridge = Bridge(vni=None if self.bridge.bridge.HasField("vni") else self.vni)
        return [UpdateResourceRequest(resource=Resource(name=name, bridge=bridge, etag=self.bridge.etag),
                                      update_mask=FieldMask(paths=["vni"]))]


def _vlan(link: Resource) -> Vlan:
    return Vlan(link.vlan_link.gateway_bridge, link.vlan_link.vid)
