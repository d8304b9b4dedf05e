//! ARP, ND, BFD and path MTU discovery, between simulated hosts.

mod addresses;
mod bfd;
mod bfd_packets;
mod echo;
mod membership;
mod messages;
mod multipath;
mod neighbor;
mod path_mtu;
mod ping;
mod properties;
mod reach;
mod recovery;
mod world;
