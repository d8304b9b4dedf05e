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
    readiness:
      name: vlanLinks/gw/10
      ready: true
      forwarder: gw-a
      vni: 5001
      reason: ""
      message: ""
      verdict: redundant
      observed: false
      leadsNowhere: false
  etag: "41"
  description: ""
  labels: {}
  owner: ""
  vlanLink:
    gatewayBridge: gw
    vid: 10
    bridge: web
    join: false
nextPageToken: ""
revision: "57"
