name: PORT_WAITING
sort: condition
severity: warning
meaning: >-
  A port or LAG is bound to an interface that is neither in the node file nor was
  added.
effect: The port carries no traffic until the interface exists.
remedy: >-
  Add the interface (`sluice interface add`), or correct `interface` in the site
  file.
