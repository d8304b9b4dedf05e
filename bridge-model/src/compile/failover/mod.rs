//! Decides which host is the designated forwarder (DF) of each VLAN, and which is its backup.

mod df_roles;
mod static_election;

pub(super) use df_roles::DfRoles;
pub use static_election::forwarders;
