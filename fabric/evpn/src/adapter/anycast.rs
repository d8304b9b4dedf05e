//! Notices that FRR does not advertise the anycast VTEP, as when its configuration is older than `anycastVtep`. EVPN
//! routes then name a next hop that the fabric cannot reach, while all sessions are healthy.

use std::net::IpAddr;

use super::Adapter;

/// The number of probes in a row that must miss the route: bgpd needs a moment to notice a new address. Probes are
/// counted instead of time, so that a stall of the host raises no alarm.
pub(super) const MISSES: u32 = 15;

impl Adapter {
    /// The anycast address, while a tap has it and FRR should therefore advertise it.
    pub(crate) fn anycast(&self) -> Option<IpAddr> {
        self.mirror.anycast.first().map(|(_, address)| *address)
    }

    /// Records the anycast address for which a probe found no route of this host in bgpd, if there is one.
    pub(crate) fn record_unadvertised(&mut self, address: Option<IpAddr>) {
        let address = address.filter(|address| Some(*address) == self.anycast());
        self.anycast_misses = address.map_or(0, |_| self.anycast_misses.saturating_add(1));
        let message = address.filter(|_| self.anycast_misses >= MISSES).map(|address| {
            format!(
                "FRR does not advertise {address}, so external VTEPs cannot reach this host; \
                 save the output of `sluice fabric frr` as /etc/frr/frr.conf again, and restart FRR"
            )
        });
        self.set_problem("anycast route", message);
    }
}
