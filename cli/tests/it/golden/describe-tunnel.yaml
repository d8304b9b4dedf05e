resource:
  name: tunnels/far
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
  tunnel:
    zone: underlay
    remote: "192.0.2.9"
    bridges:
    - web
    bfd:
      interval: 1s
      multiplier: 5
    ingressReplication: false
referrers: []
