//! Decides which host is the designated forwarder (DF) of each VLAN, and which is its backup.

mod df_roles;

pub(super) use df_roles::DfRoles;
