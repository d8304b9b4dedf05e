# Slow timers, because all nodes share one machine.
failover: {heartbeatInterval: 200ms, multiplier: 10}
hosts:
  - {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: eth2, addresses: 192.0.2.1/24, kernel: tap0}]}
  - {name: gw-b, vtep: 192.0.2.2, underlay: [{interface: eth2, addresses: 192.0.2.2/24, kernel: tap0}]}
gatewayBridges: [{name: gw, trunkProbes: true}]
# The VLAN is untagged, so that the lab needs no 802.1Q in the kernel.
trunks:
  - {name: t-a, gatewayBridge: gw, host: gw-a, interface: eth1, native: 100, nativeEgress: untagged}
  - {name: t-b, gatewayBridge: gw, host: gw-b, interface: eth1, native: 100, nativeEgress: untagged}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b], controlPlane: evpn}]
vlans: [{vid: 100, vni: 5001}]
