health: HEALTH_DEGRADED
conditions:
- severity: SEVERITY_WARNING
  reason: PORT_WAITING
  object: trunks/trunk1
  message: interface eth9 is not in the node file
  effect: VLANs 10 and 20 have no second trunk
  remedy: add [interfaces.eth9] to the node file, or bind the trunk to another interface
  duration: 41s
- severity: SEVERITY_INFO
  reason: TRUNK_STANDBY
  object: trunks/trunk2
  message: trunk0 forwards VLAN 10
  effect: none
  remedy: ""
  duration: 41s
host: gw-a
version: "0.1.0"
startTime: "2026-11-18T11:06:40+00:00"
uptime: 11520s
revision: "57"
appliedRevision: "57"
workers:
- index: 0
  cpu: 3
  interfaces:
  - eth1
  - vm1
  epoch: "9"
  revision: "57"
  busyRatio: 0.23
  lastSeen: 0.000040s
  stalled: false
  pollGapMax: 0.000090s
  isa: avx2
macTable:
  entries: "1204"
  staticEntries: "1"
  capacity: "1048576"
  memoryOctets: "8388608"
  refused: "0"
ports:
  total: 3
  up: 2
bridgeCount: 2
vlanLinkCount: 2
nodeFile: /etc/sluice/sluice.toml
siteFile: /etc/sluice/site.yaml
notes:
- "no hugepages: functional, not a performance result"
rates:
  received: 3100.5
  sent: 3090.0
  dropped: 0.0
peers:
  total: 4
  up: 1
  effectiveMtuMin: 1438
pulseGapMax: 0.007s
vlans:
  summary: 2 of 2 VLANs pass; not redundant; observed
  state: no-backup
  total: 2
  passing: 2
  verdicts: []
  leadingNowhere: 0
