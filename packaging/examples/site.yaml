# An example site, which joins VLAN 10 on eth1 to the VM on vm1.
# The manual's page docs/reference/site-file.md lists every key. Load the file with: sluice apply -f site.yaml
hosts:
  - {name: gw-a}
bridges:
  - {name: web}
gatewayBridges:
  - {name: gw}
trunks:
  - {name: trunk0, gatewayBridge: gw, host: gw-a, interface: eth1}
vlanLinks:
  - {gatewayBridge: gw, vid: 10, bridge: web}
accessPorts:
  - {name: p1, bridge: web, host: gw-a, interface: vm1}
