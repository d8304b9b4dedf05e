ports:
- name: trunks/trunk0
  role: ROLE_TRUNK
  state: STATE_FORWARDING
  bridge: gw
  interface: eth1
  admin: ADMIN_STATE_UP
  linkUp: true
  mtu: 1500
  counters:
    rxPackets: "1204331"
    rxOctets: "120433100"
    txPackets: "602165"
    txOctets: "60216550"
  vlans:
  - vid: 10
    counters:
      rxPackets: "1200000"
      rxOctets: "120000000"
      txPackets: "600000"
      txOctets: "60000000"
    forwarding: true
    stormRxDropped: "0"
    stormTxDropped: "3"
  - vid: 20
    counters:
      rxPackets: "4331"
      rxOctets: "433100"
      txPackets: "2165"
      txOctets: "216550"
    forwarding: false
    stormRxDropped: "0"
    stormTxDropped: "0"
  droppedPackets: "1204"
  macEntries: "1203"
  forwardingVids:
  - first: 10
    last: 10
  rates:
    received: 3100.5
    sent: 20.0
    dropped: 0.5
  withdrawn: false
  description: to leaf 1
- name: accessPorts/p1
  role: ROLE_ACCESS
  state: STATE_LINK_DOWN
  bridge: web
  interface: vm1
  admin: ADMIN_STATE_UP
  linkUp: false
  mtu: 9000
  vlans: []
  droppedPackets: "0"
  macEntries: "0"
  forwardingVids: []
  withdrawn: false
  description: ""
revision: "57"
nextPageToken: ""
