//! Determines which segments this host cannot use, and whether it is cut off from the underlay or is the last gateway
//! left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::reach::Reach;
use bridge_model::replicated::NodeId;
use bridge_model::topology::TrunkPort;
use bridge_model::types::Name;

use super::Gateway;
use crate::host::{Host, is_connected};
use crate::member::Order;
use crate::timing::Timing;

/// The most that one pause between two checks of the underlay adds to its silence. A stalled host asks nothing, so it
/// cannot miss an answer.
const MAX_SILENCE_STEP: Duration = Duration::from_millis(100);

/// The underlay as the protocol thread sees it.
#[derive(Clone, Copy, Debug)]
pub struct Underlay<'a> {
    /// Down if the host has underlay links and none has carrier.
    pub carrier: Link,
    /// The other ends of all tunnels.
    pub peers: &'a [Peer<'a>],
    /// Some peer has no BFD, or a BFD session that is up. After a restart, a peer drops this host's frames until its
    /// session is up.
    pub is_answered: bool,
    /// Whether any next hop answers. Unknown without one, and while only BFD shows that frames pass.
    pub reach: Reach,
    /// Down if the host has a controller but external VTEPs do not know of the host, or if its tables lack VLANs of the
    /// site. In both cases it forwards only as a last resort.
    pub controller: Link,
}

/// The other end of a tunnel.
#[derive(Clone, Copy, Debug)]
pub struct Peer<'a> {
    /// The name of the host or tunnel.
    pub name: &'a Name,
    /// Whether BFD monitors the peer.
    pub is_watched: bool,
    /// The peer is not known to be down.
    pub is_up: bool,
}

impl Peer<'_> {
    /// Whether none of a host's `peers` is reachable. Returns early at the first peer whose BFD session is up.
    pub fn are_lost(peers: impl Iterator<Item = Self>) -> bool {
        let (mut is_any_down, mut is_watched_down, mut is_any_up) = (false, false, false);
        for peer in peers {
            if peer.is_watched && peer.is_up {
                return false;
            }
            is_any_down |= !peer.is_up;
            is_watched_down |= peer.is_watched;
            is_any_up |= peer.is_up;
        }
        is_watched_down || is_any_down && !is_any_up
    }
}

/// Why a host stays out of shared LAGs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LagHold {
    /// The host has not reached a peer yet.
    Starting,
    /// The host is isolated from the underlay.
    Isolated,
}

/// Why a host leaves forwarding to the other gateways.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepBack {
    /// The host reaches no peer.
    Underlay,
    /// Its controller is down, or its tables lack VLANs of the site.
    LastResort,
    /// A sibling reaches the peers of VLANs that lead nowhere here.
    Outdone,
}

/// Whether a host leaves forwarding to the other gateways.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Isolation {
    /// Set while the host is isolated.
    pub step_back: Option<StepBack>,
    /// Why the host's links stay out of shared LAGs.
    pub hold: Option<LagHold>,
}

#[derive(Debug)]
pub(super) struct Uplink {
    pub(super) started: Duration,
    has_reached_peer: bool,
    lost_since: Option<Duration>,
    /// Since when the underlay has worked, and peers have had reason to send to this host. It outlasts the loss of the
    /// only peer with BFD, which may itself have failed.
    overlay_since: Option<Duration>,
    /// When the underlay last lacked carrier, or may have during a stall.
    pub(super) doubted_carrier_at: Duration,
    pub(super) reach: Reach,
    /// When `reach` was last reported.
    checked: Duration,
    /// For how long the underlay has been silent here while it answered a sibling.
    silent_for: Duration,
    /// Since when the controller has been down while another gateway could take over.
    replaceable_since: Option<Duration>,
    /// The segments on which this host has a trunk.
    pub(super) segments: BTreeSet<Name>,
    /// The segments on which this host has no working trunk.
    without_trunk: BTreeSet<Name>,
    /// Since when this host has been isolated and no other gateway could use its segment.
    all_unusable_since: Option<Duration>,
    /// The time allowed for gateways with lower IDs to resume forwarding has passed.
    is_overdue: bool,
    /// Down while the host is isolated.
    pub(super) link: Link,
}

impl Uplink {
    /// Whether nothing speaks against frames passing the underlay.
    fn works(&self) -> bool {
        self.lost_since.is_none() && self.reach != Reach::NotReached
    }

    /// Since when the overlay has reached this host, if it still did at `time`.
    pub(super) fn overlay_since(&self, time: Duration) -> Option<Duration> {
        self.overlay_since.filter(|_| self.lost_since.is_none_or(|lost| lost > time))
    }

    /// Whether the underlay gives this host no answers while it does a sibling.
    pub(super) const fn is_suspect(&self) -> bool {
        !self.silent_for.is_zero()
    }

    /// The segments that this host cannot use.
    pub(super) fn unusable(&self) -> &BTreeSet<Name> {
        if self.link == Link::Up { &self.without_trunk } else { &self.segments }
    }

    pub(super) fn new(started: Duration, host: Host<'_>) -> Self {
        Self {
            started,
            has_reached_peer: false,
            lost_since: None,
            overlay_since: Some(started),
            doubted_carrier_at: started,
            reach: Reach::Unknown,
            checked: started,
            silent_for: Duration::ZERO,
            replaceable_since: None,
            segments: unusable(host, Link::Down),
            without_trunk: BTreeSet::new(),
            all_unusable_since: None,
            is_overdue: false,
            link: Link::Up,
        }
    }
}

impl Gateway {
    /// Whether this host is isolated because it has lost its underlay.
    pub fn is_cut_off(&self) -> bool {
        let has_lost_underlay = self.uplink.lost_since.is_some() || self.is_underlay_silent();
        self.uplink.link == Link::Down && has_lost_underlay
    }

    /// Whether the underlay is silent by a fault at this host: it has carrier, and a sibling got answers meanwhile.
    pub fn is_underlay_silent(&self) -> bool {
        self.uplink.silent_for >= self.claims.timing().underlay_silent()
    }

    pub(super) fn report_unusable(&mut self, host: Host<'_>) {
        self.uplink.segments = unusable(host, Link::Down);
        self.uplink.without_trunk = unusable(host, Link::Up);
        self.order_unusable();
    }

    fn order_unusable(&mut self) {
        self.claims.invalidate();
        self.send_order(Order::Unusable(self.uplink.unusable().clone()));
    }

    /// Takes a step of the protocol thread, which has checked the underlay's carrier and peers.
    pub fn follow_underlay(&mut self, now: Duration, underlay: Underlay<'_>) -> Isolation {
        self.now = now;
        let Underlay { carrier, peers, is_answered, reach, controller } = underlay;
        let had_underlay = self.uplink.works();
        self.note_cut_off_siblings(now, peers);
        self.update_resume_timer(now);
        self.time_silence(now, if carrier == Link::Up { reach } else { Reach::Unknown });
        // A peer without BFD always counts as up, so it proves nothing.
        let are_all_down = !peers.iter().any(|peer| peer.is_up);
        let conclusive = peers.iter().filter(|peer| are_all_down || peer.is_watched);
        let is_unanswered = Peer::are_lost(peers.iter().copied());
        let is_lost = carrier == Link::Down || is_unanswered;
        let lost_since = is_lost.then(|| self.uplink.lost_since.unwrap_or(now));
        let is_certain = lost_since.is_some_and(|at| now >= at + self.timing().underlay_lost());
        // Without carrier, do not wait for the timeout: a lost carrier is far more often a local fault than a failure
        // of the host at the other end.
        let is_isolated = (is_certain || carrier == Link::Down)
            && self.is_isolated(conclusive.map(|peer| peer.name), carrier);
        // If this host reaches other peers, an unreachable peer is the one that is cut off.
        let cut_off = peers.iter().filter(|peer| !is_lost && !peer.is_up);
        let causes = [
            (self.has_better_sibling(now), StepBack::Underlay),
            (
                self.should_yield(now, controller, cut_off.map(|peer| peer.name)),
                StepBack::LastResort,
            ),
            (self.has_successor(now), StepBack::Outdone),
        ];
        let yielded = causes.into_iter().find_map(|(holds, cause)| holds.then_some(cause));
        let step_back = if is_isolated { Some(StepBack::Underlay) } else { yielded };
        let uplink = &mut self.uplink;
        uplink.lost_since = lost_since;
        if carrier == Link::Down {
            uplink.doubted_carrier_at = now;
        }
        let has_lost_only_one = is_unanswered
            && carrier == Link::Up
            && reach != Reach::NotReached
            && peers.iter().filter(|peer| peer.is_watched).count() == 1;
        if !has_lost_only_one {
            let since = uplink.overlay_since.filter(|_| had_underlay).unwrap_or(now);
            uplink.overlay_since = (uplink.works() && is_answered).then_some(since);
        }
        let is_answered = is_answered && controller == Link::Up;
        let hold = if is_isolated && is_certain || yielded.is_some() {
            Some(LagHold::Isolated)
        } else {
            uplink.has_reached_peer |= is_answered || now >= uplink.started + Timing::FIRST_PEER;
            (!uplink.has_reached_peer && !peers.is_empty()).then_some(LagHold::Starting)
        };
        let link = if step_back.is_some() { Link::Down } else { Link::Up };
        if std::mem::replace(&mut uplink.link, link) != link {
            self.order_unusable();
        }
        if self.uplink.works() && !had_underlay && self.claims.has_siblings() {
            self.note_underlay_returned();
        }
        Isolation { step_back, hold }
    }

    /// Times the silence of the underlay against the siblings' claims. Silence alone proves nothing, because the peers
    /// may be off. Once the fault is known to be here, the finding stands for as long as the silence lasts.
    fn time_silence(&mut self, now: Duration, reach: Reach) {
        let pause = now.saturating_sub(std::mem::replace(&mut self.uplink.checked, now));
        let (before, was_silent) = (self.uplink.reach, self.is_underlay_silent());
        let sibling_answers = self.claims.of_siblings(now).any(|claim| claim.flags.has_underlay);
        let longer = self.uplink.silent_for + pause.min(MAX_SILENCE_STEP);
        let counts = reach == Reach::NotReached && (was_silent || sibling_answers);
        self.uplink.silent_for = if counts { longer } else { Duration::ZERO };
        self.uplink.reach = reach;
        if (reach, self.is_underlay_silent()) != (before, was_silent) {
            self.claims.invalidate();
        }
    }

    /// Whether this host leaves forwarding to a sibling because its own underlay is silent. A host that has stepped
    /// back does not return when that sibling falls silent too.
    fn has_better_sibling(&self, now: Duration) -> bool {
        let has_stepped_back = self.uplink.link == Link::Down;
        let mut siblings = self.claims.of_siblings(now).map(|claim| claim.flags);
        self.is_underlay_silent()
            && siblings.any(|one| !one.has_resigned && (one.has_underlay || has_stepped_back))
    }

    /// Whether a sibling that reaches this host's lost peers could forward now.
    fn has_successor(&self, now: Duration) -> bool {
        let mut siblings = self.claims.of_siblings(now);
        siblings.any(|one| !one.flags.has_resigned && self.moves.successors.contains(&one.host))
    }

    fn has_silent_underlay(&self, gateway: NodeId) -> bool {
        let mut claims = self.claims.of_siblings(self.uplink.checked);
        claims.any(|one| one.flags.is_underlay_silent && self.member(&one.host) == Some(gateway))
    }

    /// Returns a (member ID, segment index) pair for each segment on which another gateway is DF or backup.
    fn other_gateways(&self) -> BTreeSet<(NodeId, u16)> {
        let mut parts: BTreeSet<(NodeId, u16)> = match &self.assignments {
            Some(known) => {
                let groups = known.vlan_groups().iter();
                groups
                    .flat_map(|group| group.pair.holders().map(|host| (host, group.segment)))
                    .collect()
            }
            None => self.overview.view.keys().map(|member| (*member, 0)).collect(),
        };
        let me = self.me();
        parts.retain(|(gateway, _)| Some(*gateway) != me);
        parts
    }

    fn is_alive(&self, member: NodeId) -> bool {
        self.overview.view.get(&member).is_some_and(|view| view.is_alive)
    }

    fn can_use(&self, (gateway, index): &(NodeId, u16)) -> bool {
        let view = self.overview.view.get(gateway);
        view.is_some_and(|view| view.is_alive && !view.unusable.contains(index))
    }

    /// Tracks whether the gateways with lower IDs are overdue to resume. Heartbeats do not say why a gateway cannot use
    /// a segment, so one that does not resume in time is assumed to have lost its trunk.
    fn update_resume_timer(&mut self, now: Duration) {
        let are_all_unusable = self.uplink.link == Link::Down
            && !self.other_gateways().iter().any(|part| self.can_use(part));
        let since = are_all_unusable.then(|| self.uplink.all_unusable_since.unwrap_or(now));
        self.uplink.is_overdue = since.is_some_and(|since| {
            let me = self.me();
            let before = self.overview.view.keys().filter(|member| Some(**member) < me).count();
            now >= since + self.timing().underlay_lost() * u32::try_from(before).unwrap_or(u32::MAX)
        });
        self.uplink.all_unusable_since = since;
    }

    fn keeps_forwarding(&self, part @ (gateway, _): &(NodeId, u16)) -> bool {
        // If all gateways have yielded to each other, the one with the lowest ID resumes.
        let resumes = self.uplink.link == Link::Down && Some(*gateway) < self.me();
        (self.can_use(part) || resumes && !self.uplink.is_overdue && self.is_alive(*gateway))
            && !self.has_silent_underlay(*gateway)
    }

    /// Whether this host yields its segments to another gateway because its controller is down. Of gateways that lose a
    /// controller together, the one with the lowest ID waits twice as long, and so never stops.
    fn should_yield<'a>(
        &mut self,
        now: Duration,
        controller: Link,
        cut_off: impl Iterator<Item = &'a Name>,
    ) -> bool {
        let mut others = BTreeSet::new();
        if let Some(known) = &self.assignments
            && controller == Link::Down
            && self.has_arbiters()
        {
            let is_ours = |index: u16| {
                let name = known.current().segments.keys().nth(index.into());
                name.is_some_and(|name| self.uplink.segments.contains(name))
            };
            let parts = self.other_gateways();
            let parts = parts.iter().filter(|part| is_ours(part.1) && self.keeps_forwarding(part));
            others.extend(parts.map(|(gateway, _)| *gateway));
        } else if controller == Link::Down {
            let is_ready =
                |host| self.uplink.segments.iter().any(|one| self.claims.is_ready(host, one));
            others.extend(self.hosts.iter().filter(|(_, host)| is_ready(host)).map(|(id, _)| *id));
        }
        for name in cut_off {
            others.retain(|gateway| self.all_hosts.get(gateway) != Some(name));
        }
        let since = (!others.is_empty()).then(|| self.uplink.replaceable_since.unwrap_or(now));
        self.uplink.replaceable_since = since;
        let is_lowest = others.iter().all(|other| Some(*other) > self.me());
        let wait = self.timing().step_back() * if is_lowest { 2 } else { 1 };
        since.is_some_and(|since| self.uplink.link == Link::Down || now >= since + wait)
    }

    /// Whether this host should leave forwarding to the other gateways, given that it has `lost` all its peers.
    pub(super) fn is_isolated<'a>(
        &self,
        mut lost: impl Iterator<Item = &'a Name>,
        carrier: Link,
    ) -> bool {
        let lacks_lease = self.has_arbiters() && self.overview.lease.is_none();
        if !self.is_attached || lacks_lease && !self.claims.is_last_gateway() {
            // This host knows nothing of the other gateways, or cannot hear the arbiters either.
            return true;
        }
        let parts = self.other_gateways();
        // A sibling that has stepped back is neither DF nor backup, and still proves nothing.
        let is_gateway = |peer: &Name| {
            self.claims.is_sibling(peer)
                || parts.iter().any(|(gateway, _)| Some(*gateway) == self.member(peer))
        };
        // If the gateways have lost only their tunnels to each other, none is better placed than another, so all keep
        // forwarding.
        parts.iter().any(|part| self.keeps_forwarding(part))
            && (carrier == Link::Down || lost.any(|peer| !is_gateway(peer)))
    }
}

/// Returns the segments on which this host has no working trunk. A VLAN blocked by loop detection does not count,
/// because another forwarder would close the same loop.
pub(super) fn unusable(host: Host<'_>, uplink: Link) -> BTreeSet<Name> {
    let Host { topology, view } = host;
    let mut usable: BTreeMap<&Name, bool> = BTreeMap::new();
    for trunk in topology.trunks.values() {
        if topology.links_of_trunk(trunk).iter().any(|link| link.host == view.host) {
            *usable.entry(&trunk.gateway_bridge).or_default() |=
                uplink == Link::Up && is_usable(host, trunk);
        }
    }
    usable.extend(view.left_out.gateway_bridges.iter().map(|name| (name, false)));
    usable.into_iter().filter(|(_, usable)| !usable).map(|(name, _)| name.clone()).collect()
}

/// Whether a trunk is connected and not withdrawn.
pub(super) fn is_usable(host: Host<'_>, trunk: &TrunkPort) -> bool {
    is_connected(host, trunk) && !host.view.withdrawn_trunks.contains(&trunk.name)
}
