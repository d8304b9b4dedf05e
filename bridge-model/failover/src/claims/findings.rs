//! Detects conflicts between forwarders, and describes them for the status report.

use std::fmt;
use std::net::IpAddr;

use bridge_model::catalog::condition::Reason;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::peers::Peer;
use super::segment::Segment;
use super::{Context, Standing};

/// Another gateway that claims this host's VLANs without coordinating with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The gateway bridge.
    pub gateway: Name,
    /// The host name in the other gateway's claim.
    pub host: Name,
    /// The other gateway's VTEP.
    pub vtep: Option<IpAddr>,
    /// Why both gateways claim the VLANs.
    pub cause: Cause,
    /// The contested VIDs that this host forwards.
    pub kept: VlanSet,
    /// The contested VIDs that this host keeps closed.
    pub yielded: VlanSet,
}

/// Why two gateways claim one VLAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The gateways run the same site in different clusters.
    SplitCluster,
    /// The gateways run different sites.
    OtherSite,
    /// The gateways share the cluster key but disagree about the site.
    Diverged,
    /// The claim may be forged.
    Unverified,
}

impl Conflict {
    /// Returns the status condition to raise for this conflict.
    pub fn reason(&self) -> Reason {
        if self.cause == Cause::Unverified {
            Reason::ClaimUnverified
        } else {
            Reason::ForwarderConflict
        }
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "gateway {}", self.host)?;
        if let Some(vtep) = self.vtep {
            write!(f, " (VTEP {vtep})")?;
        }
        f.write_str(match self.cause {
            Cause::SplitCluster => " runs this site in another cluster: one of the two has lost its state or was founded anew",
            Cause::OtherSite => " of another cluster joins the same VLANs to the same VNIs",
            Cause::Diverged => " claims the same VLANs: one of the two runs an old revision, or is a clone",
            Cause::Unverified => " claims the same VLANs on the trunk, but not over the underlay",
        })?;
        for (what, vids) in [("forwards", &self.kept), ("has yielded", &self.yielded)] {
            match vids.len() {
                0 => {}
                1 => write!(f, "; this host {what} VLAN {vids}")?,
                _ => write!(f, "; this host {what} VLANs {vids}")?,
            }
        }
        Ok(())
    }
}

impl Segment {
    /// Records when each peer's conflict is due to be reported. The delay hides the brief overlap of claims during a
    /// start or hand-over.
    pub(super) fn time_conflicts(&mut self, context: &Context<'_>) {
        let found: Vec<_> = self.peers.values().map(|peer| self.conflict(context, peer)).collect();
        for (peer, conflict) in self.peers.values_mut().zip(found) {
            let due =
                peer.conflict.take().map_or(context.now + context.hold_time(), |(due, _)| due);
            peer.conflict = conflict.map(|conflict| (due, conflict));
        }
    }

    fn conflict(&self, context: &Context<'_>, peer: &Peer) -> Option<Conflict> {
        let claim = &peer.claim;
        let own = self.entitled.union(&self.adopted);
        let is_one_static =
            (context.standing == Standing::Static) != (claim.standing == Standing::Static);
        let (cause, contested) = if !peer.is_verified() {
            (Cause::Unverified, peer.forwarded().intersection(&own))
        } else if !peer.is_same_site {
            (Cause::OtherSite, peer.claimed().intersection(&own))
        } else if !peer.is_member() && is_one_static {
            (Cause::SplitCluster, own)
        } else {
            // Not a conflict: an entitled host requesting VIDs that were adopted from it, or a request to a resigned
            // host.
            let entitled = self.entitled.difference(&self.adopted);
            let contested = claim.entitled.union(&claim.requested).intersection(&entitled);
            let doubled = peer.forwarded().intersection(&self.forwarded.vids);
            let cause = if peer.is_member() { Cause::Diverged } else { Cause::SplitCluster };
            (cause, contested.union(&doubled))
        };
        let kept = contested.intersection(&self.forwarded.vids);
        let yielded = contested.difference(&kept);
        let stands = if peer.is_member() {
            peer.is_live(context.now)
        } else {
            !peer.is_expired(context.now) || !yielded.is_empty()
        };
        let (gateway, host, vtep) = (self.name.clone(), claim.host.clone(), claim.vtep);
        (stands && !contested.is_empty()).then_some(Conflict {
            gateway,
            host,
            vtep,
            cause,
            kept,
            yielded,
        })
    }
}
