//! Spreads the linked VLANs over the gateways on an operator's request (redundancy rule 7).
//!
//! A [`Plan`] says which VLANs move, and a [`Rebalancer`] carries it out as ordinary assignments. Nothing of a plan is
//! stored, so an interrupted rebalance leaves a valid assignment and no unfinished work.

mod obstacles;
mod plan;
mod spread;
mod steps;
#[cfg(test)]
mod tests;

pub use obstacles::{Obstacle, Obstacles, add_verdicts, obstacles};
pub use plan::{Move, Plan, Share};
pub use steps::{Rebalancer, Step};
