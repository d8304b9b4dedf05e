- name: tunnelZones.bfd.multiplier
  sort: siteField
  holds: 1 to 255
  default: "3"
  meaning: >-
    How many intervals may pass without a packet before the other end counts as
    down.
- name: tunnels.bfd.multiplier
  sort: siteField
  holds: 1 to 255
  default: "3"
  meaning: >-
    How many intervals may pass without a packet before the other end counts as
    down.
- name: failover.multiplier
  sort: siteField
  holds: 3 to 255
  default: "4"
  meaning: >-
    How many heartbeat intervals a forwarder may go on without an answer from a
    majority of the arbiters.
