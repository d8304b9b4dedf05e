"""The Neutron drivers' decisions. `./scripts/soak openstack` tests the drivers in a real Neutron."""

import unittest

from sluice_client import vlan_link
from sluice_client.neutron.plan import Network, Vlan
from sluice_client.v1.config_pb2 import DeleteResourceRequest
from sluice_client.v1.resources_pb2 import Bridge, Resource


def plan(wanted=(), linked=(), vni=None, bridge=None):
    network = Network("n", {Vlan("gw", vid) for vid in wanted}, vni,
                      None if bridge is None else Resource(name="bridges/n", bridge=bridge),
                      [vlan_link("gw", vid, "n") for vid in linked])
    return [f"delete {step.name}" if isinstance(step, DeleteResourceRequest)
            else f"{type(step).__name__[:6].lower()} {step.resource.name} {step.resource.bridge.vni or ''}".strip()
            for step in network.steps()]


class PlanTest(unittest.TestCase):
    def test_new_network_gets_a_pinned_bridge_and_its_links(self):
        self.assertEqual(plan([2, 1], vni=7), ["create bridges/n 7", "create vlanLinks/gw/1", "create vlanLinks/gw/2"])

    def test_equal_sides_need_nothing(self):
        self.assertEqual(plan([1], [1], 7, Bridge(vni=7)) + plan(), [])

    def test_bridge_goes_with_the_last_link(self):
        self.assertEqual(plan([2], [1], 7, Bridge(vni=7)), ["delete vlanLinks/gw/1", "create vlanLinks/gw/2"])
        self.assertEqual(plan([], [1], 7, Bridge(vni=7)), ["delete vlanLinks/gw/1", "delete bridges/n"])

    def test_wrong_vni_is_released_before_the_right_one_is_set(self):
        self.assertEqual(plan([1], [1], 7, Bridge(vni=8)), ["update bridges/n"])
        self.assertEqual(plan([1], [1], 7, Bridge()), ["update bridges/n 7"])

    def test_vni_stays_while_ovn_has_no_key(self):
        self.assertEqual(plan([1], [1], None, Bridge(vni=8)), [])
