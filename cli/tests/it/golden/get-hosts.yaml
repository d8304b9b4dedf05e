resources:
- name: hosts/gw-a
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
  host:
    vtep:
    - "192.0.2.1"
    - 2001:db8::1
    underlay:
    - interface: up0
      addresses:
      - 192.0.2.1/24
      - 2001:db8::1/64
      kernel: ""
      lag: ""
    - interface: up0
      vlan: 40
      addresses:
      - 198.51.100.1/31
      kernel: tap0
      lag: ""
    routes:
    - to: 0.0.0.0/0
      via:
      - "192.0.2.254"
      - "192.0.2.253"
nextPageToken: ""
revision: "57"
