- name: bridges.macLimit
  sort: siteField
  holds: a whole number from 1
  default: no limit
  meaning: How many MACs may be learned; static entries do not count.
- name: trunks.macLimit
  sort: siteField
  holds: a whole number from 1
  default: no limit
  meaning: How many MACs may be learned; static entries do not count.
- name: accessPorts.macLimit
  sort: siteField
  holds: a whole number from 1
  default: no limit
  meaning: How many MACs may be learned; static entries do not count.
