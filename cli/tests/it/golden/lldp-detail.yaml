neighbors:
- port: trunks/trunk0
  interface: eth1
  chassisId: 00:1c:73:00:00:01
  portId: Ethernet49
  portDescription: to gw-a
  systemName: sw1
  systemDescription: "switch\e[2J of\nmany lines"
  lastSeen: 12s
  ttl: 120s
  capabilities:
  - bridge
  - router
  managementAddresses:
  - "192.0.2.7"
  nativeVid: 1
  maxFrameOctets: 9216
