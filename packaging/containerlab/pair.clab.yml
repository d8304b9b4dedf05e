# A redundant pair that joins VLAN 100 to VNI 5001 of an FRR hypervisor, by EVPN: see docs/setup/image.md.
name: sluice

mgmt:
  network: sluice
  ipv4-subnet: 172.29.74.0/24

topology:
  defaults:
    kind: linux
    image: localhost/sluice
    image-pull-policy: Never
    binds: [".:/lab:ro"]
  nodes:
    gw-a: {mgmt-ipv4: 172.29.74.11, cmd: /lab/node gateway gw-a 172.29.74.11}
    gw-b: {mgmt-ipv4: 172.29.74.12, cmd: /lab/node gateway gw-b 172.29.74.12}
    w1: {mgmt-ipv4: 172.29.74.19, cmd: "sluice-witness --name w1 --listen 172.29.74.19:7400"}
    switch: {mgmt-ipv4: 172.29.74.21, cmd: /lab/node switch}
    hv-1: {mgmt-ipv4: 172.29.74.22, cmd: /lab/node hypervisor}
  links:
    - {endpoints: ["gw-a:eth1", "switch:eth1"], mtu: 1500}
    - {endpoints: ["gw-b:eth1", "switch:eth2"], mtu: 1500}
    - {endpoints: ["gw-a:eth2", "hv-1:eth1"], mtu: 1600}
    - {endpoints: ["gw-b:eth2", "hv-1:eth2"], mtu: 1600}
