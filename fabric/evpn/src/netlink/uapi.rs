//! Constants from Linux's `if_addr.h`, `if_link.h`, `neighbour.h`, `netlink.h`, `nexthop.h`, `rtnetlink.h` and `veth.h`
//! that `libc` lacks or declares with a different type.

pub(super) const AF_UNSPEC: u8 = 0;
pub(super) const AF_INET: u8 = 2;
pub(super) const AF_BRIDGE: u8 = 7;
pub(super) const AF_INET6: u8 = 10;

pub(super) const NLMSG_ERROR: u16 = 2;
pub(super) const NLMSG_DONE: u16 = 3;

pub(super) const IFINFOMSG_LEN: usize = 16;
pub(super) const IFADDRMSG_LEN: usize = 8;
pub(super) const NDMSG_LEN: usize = 12;
pub(super) const NHMSG_LEN: usize = 8;
pub(super) const NEXTHOP_GRP_LEN: usize = 8;
pub(super) const RTMSG_LEN: usize = 12;
pub(super) const RTNEXTHOP_LEN: usize = 8;

pub(super) const IFF_UP: u32 = 1;
pub(super) const IFLA_BR_MCAST_SNOOPING: u16 = 23;
pub(super) const IFLA_BRPORT_LEARNING: u16 = 8;
pub(super) const IFLA_INET6_ADDR_GEN_MODE: u16 = 8;
pub(super) const IN6_ADDR_GEN_MODE_NONE: u8 = 1;
pub(super) const IFLA_VXLAN_ID: u16 = 1;
pub(super) const IFLA_VXLAN_LOCAL: u16 = 4;
pub(super) const IFLA_VXLAN_LEARNING: u16 = 7;
pub(super) const IFLA_VXLAN_PORT: u16 = 15;
pub(super) const IFLA_VXLAN_LOCAL6: u16 = 17;
pub(super) const VETH_INFO_PEER: u16 = 1;

pub(super) const IFA_RT_PRIORITY: u16 = 9;
pub(super) const IFA_F_NODAD: u8 = 2;

pub(super) const NDA_MASTER: u16 = 9;
pub(super) const NDA_NH_ID: u16 = 13;
pub(super) const NTF_MASTER: u8 = 1 << 2;
pub(super) const NTF_EXT_LEARNED: u8 = 1 << 4;
pub(super) const NTF_STICKY: u8 = 1 << 6;

pub(super) const RTM_NEWNEXTHOP: u16 = 104;
pub(super) const RTM_DELNEXTHOP: u16 = 105;
pub(super) const RTM_GETNEXTHOP: u16 = 106;
pub(super) const RTNLGRP_NEXTHOP: u32 = 32;
pub(super) const NHA_ID: u16 = 1;
pub(super) const NHA_GROUP: u16 = 2;
pub(super) const NHA_OIF: u16 = 5;
pub(super) const NHA_GATEWAY: u16 = 6;
pub(super) const NHA_FDB: u16 = 11;

pub(super) const RTA_VIA: u16 = 18;
pub(super) const RTA_NH_ID: u16 = 30;
pub(super) const RTM_F_CLONED: u32 = 0x200;
pub(super) const RTNH_F_DEAD: u8 = 1;
pub(super) const RTPROT_RA: u8 = 9;
pub(super) const RTPROT_DHCP: u8 = 16;
