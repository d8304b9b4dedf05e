resources:
- name: lags/bond0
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
  lag:
    members:
    - host: gw-a
      interface: eth2
    passive: false
    slow: false
    systemId: ""
    noLacp: false
    fallback: false
nextPageToken: ""
revision: "57"
