revision: "58"
differences:
- kind: KIND_ADDED
  object: bridges/db
  fields: []
  text: + bridges/db
programmed: true
elapsed: 0.001900s
notes:
- trunk1 waits for interface eth9
leader: ""
silentHosts: []
actingScope: []
