peers:
- name: hosts/cn-2
  port: "@cn-2"
  role: ROLE_HOST
  zone: dc
  kind: KIND_VXLAN
  local: "192.0.2.1"
  remote: "192.0.2.3"
  state: STATE_DOWN
  nextHops:
  - address: "192.0.2.3"
    link: "%up0:40"
    mac: "52:54:00:00:02:03"
    state: STATE_UNSPECIFIED
    inUse: false
    failures: "0"
    mtu: 0
  mtu: 1500
  pathMtu:
    mtu: 1500
    linkMtu: 1500
    state: confirmed
  innerMtu: 1450
  bfd:
    state: down
    remoteState: up
    diagnostic: nothing was heard for the detection time
    txInterval: 1s
    detectionTime: 0.300s
    ups: "1"
    duration: 41s
    multihop: false
    remoteDiagnostic: ""
    localDiscriminator: 0
    remoteDiscriminator: 0
  bridges: []
  counters:
    rxPackets: "1204"
    rxOctets: "180600"
    txPackets: "980"
    txOctets: "147000"
  droppedPackets: "2"
  macEntries: "0"
  rates:
    received: 40.0
    sent: 32.5
    dropped: 0.0
  reach:
    host: gw-a
    state: not-reached
    evidence: bfd-down
  gateways:
  - host: gw-b
    state: reached
    evidence: ""
revision: "57"
nextPageToken: ""
