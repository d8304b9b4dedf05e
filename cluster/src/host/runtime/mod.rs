//! Runs the Raft node and the tasks around it, and answers other members.

mod diskless;
mod gossip;
mod listener;
mod peer_handler;
pub(super) mod relay;
pub(super) mod supervisor;
mod switchable;
