//! Parsing of user-written text: re-exports [`user_text`], and adds abridged lists.

mod abridge;

pub use abridge::{AndMore, abridge};
pub use user_text::*;
