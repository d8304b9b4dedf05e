//! An X722 may ignore a frame size that is set while its link is down.
//!
//! Reopening the NIC is no cure: i40e takes the link down at a stop, and waits only 1 s for it at a start.

/// The first release of DPDK whose i40e sets the frame size again on a link event.
const MENDED: [u32; 3] = [24, 11, 7];

fn is_x722(driver: &str, device_id: u16) -> bool {
    matches!((driver, device_id), ("net_i40e", 0x0dda | 0x37ce..=0x37d3))
}

fn is_mended(version: &str) -> bool {
    version.split([' ', '.', '-']).filter_map(|part| part.parse::<u32>().ok()).ge(MENDED)
}

pub(super) fn needs_link_events(driver: &str, device_id: u16, version: &str) -> bool {
    is_x722(driver, device_id) && is_mended(version)
}

/// Whether a NIC whose link comes up late may lack its MTU, under this [release](crate::Eal::version) of DPDK.
pub fn late_link_loses_mtu(driver: &str, device_id: u16, version: &str) -> bool {
    is_x722(driver, device_id) && !is_mended(version)
}
