resource:
  name: gatewayBridges/gw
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
  gatewayBridge:
    mode: MODE_STP_TRANSPARENT
    transit: true
    admin: ADMIN_STATE_UP
    reserved:
    - address: 01:80:c2:00:00:21
      action: pass
    trunkProbes: false
    failoverWithoutWitness: false
    pseudowire: false
referrers:
- trunks/trunk0
- trunks/trunk1
- vlanLinks/gw/10
