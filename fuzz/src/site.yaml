# What the pipeline and the protocols are fuzzed on: every kind of interface, tunnel and bridge.
hosts:
  - name: h
    vtep: [192.0.2.1, "2001:db8::1"]
    underlay:
      - {interface: up0, addresses: [192.0.2.1/24, "2001:db8::1/64"]}
      - {interface: up1, vlan: 40, addresses: [198.51.100.1/24], kernel: tap0}
    routes: [{to: 203.0.113.0/24, via: [192.0.2.254, 198.51.100.254]}]
  - {name: v4, vtep: 192.0.2.2}
  - {name: v6, vtep: "2001:db8::2"}
bridges:
  - {name: web, vni: 5001, floodGroup: 239.0.19.137, neighborSuppression: true, mssClamp: true}
  - {name: stack, vni: 5002, transparent: true}
  - {name: closed, vni: 5003, admin: down}
gatewayBridges: [{name: gw}]
trunks: [{name: trunk0, gatewayBridge: gw, host: h, interface: up1}]
vlanLinks:
  - {gatewayBridge: gw, vid: 10, bridge: web}
accessPorts:
  - {name: p0, bridge: web, host: h, interface: vm0}
  - {name: p1, bridge: web, host: h, interface: vm1, isolated: true, sourceGuard: [10.0.0.0/8, 192.0.2.7, "2001:db8::/32"]}
  - {name: p2, bridge: stack, host: h, interface: vm2}
  - {name: p3, bridge: web, host: v4, interface: vm0}
  - {name: p4, bridge: web, host: v6, interface: vm0}
  - {name: p5, bridge: stack, host: v4, interface: vm1}
tunnelZones:
  - {name: fast, kind: vxlan, hosts: [h, v4], ecn: true, fragmentation: all}
  - {name: old, kind: gre, hosts: [h, v6], bfd: {interval: 50ms, multiplier: 3}}
tunnels:
  - {name: far, zone: fast, remote: 203.0.113.9, bridges: [web, stack]}
  - {name: away, zone: old, remote: "2001:db8::9", bridges: [web]}
