# The gateway's site for loadgen.toml and trex.py: see "A gateway with NICs" in docs/develop/loadgen.md.
hosts:
  - name: gw
    vtep: 192.0.2.1
    underlay: [{interface: up, addresses: [192.0.2.1/24]}]
    routes: [{to: 198.18.0.0/24, via: [192.0.2.2]}]
bridges: [{name: b100, vni: 100}, {name: b101, vni: 101}, {name: b102, vni: 102}, {name: b103, vni: 103}]
gatewayBridges: [{name: gw}]
trunks: [{name: trunk, gatewayBridge: gw, host: gw, interface: trunk}]
vlanLinks:
  - {gatewayBridge: gw, vid: 100, bridge: b100}
  - {gatewayBridge: gw, vid: 101, bridge: b101}
  - {gatewayBridge: gw, vid: 102, bridge: b102}
  - {gatewayBridge: gw, vid: 103, bridge: b103}
tunnelZones: [{name: bench, kind: vxlan, hosts: [gw], bfd: off}]
tunnels:
  - {name: peer1, zone: bench, remote: 198.18.0.1, bridges: [b100, b101, b102, b103]}
  - {name: peer2, zone: bench, remote: 198.18.0.2, bridges: [b100, b101, b102, b103]}
  - {name: peer3, zone: bench, remote: 198.18.0.3, bridges: [b100, b101, b102, b103]}
  - {name: peer4, zone: bench, remote: 198.18.0.4, bridges: [b100, b101, b102, b103]}
