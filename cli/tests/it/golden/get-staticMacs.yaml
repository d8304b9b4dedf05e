resources:
- name: staticMacs/web/52:54:00:00:00:01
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
  staticMac:
    bridge: web
    mac: "52:54:00:00:00:01"
    port: p1
    addresses: []
nextPageToken: ""
revision: "57"
