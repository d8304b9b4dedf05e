resource:
  name: bridges/web
  status:
    revision: "57"
    programmed: true
    conditions: []
    effectiveMtu: 1450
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
  description: |-
    Web tier
    NET-4711
  labels:
    owner: netops
  owner: ""
  bridge:
    vni: 5001
    ageing: 300s
    macLimit:
      entries: 1000
      policy: POLICY_DROP
    transparent: false
    admin: ADMIN_STATE_UP
    neighborSuppression: true
    mssClamp: false
    floodGroup: ""
    dot1qTunnel: false
referrers:
- vlanLinks/gw/10
- accessPorts/p1
- tunnels/far
- staticMacs/web/52:54:00:00:00:01
