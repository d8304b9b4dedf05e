//! Parsing of user-written text: re-exports [`user_text`], and adds VLAN lists and abridged lists.

mod abridge;
mod vlan_list;

pub use abridge::{AndMore, abridge};
pub use user_text::*;
pub use vlan_list::{AllowedVlans, InvalidVlanList};
