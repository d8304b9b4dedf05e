//! Leases: which VLANs this host forwards changes without a change of the site.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::{Domain, Leases, Location, Place};
use bridge_model::topology::VlanSet;
use bridge_model::types::{Fid, MacAddr, MemberId, Name};
use bridge_model::wire::rarp;
use fwd_worker::{Progress, WorkerHandle};

use super::Control;
use crate::convergence::Takeover;

/// A worker that does not turn for so long is not waited for: see `diagnosis`.
const PATIENCE: Duration = Duration::from_secs(1);
/// When stations are announced again to the fabric: one frame may be lost.
const AGAIN: Duration = Duration::from_secs(1);
/// Stations that are announced at most: of more the others are found by flooding, or by what they send.
const ANNOUNCED: usize = 4096;

/// VIDs by gateway bridge.
type Vids = BTreeMap<Name, VlanSet>;

/// What is under way.
#[derive(Debug, Default)]
pub(super) struct Opening {
    /// Since when, and how far each worker was then. What another host forwarded last may still wait in a queue of
    /// ours: it has to be passed on by the old tables, and not by the trunk that is about to open.
    waits: Option<(Duration, Vec<Progress>)>,
    /// What was opened, and when that is announced again.
    again: Option<(Duration, Vids)>,
}

impl Opening {
    pub(super) const fn is_under_way(&self) -> bool {
        self.waits.is_some()
    }
}

impl Control {
    /// Compiles what may be forwarded now, and forgets what was learned behind hosts that fell.
    pub(super) fn follow_leases(&mut self, now: Duration) {
        let progress = || self.workers.iter().map(WorkerHandle::progress);
        if self.leases.take_news() {
            self.opening.waits = Some((now, progress().collect()));
        }
        if let Some((since, before)) = &self.opening.waits
            && (progress().zip(before).all(|(now, before)| now.is_past(*before))
                || now.saturating_sub(*since) >= PATIENCE)
            && self.leases.is_its_turn(self.view.leases.as_ref(), now.saturating_sub(*since))
        {
            self.opening.waits = None;
            self.take_leases(now);
        }
        if let Some((_, vids)) = self.opening.again.take_if(|(due, _)| now >= *due) {
            self.announce(&vids);
        }
    }

    fn take_leases(&mut self, now: Duration) {
        let void = self.leases.take_fallen();
        let leases = self.leases.leases(self.view.leases.as_ref());
        let passed_over = self.leases.passed_over();
        if leases == self.view.leases && passed_over == self.view.passed_over && void.is_empty() {
            return;
        }
        let site = self.shared.site();
        let is_replaceable =
            |leases: &Leases| self.leases.is_replaceable(leases, &site.topology, &self.view);
        // By the site file alone a host that is passed over would forward what others do.
        let needed =
            leases.as_ref().is_some_and(is_replaceable) || passed_over.contains(&self.view.host);
        if self.store.needs_leases() != needed
            && let Err(error) = self.store.note_leases(needed)
        {
            tracing::error!(%error, "a restart will not know at once whether this host needs leases");
        }
        let opened = opened(self.view.leases.as_ref(), leases.as_ref());
        if let Some(leases) = &leases {
            let vids: usize = leases.open.values().map(VlanSet::len).sum();
            let epoch = leases.rights.epoch();
            tracing::info!(%epoch, vids, void = void.len(), "the right to forward has changed");
        }
        (self.view.leases, self.view.passed_over) = (leases, passed_over);
        self.republish(&void);
        if !opened.is_empty() {
            self.announce(&opened);
            self.opening.again = Some((now + AGAIN, opened));
        }
    }

    /// Remembers how long it took.
    pub(super) fn note_takeovers(&self, takeovers: Vec<Takeover>) {
        if takeovers.is_empty() {
            return;
        }
        let mut observed = self.shared.observed.lock();
        for takeover in takeovers {
            let Takeover { gateway, vids, from, had_failed, gap, .. } = &takeover;
            tracing::info!(%gateway, %vids, %from, had_failed, ?gap, "took over from another host");
            observed.convergence.note(takeover);
        }
    }

    /// Tells the fabric that stations of the overlay are behind this host's trunks now (redundancy rule
    /// 6). Those of its own segments are none of them, whoever forwards these.
    fn announce(&self, opened: &Vids) {
        let site = self.shared.site();
        let mut trunks: BTreeMap<Fid, Vec<MemberId>> = BTreeMap::new();
        for link in site.topology.vlan_links.values() {
            let key = &link.key;
            if !opened.get(&key.gateway_bridge).is_some_and(|vids| vids.contains(key.vid)) {
                continue;
            }
            let domain = Domain::Bridge(link.bridge.clone());
            let Some(fid) = site.numbering.fid_of(&domain) else { continue };
            let places = Place::trunks_of(&site.topology, key).chain([Place::segment(key)]);
            let members = places.filter_map(|place| site.numbering.member_of(&domain, &place));
            trunks.entry(fid).or_default().extend(members);
        }
        let is_outside = |at: &Location| at.vid.is_none();
        let learning = self.shared.learning.lock();
        let entries = learning.learner.entries().filter(|entry| {
            trunks.contains_key(&entry.fid)
                && site.numbering.locate(entry.fid, entry.member).as_ref().is_some_and(is_outside)
        });
        let stations: Vec<(Fid, MacAddr)> = entries
            .map(|entry| (entry.fid, MacAddr::from_u64(entry.mac)))
            .take(ANNOUNCED)
            .collect();
        drop(learning);
        let members = |fid| trunks.get(&fid).into_iter().flatten();
        let frames = stations.iter().flat_map(|(fid, station)| {
            members(*fid).map(|member| (*fid, *member, rarp::announcement(*station)))
        });
        self.protocol.announce(frames.collect());
    }
}

/// The VIDs that are forwarded now and were not before.
fn opened(before: Option<&Leases>, after: Option<&Leases>) -> Vids {
    let Some(after) = after else { return Vids::new() };
    let new = |(gateway, vids): (&Name, &VlanSet)| {
        let was_open = before.and_then(|before| before.open.get(gateway));
        let vids = was_open.map_or_else(|| vids.clone(), |was_open| vids.difference(was_open));
        (!vids.is_empty()).then(|| (gateway.clone(), vids))
    };
    after.open.iter().filter_map(new).collect()
}
