resources:
- name: trunks/trunk0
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
- name: trunks/trunk1
  status:
    revision: "57"
    programmed: false
    conditions:
    - severity: SEVERITY_WARNING
      reason: PORT_WAITING
      object: trunks/trunk1
      message: interface eth9 is not in the node file
      effect: VLANs 10 and 20 have no second trunk
      remedy: add [interfaces.eth9] to the node file, or bind the trunk to another interface
      duration: 41s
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
    interface: eth9
    lag: ""
    allowed: []
    tpid: 33024
    admin: ADMIN_STATE_UP
    preferred: []
    nativeEgress: NATIVE_EGRESS_UNSPECIFIED
    bpduGuard: false
    rootGuard: false
    mirrorTo: ""
    mirrorDirection: TRAFFIC_DIRECTION_UNSPECIFIED
nextPageToken: ""
revision: "57"
