links:
- name: "%up0:40"
  interface: up0
  vlan: 40
  addresses:
  - 192.0.2.1/24
  - 2001:db8::1/64
  mac: 52:54:00:aa:00:02
  mtu: 1500
  linkUp: true
  kernel: tap0
  neighbors:
  - address: "192.0.2.2"
    mac: "52:54:00:00:02:02"
    state: STATE_REACHABLE
    duration: 12s
    silent: false
  - address: 2001:db8::fe
    mac: ""
    state: STATE_FAILED
    duration: 95s
    silent: false
  counters:
    rxPackets: "36000"
    rxOctets: "2376000"
    txPackets: "36100"
    txOctets: "2382600"
  droppedPackets: "4"
  rates:
    received: 10.0
    sent: 10.0
    dropped: 0.0
- name: "%up1"
  interface: up1
  addresses:
  - 198.51.100.1/30
  mac: 52:54:00:aa:00:03
  mtu: 9000
  linkUp: false
  kernel: ""
  neighbors: []
  droppedPackets: "0"
vtep:
- "192.0.2.1"
- 2001:db8::1
protocols:
  latenessMax: 0.003s
  latenessRecent: 0.000120s
  framesReceived: "36000"
  framesSent: "36100"
  framesLost: "0"
  tooBigAnswers: "5"
  knownNeighbors: "12"
  scheduling: real-time
revision: "57"
