//! Checks of a valid site before it is proposed: whether it is too large, cut off, or probably a mistake. Also checks
//! before a drain.
//!
//! [`gate`] has all that refuse a valid site. The replicated state machine runs none of them, so they may change from one release to the next.

pub mod capacity;
pub mod drain;
pub mod gate;
pub mod impact;
pub mod lint;
pub mod tags;
pub mod truncation;
