resources:
- name: tunnelZones/fabric
  status:
    revision: "57"
    programmed: true
    conditions: []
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
  description: ""
  labels: {}
  owner: ""
  tunnelZone:
    kind: KIND_GRE
    hosts: []
    ipVersion: IP_VERSION_IPV6
    udpChecksum: UDP_CHECKSUM_AUTO
    udpPort: 4789
    dscp: copy
    ecn: false
- name: tunnelZones/underlay
  status:
    revision: "57"
    programmed: true
    conditions: []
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
  description: ""
  labels: {}
  owner: ""
  tunnelZone:
    kind: KIND_VXLAN
    hosts:
    - gw-a
    ipVersion: IP_VERSION_AUTO
    udpChecksum: UDP_CHECKSUM_AUTO
    udpPort: 4789
    dscp: "0"
    bfd:
      interval: 0.100s
      multiplier: 3
    ecn: false
nextPageToken: ""
revision: "57"
