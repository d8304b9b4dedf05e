resources:
- name: vlanLinks/gw/10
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
  vlanLink:
    gatewayBridge: gw
    vid: 10
    bridge: web
    join: false
nextPageToken: ""
revision: "57"
