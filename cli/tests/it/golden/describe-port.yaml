resource:
  name: trunks/trunk0
  status:
    revision: "57"
    programmed: true
    conditions: []
    hosts:
    - host: gw-a
      appliedRevision: "57"
      programmed: true
      refusal: ""
    - host: gw-b
      appliedRevision: "57"
      programmed: true
      refusal: ""
    reconciling: false
    createRevision: "12"
    updateRevision: "41"
  etag: "41"
  description: ""
  labels: {}
  owner: ""
  trunk:
    gatewayBridge: gw
    host: gw-a
    interface: eth1
    lag: ""
    allowed:
    - first: 10
      last: 10
    - first: 20
      last: 30
    nativeVid: 10
    tpid: 33024
    admin: ADMIN_STATE_UP
    preferred: []
    nativeEgress: NATIVE_EGRESS_UNSPECIFIED
    bpduGuard: false
    rootGuard: false
    mirrorTo: ""
    mirrorDirection: TRAFFIC_DIRECTION_UNSPECIFIED
port:
  name: trunks/trunk0
  role: ROLE_TRUNK
  state: STATE_FORWARDING
  bridge: gw
  interface: eth1
  admin: ADMIN_STATE_UP
  linkUp: true
  mtu: 1500
  counters:
    rxPackets: "1204331"
    rxOctets: "120433100"
    txPackets: "602165"
    txOctets: "60216550"
  vlans: []
  droppedPackets: "1204"
  macEntries: "1203"
  forwardingVids:
  - first: 10
    last: 10
  rates:
    received: 3100.5
    sent: 20.0
    dropped: 0.5
  withdrawn: false
  description: to leaf 1
referrers: []
