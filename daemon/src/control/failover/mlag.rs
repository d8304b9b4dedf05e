//! Tells the workers and external VTEPs when another host of an MLAG stops serving it.

use bridge_model::topology::SendsTo;
use failover::announce::Service;
use failover::gateway::Event;

use super::FailoverDriver;
use crate::control::Control;

impl Control {
    pub(super) fn follow_mlag_siblings(&mut self) {
        let site = self.shared.site();
        let topology = &site.topology;
        if !site.tables.lags.iter().any(|lag| lag.is_shared)
            || !topology.tunnels.values().any(|tunnel| tunnel.sends_to == SendsTo::One)
        {
            return;
        }
        let FailoverDriver { keeper, common, mlag_siblings, .. } = &mut self.failover;
        let services =
            keeper.with_gateway(|gateway| Service::of_siblings(gateway, topology, &site.view.host));
        let vids = mlag_siblings.follow(topology, services);
        for (host, serves) in mlag_siblings.serving() {
            common.monitor.live.underlay().peer(host).set_serves_mlags(serves);
        }
        if !vids.is_empty() {
            keeper.handle(Event::MlagLeft(vids));
        }
    }
}
