events:
- time: "2026-11-18T11:08:20.020+00:00"
  host: gw-a
  kind: mac
  action: moved
  severity: SEVERITY_INFO
  object: bridges/web
  related:
  - trunks/trunk0
  message: "52:54:00:00:00:01 moved from trunk0 VLAN 100 to p1: a frame from it arrived there"
  condition: ""
  mac:
    mac: "52:54:00:00:00:01"
    bridge: web
    from:
      port: trunk0
      vid: 100
    to:
      port: p1
    cause: frame
    why: a frame from it arrived there
  vids: []
entries:
- bridge: web
  mac: "52:54:00:00:00:01"
  port: p1
  origin: ORIGIN_UNSPECIFIED
  controller: ""
completeSince: "2026-11-18T11:06:40+00:00"
omitted: "1"
missed: "1200"
