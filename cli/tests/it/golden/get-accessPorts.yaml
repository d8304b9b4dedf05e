resources:
- name: accessPorts/p1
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
  accessPort:
    bridge: web
    host: gw-a
    interface: vm1
    admin: ADMIN_STATE_DOWN
    bpduGuard: false
    mirrorTo: ""
    mirrorDirection: TRAFFIC_DIRECTION_UNSPECIFIED
nextPageToken: ""
revision: "57"
