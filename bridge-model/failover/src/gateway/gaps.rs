//! Tells for how long nobody forwarded a VID before this host did, for [`crate::standby_trunk`].

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::{Gateway, Peer};
use crate::vids::{self, Vids};

/// How long before the gap a move may have gone unreported, because the forwarder had yet to notice its fault.
pub(super) const UNREPORTED: Duration = Duration::from_millis(250);

/// VIDs that this host forwards, and a time before that in which no gateway reported their moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The gateway bridge of the VIDs.
    pub gateway: Name,
    pub vids: VlanSet,
    pub began: Duration,
    /// Whether only the old forwarder's trunk had failed, so that a copy of all that it flooded came by the overlay.
    pub is_of_trunk: bool,
    /// See [`Timing::copy_skew`](crate::Timing::copy_skew).
    pub copy_skew: Duration,
}

/// When each VID was last claimed as forwarded, by this host or a sibling. A sibling is named if it was entitled to it.
#[derive(Debug, Default)]
pub(super) struct LastClaims(BTreeMap<(Duration, Option<Name>), Vids>);

impl Gateway {
    pub(super) fn note_claims(&mut self, now: Duration) {
        let own = ((now, None), self.announced());
        let last = &mut self.last_claims.0;
        for (key, claimed) in self.claims.last_forwarded(now).into_iter().chain([own]) {
            vids::add(last.entry(key).or_default(), &claimed);
        }
        let mut newer = Vids::new();
        for vids in last.values_mut().rev() {
            *vids = vids::without(vids, &newer);
            vids::add(&mut newer, vids);
        }
        last.retain(|_, vids| !vids.is_empty());
    }

    /// Groups VIDs by the time of their last claim, and by the sibling that was entitled to them. A VID that was never
    /// claimed gets the time of this host's start.
    pub(super) fn by_last_claim(&self, all: &Vids) -> Vec<(Duration, Option<Name>, Vids)> {
        let (mut rest, start) = (all.clone(), (self.uplink.started, None));
        let claims = self.last_claims.0.iter().rev().chain([(&start, all)]);
        let split = claims.map(|((at, sibling), claimed)| {
            let mut found = rest.clone();
            vids::keep(&mut found, claimed);
            rest = vids::without(&rest, claimed);
            (*at, sibling.clone(), found)
        });
        split.collect()
    }

    /// Records the siblings whose flooded frames do not reach this host now, by their BFD sessions or their claims.
    pub(super) fn note_cut_off_siblings(&mut self, now: Duration, peers: &[Peer<'_>]) {
        let (claims, segments) = (&self.claims, &self.uplink.segments);
        let down = peers.iter().filter(|peer| !peer.is_up && claims.is_sibling(peer.name));
        let is_lost =
            |host: &&Name| segments.iter().any(|one| claims.underlay_lost(one, host).is_some());
        let lost = claims.of_siblings(now).map(|claim| &claim.host).filter(is_lost);
        let hosts = down.map(|peer| peer.name).chain(lost);
        self.cut_off_at.extend(hosts.map(|host| (host.clone(), now)));
    }

    /// Whether the overlay has brought a copy of all that a sibling has flooded since `began`.
    pub(super) fn has_copies_from(&self, host: &Name, began: Duration) -> bool {
        self.cut_off_at.get(host).is_none_or(|at| *at < began)
    }

    pub(super) fn gap(&self, gateway: Name, vids: VlanSet, began: Duration) -> Gap {
        Gap { gateway, vids, began, is_of_trunk: false, copy_skew: self.timing().copy_skew() }
    }

    /// Records the gaps of VIDs that have just opened.
    pub(super) fn note_gaps(&mut self, opened: &Vids) {
        for (began, _, found) in self.by_last_claim(opened) {
            for (gateway, vids) in found {
                self.gaps.push((self.gap(gateway, vids, began), began));
            }
        }
    }

    /// Takes the gaps of the VIDs that have opened since the last call, and of those that a sibling's switch port lacks.
    /// The first gap of a VID counts.
    pub fn take_gaps(&mut self, now: Duration) -> Vec<Gap> {
        let mut gaps = std::mem::take(&mut self.gaps);
        let open = self.open_vids(|deadline| deadline > now);
        gaps.extend(self.trunk_faults.iter().filter_map(|((gateway, host), fault)| {
            let vids = fault.withdrawn.intersection(open.get(gateway)?);
            let began = now.saturating_sub(fault.detection);
            let is_of_trunk = self.has_copies_from(host, began);
            Some((Gap { is_of_trunk, ..self.gap(gateway.clone(), vids, began) }, now))
        }));
        gaps.sort_by_key(|(gap, _)| (!gap.is_of_trunk, gap.began));
        // Without an underlay no overlay copy arrives, so frames count only once the old forwarder has surely stopped.
        // Peers that do not answer are weaker evidence: the old forwarder's own silence may be the cause.
        let delay = self.claims.timing().claim_hold() / 2;
        let trusted = gaps.into_iter().map(|(gap, last_sign)| {
            let with_carrier = self.uplink.doubted_carrier_at.min(last_sign + delay);
            let overlay_since = self.uplink.overlay_since(last_sign);
            let with_peers = overlay_since.unwrap_or(now).min(gap.began + delay);
            Gap {
                began: gap.began.saturating_sub(UNREPORTED).max(with_carrier).max(with_peers),
                ..gap
            }
        });
        trusted.collect()
    }
}
