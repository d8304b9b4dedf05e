drops:
- reason: vlan_unknown
  stage: classify
  severity: config
  port: trunks/trunk0
  frames: "1204"
  framesPerSecond: 20.0
  meaning: The trunk carries no such VLAN.
  remedy: Link the VLAN to a bridge.
  sample:
    octets: ////////UlQAAAABgQABLAgGAAEIAAYEAAFSVAAAAAEKAAABAAAAAAAACgAAAg==
    frameLength: 64
    time: "2026-11-18T11:08:20+00:00"
    summary: an ARP request
    interface: eth1
  unknownVlans:
  - vid: 300
    frames: "1200"
    stacked: false
  - vid: 30
    frames: "4"
    stacked: true
- reason: hairpin
  stage: forward
  severity: expected
  port: accessPorts/p1
  frames: "3"
  framesPerSecond: 0.0
  meaning: The destination is known behind the port that the frame came in by.
  remedy: Nothing, as a rule.
  unknownVlans: []
accounting:
  total:
    received: "1500"
    originated: "4"
    copied: "20"
    sent: "1500"
    consumed: "10"
    dropped: "14"
    difference: "0"
  workers:
  - received: "1000"
    originated: "2"
    copied: "10"
    sent: "1000"
    consumed: "5"
    dropped: "7"
    difference: "0"
  - received: "500"
    originated: "2"
    copied: "10"
    sent: "500"
    consumed: "5"
    dropped: "7"
    difference: "0"
  consumed:
  - protocol: bpdu
    port: trunks/trunk0
    frames: "10"
