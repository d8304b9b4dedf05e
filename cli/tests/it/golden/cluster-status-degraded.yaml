clusterId: 00112233445566778899aabbccddeeff
member: gw-a
leader: ""
term: "3"
lastIndex: "61"
appliedIndex: "61"
revision: "57"
members:
- name: gw-a
  id: "1"
  role: MEMBER_ROLE_GATEWAY
  voter: true
  leader: false
  address: gw-a:7400
  programmedRevision: "57"
  version: "0.1.0"
  announcedMacs: "0"
  reachable: true
  supportedLogVersion: 2
  health: HEALTH_UNSPECIFIED
  findings: []
  furtherAddresses: []
  forwardedVlans: 3
  takeovers: []
- name: gw-b
  id: "12"
  role: MEMBER_ROLE_GATEWAY
  voter: true
  leader: false
  address: gw-b:7400
  lastHeard: 0.400s
  programmedRevision: "57"
  version: "0.1.0"
  announcedMacs: "1204"
  reachable: false
  supportedLogVersion: 2
  health: HEALTH_UNSPECIFIED
  findings: []
  furtherAddresses: []
  forwardedVlans: 0
  takeovers: []
- name: w1
  id: "19"
  role: MEMBER_ROLE_WITNESS
  voter: true
  leader: false
  address: w1:7400
  lastHeard: 0.400s
  version: "0.1.0"
  announcedMacs: "0"
  reachable: false
  supportedLogVersion: 2
  health: HEALTH_UNSPECIFIED
  findings: []
  furtherAddresses: []
  takeovers: []
health: HEALTH_UNAVAILABLE
notes:
- "2 of 3 voters are missing (gw-b, w1): start them; nothing can be changed"
leaderless: 41s
initialised: true
toleratedFailures: 0
logVersion: 1
