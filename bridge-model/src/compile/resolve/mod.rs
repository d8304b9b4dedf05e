//! Resolves the site against one host: its tunnel peers, the parts to recompile, and its ports.
//!
//! The result is a [`Local`], which every pass reads.

mod local_ports;
mod pseudowires;
mod recompile_extent;
mod underlay_paths;
mod vteps;

pub(super) use local_ports::{Lease, Local, LocalAccess, LocalTrunk, bridge_domain};
pub(super) use recompile_extent::{Extent, Inputs, has_same_peers, has_same_structure};
pub(super) use underlay_paths::{LocalLink, LocalPeer, Peers, Underlay};
pub(super) use vteps::{VtepFinder, VtepLists, Vteps};
