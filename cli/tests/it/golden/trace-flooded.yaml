verdict: forwarded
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
    verdict: VERDICT_FORWARDED
    copies:
    - kind: KIND_HOST
      port: "@gw-b"
      peer: gw-b
      interface: up0
      rewrite: push VXLAN VNI 5001
      path: "@gw-b by interface up0"
      frames:
      - AQ==
      dropReason: ""
    - kind: KIND_HOST
      port: "@gw-c"
      peer: gw-c
      interface: up0
      rewrite: push VXLAN VNI 5001
      path: "@gw-c by interface up0"
      frames:
      - AQ==
      dropReason: ""
    - kind: KIND_EXTERNAL_VTEP
      port: "@rack7"
      peer: rack7
      interface: up0
      rewrite: push VXLAN VNI 5001
      path: "@rack7 by interface up0"
      frames:
      - AQ==
      dropReason: ""
    drops: []
    consumedAs: ""
    warnings: []
- host: gw-b
  from: gw-a
  trace:
    host: gw-b
    revision: "7"
    summary: 02:00:00:00:00:01 > ff:ff:ff:ff:ff:ff ethertype 0x88b5
    frameLength: 60
    steps:
    - stage: rx
      text: interface eth1
      dropReason: ""
    verdict: VERDICT_FORWARDED
    copies:
    - kind: KIND_PORT
      port: accessPorts/p2
      peer: ""
      interface: ""
      rewrite: leaves untagged
      path: accessPorts/p2 by interface vm2
      frames: []
      dropReason: ""
    drops: []
    consumedAs: ""
    warnings: []
- host: gw-c
  from: gw-a
  error: gw-c does not answer
