verdict: dropped
hops:
- host: gw-a
  trace:
    host: gw-a
    revision: "7"
    summary: 02:00:00:00:00:01 > ff:ff:ff:ff:ff:ff ethertype 0x88b5
    frameLength: 60
    steps:
    - stage: rx
      text: interface eth1
      dropReason: ""
    - stage: classify
      text: VLAN 300
      dropReason: vlan_unknown
    verdict: VERDICT_DROPPED
    copies: []
    drops:
    - reason: vlan_unknown
      severity: config
      port: trunks/t0
      why: VLAN 300 has no VLAN link.
      fix: Link it.
      frames: "1204"
      framesPerSecond: 20.0
      lastSummary: 52:54:00:00:00:01 > ff:ff:ff:ff:ff:ff vlan 300 ARP
      lastAge: 2s
      vlan:
        vid: 300
        frames: "1200"
        stacked: false
    consumedAs: ""
    warnings: []
