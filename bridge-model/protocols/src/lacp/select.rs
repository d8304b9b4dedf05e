//! The selection logic (IEEE 802.1AX clause 6.4.14): which ports belong together, and which of those
//! are used.
//!
//! A port is rejected for the first of these reasons that holds: its link is down, it hears no
//! partner, it hears our own system, it has another partner than the chosen one, it is held, there
//! are too many links, there are too few. A static LAG has no partner, and skips the reasons that
//! concern one.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::RemoteLagState;
use bridge_model::lacp::{Fallback, GroupConfig};
use bridge_model::types::InterfaceId;
use wire::lacpdu::Port;

use super::member::Member;
use super::mux::{MuxState, Verdict};
use super::receive::ReceiveState;
use super::view::{Hold, Partner, WhyNot};

/// The LAG ID that ports must share to be aggregated: the partner, and for an individual link also the two port
/// numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LagId {
    pub(super) partner: Partner,
    individual: Option<(Port, Port)>,
}

impl LagId {
    fn of(member: &Member) -> Self {
        let partner = &member.receiver.partner;
        let individual = (!member.is_aggregatable()).then_some((member.config.port, partner.port));
        Self { partner: Partner { system: partner.system, key: partner.key }, individual }
    }
}

/// The state that the selection logic keeps between events.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    /// The aggregate in use. It is kept while any of its ports hears the partner.
    pub(super) chosen: Option<LagId>,
    /// The number of usable links on this host.
    pub(super) usable: usize,
    /// Whether the LAG has its minimum number of links, counting those on other hosts.
    pub(super) is_in_service: bool,
    /// The port that carries traffic without an LACP partner (fallback), if any.
    pub(super) fallback: Option<InterfaceId>,
}

/// The inputs of the selection logic, beside the state of the ports.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SelectionInputs {
    /// Why all of this host's LAG members are held out of sync, if they are.
    pub(super) hold: Option<Hold>,
    pub(super) elsewhere: RemoteLagState,
}

impl SelectionInputs {
    fn hold(self) -> Option<Hold> {
        self.hold.or(self.elsewhere.has_other_partner.then_some(Hold::PartnerElsewhere))
    }
}

type Members = BTreeMap<InterfaceId, Member>;

impl Selection {
    /// Selects or rejects every port.
    pub(super) fn run(
        &mut self,
        now: Duration,
        config: &GroupConfig,
        inputs: SelectionInputs,
        members: &mut Members,
    ) {
        for member in members.values_mut() {
            member.refusal = own_refusal(member);
        }
        self.choose(members);
        let mut usable = Vec::new();
        for (id, member) in members.iter_mut().filter(|(_, member)| member.refusal.is_none()) {
            let lag_id = LagId::of(member);
            member.refusal = if member.is_static() || self.chosen == Some(lag_id) {
                inputs.hold().or(member.hold).map(WhyNot::Held)
            } else {
                Some(WhyNot::OtherPartner { partner: lag_id.partner })
            };
            if member.refusal.is_none() {
                usable.push((rank(now, config, member), *id));
            }
        }
        usable.sort_unstable();
        let max = usize::from(config.max_links);
        for (_, id) in usable.iter().skip(max) {
            refuse(members, *id, WhyNot::Spare { max: config.max_links });
        }
        usable.truncate(max);
        self.count(config, inputs.elsewhere, members, &usable);
        self.fall_back(config, inputs, members);
    }

    fn choose(&mut self, members: &Members) {
        let mut counts = BTreeMap::<LagId, usize>::new();
        let has_partner = |member: &&Member| member.refusal.is_none() && !member.is_static();
        for member in members.values().filter(has_partner) {
            *counts.entry(LagId::of(member)).or_default() += 1;
        }
        if self.chosen.is_none_or(|chosen| !counts.contains_key(&chosen)) {
            // Prefer the partner with the most ports, then the numerically lowest, so that the choice does not depend
            // on the order of PDUs.
            let best = counts.iter().rev().max_by_key(|(_, count)| **count);
            self.chosen = best.map(|(lag_id, _)| *lag_id);
        }
    }

    fn count(
        &mut self,
        config: &GroupConfig,
        elsewhere: RemoteLagState,
        members: &mut Members,
        usable: &[(Rank, InterfaceId)],
    ) {
        self.usable = usable.len();
        let have = u16::try_from(usable.len()).unwrap_or(u16::MAX).saturating_add(elsewhere.links);
        let limit = config.min_links;
        let need = if self.is_in_service { limit.to_stay } else { limit.to_start };
        self.is_in_service = !usable.is_empty() && have >= need;
        if !self.is_in_service {
            for (_, id) in usable {
                refuse(members, *id, WhyNot::TooFewLinks { have, need: limit.to_start });
            }
        }
    }

    /// Applies LACP fallback: if no port has a partner, the port with the lowest ID may carry traffic alone, and keeps
    /// that role as long as it can.
    fn fall_back(&mut self, config: &GroupConfig, inputs: SelectionInputs, members: &mut Members) {
        let is_allowed =
            config.fallback == Fallback::OneLink && inputs.hold.is_none() && self.chosen.is_none();
        let can = |member: &Member| {
            is_allowed && member.hold.is_none() && member.refusal == Some(WhyNot::NoPartner)
        };
        if self.fallback.and_then(|id| members.get(&id)).is_none_or(|member| !can(member)) {
            let first = members.iter().filter(|(_, member)| can(member));
            self.fallback = first.min_by_key(|(_, member)| member.config.port).map(|(id, _)| *id);
        }
        if let Some(member) = self.fallback.and_then(|id| members.get_mut(&id)) {
            member.refusal = None;
        }
    }
}

/// A reason to reject a port that does not depend on the other ports.
fn own_refusal(member: &Member) -> Option<WhyNot> {
    if member.link == Link::Down {
        return Some(WhyNot::LinkDown);
    }
    if member.is_static() {
        return None;
    }
    if member.hears_itself() {
        return Some(WhyNot::OwnSystem);
    }
    match member.receiver.state {
        ReceiveState::Current => None,
        ReceiveState::Expired if member.receiver.has_partner() => Some(WhyNot::Silent),
        ReceiveState::Expired | ReceiveState::PortDisabled => Some(WhyNot::NotHeard),
        ReceiveState::Defaulted => Some(WhyNot::NoPartner),
    }
}

/// The sort key for choosing ports: ports that need no aggregate wait come first, then ports are ordered by the port ID
/// on the system with the lower system ID.
type Rank = (bool, Port);

fn rank(now: Duration, config: &GroupConfig, member: &Member) -> Rank {
    let would_wait = member.mux.state < MuxState::Attached && !member.mux.has_waited(now);
    let partner = &member.receiver.partner;
    let decides = config.system < partner.system;
    (would_wait, if decides { member.config.port } else { partner.port })
}

fn refuse(members: &mut Members, id: InterfaceId, why: WhyNot) {
    if let Some(member) = members.get_mut(&id) {
        member.refusal = Some(why);
    }
}

impl WhyNot {
    pub(super) const fn verdict(&self) -> Verdict {
        match self {
            Self::LinkDown
            | Self::NotHeard
            | Self::NoPartner
            | Self::OwnSystem
            | Self::OtherPartner { .. } => Verdict::Unselected,
            // Put these ports on standby, which clears Sync. Otherwise the partner would keep sending on a link on
            // which we do not hear it.
            Self::Silent | Self::Held(_) | Self::Spare { .. } | Self::TooFewLinks { .. } => {
                Verdict::Standby
            }
            Self::Joining | Self::NotMatched | Self::PartnerNotInSync => Verdict::Selected,
        }
    }
}
