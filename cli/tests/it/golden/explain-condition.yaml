name: PORT_WAITING
sort: condition
severity: warning
meaning: A port is bound to an interface that the node file does not have.
effect: The port carries no traffic until the interface exists.
remedy: >-
  Add the interface to the node file and restart sluiced, or correct `interface`
  in the site file.
