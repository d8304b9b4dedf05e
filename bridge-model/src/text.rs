//! Parsing of user-written text: re-exports [`user_text`], and adds VLAN lists.

mod vlan_list;

pub use user_text::*;
pub use vlan_list::{AllowedVlans, InvalidVlanList};
