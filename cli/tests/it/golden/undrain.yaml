name: gw-b
already: false
notes:
- "the VLANs of gw are spread unevenly (4 on gw-a, 0 on gw-b): `sluice rebalance` evens them out"
