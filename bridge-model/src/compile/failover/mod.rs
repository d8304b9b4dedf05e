//! Decides which host is the designated forwarder (DF) of each VLAN, and which is its backup.

mod df_roles;
mod table;

pub(super) use df_roles::DfRoles;
pub use table::{Basis, ForwarderRow, LeaseId, forwarder_table};
