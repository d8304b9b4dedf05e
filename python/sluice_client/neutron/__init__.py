"""Drivers for OpenStack Neutron with ML2/OVN. `l2gw` and `ml2` say which VLANs each network needs; `reconciler` makes it so."""
