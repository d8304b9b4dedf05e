vlans:
- name: vlanLinks/gw/10
  gatewayBridge: gw
  vid: 10
  innerVid: null
  vlanName: web
  bridge: web
  vni: null
  status: active
  trunks:
  - trunk0
  nativeOn: []
  forwarder: gw-a
  forwardingTrunks:
  - trunk0
  accessPorts:
  - p1
  description: ""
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
  owner: ""
revision: "57"
