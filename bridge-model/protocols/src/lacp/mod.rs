//! LACP (IEEE 802.1AX) without I/O: the state machines of the members that one LAG has on one host.
//!
//! ```text
//!   Link, Frame, Hold, Tick ...              Send, Data, Distribute
//!            |                                        ^
//!            v                                        |
//!        [ Group: selection ------------------ distribution ]
//!            |    ^    per port                       ^
//!            v    |                                   |
//!        receive -> mux (coupled) -> timers: periodic, transmit, churn
//! ```
//!
//! An MLAG runs the same code on each host, with the same system and key, and with port numbers
//! that include the host's number ([`bridge_model::lacp::port_number`]). A host never changes that
//! identity. It leaves by [`Event::HoldHost`], which clears only the Sync bit.
//!
//! Five things differ from the standard:
//!
//! * A port whose partner has timed out clears Sync at once, because partners go by that bit alone
//!   and would keep sending.
//! * A port does not start to distribute while its partner signals Expired. Open vSwitch signals
//!   Sync and Collecting in that state, but drops our frames.
//! * A port alternates its Activity bit towards an active partner with the long timeout, and stops
//!   distributing if the partner's echo does not follow.
//! * A port without a partner carries nothing, unless it may fall back.
//! * Ports join without the aggregate wait once every port whose link is up has heard the same
//!   partner.
//!
//! A static LAG runs the same selection on carrier alone. It sends no LACPDU, and those that it
//! receives change nothing but [`MemberView::hears_unwanted_lacp`].
//!
//! **Architecture invariant:** no clock and no random numbers. Time is the caller's, and the same events
//! give the same actions.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::{Distribution, GroupConfig, RemoteLagState};
use bridge_model::types::InterfaceId;
use wire::ethernet::Header;
use wire::lacpdu::{self, SlowError, SlowPdu};

mod echo;
mod member;
mod mux;
mod receive;
mod select;
mod timers;
mod view;

pub use member::LINGER;
pub use mux::MuxState;
pub use receive::ReceiveState;
pub use view::{ChurnView, Counters, Data, GroupView, Hold, MemberView, Partner, WhyNot};

use member::Member;
use mux::Verdict;
use select::{Selection, SelectionInputs};

/// `Fast_Periodic_Time` (IEEE 802.1AX clause 6.4.4).
pub const FAST_PERIOD: Duration = Duration::from_secs(1);
/// `Slow_Periodic_Time`.
pub const SLOW_PERIOD: Duration = Duration::from_secs(30);
/// `Short_Timeout_Time`: how long an expired partner is still waited for.
pub const EXPIRED_AFTER: Duration = Duration::from_secs(3);
/// `Aggregate_Wait_Time`.
pub const AGGREGATE_WAIT: Duration = Duration::from_secs(2);
/// `Actor_Churn_Time` and `Partner_Churn_Time`.
pub const CHURN_DETECTION: Duration = Duration::from_secs(60);
/// The delay before a PDU that could not be sent is retried. It matches the limit of three PDUs per second.
pub const RETRY_AFTER: Duration = Duration::from_millis(334);

/// An input to the LACP state machines of a LAG.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<'f> {
    /// A new configuration. Members that stay keep their state; new ones start with their link
    /// down.
    Configure(GroupConfig),
    /// The link of a member came up or went down.
    Link {
        /// The LAG member's interface.
        member: InterfaceId,
        /// The new state of its link.
        link: Link,
    },
    /// A slow-protocols frame arrived on a member.
    Frame {
        /// The LAG member's interface.
        member: InterfaceId,
        /// The frame, starting at the destination MAC.
        bytes: &'f [u8],
    },
    /// The last frame of a member could not be sent.
    Unsent {
        /// The LAG member's interface.
        member: InterfaceId,
    },
    /// Holds all members of this host out of sync, or releases them.
    HoldHost(Option<Hold>),
    /// Holds one member out of sync, or releases it.
    HoldMember {
        /// The LAG member's interface.
        member: InterfaceId,
        /// The reason; `None` releases the member.
        hold: Option<Hold>,
    },
    /// The state of the LAG on the other hosts.
    Elsewhere(RemoteLagState),
    /// The time returned by [`Group::due`] has passed.
    Tick,
}

/// An action that the caller must perform. Actions are performed in the order returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send an untagged frame on a member.
    Send {
        /// The LAG member's interface.
        member: InterfaceId,
        /// The frame, starting at the destination MAC.
        frame: Vec<u8>,
    },
    /// A member starts or stops collecting or distributing.
    Data {
        /// The LAG member's interface.
        member: InterfaceId,
        /// The member's new collecting and distributing state.
        data: Data,
    },
    /// [`Group::distribution`] has changed.
    Distribute,
}

/// A LAG on this host.
#[derive(Clone, Debug)]
pub struct Group {
    config: GroupConfig,
    members: BTreeMap<InterfaceId, Member>,
    selection: Selection,
    inputs: SelectionInputs,
    distribution: Distribution,
    /// The time of the latest event.
    now: Duration,
}

impl Group {
    /// Creates a LAG with all links down and no hold.
    pub fn new(config: GroupConfig) -> Self {
        let members = config.members.iter();
        let members = members.map(|member| (member.interface, Member::new(&config, *member)));
        Self {
            members: members.collect(),
            config,
            selection: Selection::default(),
            inputs: SelectionInputs::default(),
            distribution: Distribution::default(),
            now: Duration::ZERO,
        }
    }

    /// Handles an event. `now` must never decrease.
    pub fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        let mut actions = Vec::new();
        self.now = now;
        match event {
            Event::Configure(config) => self.configure(config, &mut actions),
            Event::Link { member, link } => {
                if let Some(member) = self.members.get_mut(&member) {
                    member.set_link(now, link);
                }
            }
            Event::Frame { member, bytes } => self.receive_frame(member, bytes, &mut actions),
            Event::Unsent { member } => {
                if let Some(member) = self.members.get_mut(&member) {
                    member.record_send_failure(now);
                }
            }
            Event::HoldHost(hold) => self.inputs.hold = hold,
            Event::HoldMember { member, hold } => {
                if let Some(member) = self.members.get_mut(&member) {
                    member.hold = hold;
                }
            }
            Event::Elsewhere(elsewhere) => self.inputs.elsewhere = elsewhere,
            Event::Tick => self.members.values_mut().for_each(|member| member.tick(now)),
        }
        self.settle(&mut actions);
        actions
    }

    /// When [`Event::Tick`] is due, if no other event comes first. Always later than the last tick.
    pub fn due(&self) -> Option<Duration> {
        self.members.values().filter_map(|member| member.due(self.now)).min()
    }

    /// Returns the mapping of flows to the members that send them.
    pub const fn distribution(&self) -> &Distribution {
        &self.distribution
    }

    /// The current state, for status output.
    pub fn view(&self) -> GroupView {
        let partner = self.selection.chosen.map(|chosen| chosen.partner);
        GroupView {
            mode: self.config.mode,
            partner,
            fallback: self.selection.fallback,
            usable: self.selection.usable,
            distributing: self.open().len(),
            members: self.members.values().map(member_view).collect(),
        }
    }

    fn configure(&mut self, config: GroupConfig, actions: &mut Vec<Action>) {
        let mut before = std::mem::take(&mut self.members);
        for wanted in &config.members {
            let kept = before.remove(&wanted.interface);
            let mut member = kept.unwrap_or_else(|| Member::new(&config, *wanted));
            member.configure(self.now, &config, *wanted);
            self.members.insert(wanted.interface, member);
        }
        for (id, mut member) in before {
            let was = member.data;
            let final_pdu = member.final_pdu(self.now);
            if was != Data::Closed {
                actions.push(Action::Data { member: id, data: Data::Closed });
            }
            actions.extend(final_pdu.map(|frame| Action::Send { member: id, frame }));
        }
        self.config = config;
    }

    fn receive_frame(&mut self, id: InterfaceId, bytes: &[u8], actions: &mut Vec<Action>) {
        let Some(member) = self.members.get_mut(&id) else { return };
        let Ok(header) = Header::parse(bytes) else { return };
        match lacpdu::parse(bytes, &header) {
            Ok(SlowPdu::Lacp(pdu)) => {
                if member.receive_pdu(self.now, &pdu) {
                    self.handle_port_moved(id, &pdu.actor);
                }
            }
            Ok(SlowPdu::Marker(marker)) => {
                let response = member.marker(self.now, marker);
                actions.extend(response.map(|frame| Action::Send { member: id, frame }));
            }
            Err(SlowError::Oam | SlowError::Subtype { .. } | SlowError::Unaddressed) => {
                member.counters.foreign += 1;
            }
            Err(_) => member.counters.bad += 1,
        }
    }

    /// Implements `port_moved`: when a partner port is heard on `here`, clears it from every other member whose link is
    /// down.
    fn handle_port_moved(&mut self, here: InterfaceId, partner: &lacpdu::Participant) {
        for (id, member) in &mut self.members {
            let old = &member.receiver.partner;
            let is_same = (old.system, old.port) == (partner.system, partner.port);
            if *id != here && member.link == Link::Down && is_same {
                member.receiver.forget();
            }
        }
    }

    /// Runs selection, the mux machines and the timers, and emits the resulting actions.
    fn settle(&mut self, actions: &mut Vec<Action>) {
        let now = self.now;
        self.selection.run(now, &self.config, self.inputs, &mut self.members);
        let mut linked = self.members.values().filter(|member| member.link == Link::Up);
        let all_selected = linked.all(|member| member.verdict() != Verdict::Unselected);
        for (id, member) in &mut self.members {
            member.run_mux(now, all_selected, self.selection.fallback == Some(*id));
        }
        self.follow_data(actions);
        for (id, member) in &mut self.members {
            let frame = member.run_timers(now);
            actions.extend(frame.map(|frame| Action::Send { member: *id, frame }));
        }
    }

    /// Emits the data state changes in a safe order: a member opens before it distributes, and closes only after it has
    /// stopped.
    fn follow_data(&mut self, actions: &mut Vec<Action>) {
        let (mut opened, mut closed) = (Vec::new(), Vec::new());
        for (id, member) in &mut self.members {
            let data = member.wanted_data(self.now);
            let before = std::mem::replace(&mut member.data, data);
            let changed = Action::Data { member: *id, data };
            match data.cmp(&before) {
                std::cmp::Ordering::Greater => opened.push(changed),
                std::cmp::Ordering::Less => closed.push(changed),
                std::cmp::Ordering::Equal => {}
            }
        }
        actions.append(&mut opened);
        let open = self.open();
        if self.distribution.set(&open) {
            actions.push(Action::Distribute);
        }
        actions.append(&mut closed);
    }

    fn open(&self) -> Vec<InterfaceId> {
        let open = self.members.iter().filter(|(_, member)| member.data == Data::Open);
        open.map(|(id, _)| *id).collect()
    }
}

fn member_view(member: &Member) -> MemberView {
    let partner = member.receiver.partner;
    let why_not = member.refusal.or(match member.mux.state {
        MuxState::Working => None,
        MuxState::Detached | MuxState::Waiting => Some(WhyNot::Joining),
        MuxState::Attached if member.receiver.is_matched && !member.receiver.has_stale_sync => {
            Some(WhyNot::PartnerNotInSync)
        }
        MuxState::Attached => Some(WhyNot::NotMatched),
    });
    let [actor_churn, partner_churn] =
        member.churn().map(|churn| ChurnView { is_found: churn.is_found(), count: churn.count });
    MemberView {
        interface: member.config.interface,
        receive: member.receiver.state,
        mux: member.mux.state,
        data: member.data,
        why_not,
        actor: member.actor(),
        partner: member.receiver.has_partner().then_some(partner),
        hears_unwanted_lacp: member.hears_unwanted_lacp(),
        needs_bounce: member.needs_bounce,
        actor_churn,
        partner_churn,
        counters: member.counters,
    }
}
