//! Everything that the checks of gaps, duplicates, silent hosts and status let pass, each with its reason.

use bridge_model::assignment::Generation;
use failover::probing::Problem;

use crate::cluster::ORIGINAL;
use crate::faults::{Class, Expectation, Fault, Kind, POWER_OFF, SILENT};
use crate::forwarders::Move;
use crate::gaps::Bound;
use crate::silent_hosts::SilentHost;
use crate::site::{self, Arbitration, HOSTS, Layout, VOTERS};
use crate::traffic::Sent;
use crate::world::World;

type Excuse = Option<&'static str>;

fn first<const N: usize>(excuses: [(bool, &'static str); N]) -> Excuse {
    excuses.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

impl World {
    /// Whether the rules let a gateway begin to forward: it has a majority, or every sibling can consent or is absent.
    fn may_take_over(&self, host: usize) -> bool {
        let has_majority = self.clusters[ORIGINAL].voters.len() >= VOTERS
            && self.cluster_of(host) == Some(ORIGINAL)
            && self.has_quorum(host);
        let consents = |other: usize| {
            if self.is_running(other) && !self.has(other, &[Kind::Pause]) {
                self.are_in_contact(host, other) && self.share_key(host, other)
            } else {
                self.has_seen_stop(host, other) || self.plan.arbitration == Arbitration::Silence
            }
        };
        let mut siblings = self.plan.layout.gateways().filter(|other| *other != host);
        has_majority || self.plan.expectation == Expectation::Survivor && siblings.all(consents)
    }

    /// A sibling that has crashed or is cut off cannot announce its stop, and a host forgets a stop when it restarts.
    fn has_seen_stop(&self, host: usize, other: usize) -> bool {
        let is_off = |at| {
            let crashes = self.plan.faults.iter().filter(|one| POWER_OFF.contains(&one.kind));
            let mut of_other = crashes.filter(|one| one.host == other);
            of_other.any(|one| one.begin <= at && one.end.is_none_or(|end| at < end))
        };
        let is_seen = |one: &Fault| {
            (one.kind, one.host) == (Kind::Stop, other)
                && (self.hosts[host].started..=self.now).contains(&one.begin)
                && !is_off(one.begin)
        };
        self.has(other, &[Kind::Stop])
            && self.forwarders.told_of_stop[other][host]
            && self.plan.faults.iter().any(is_seen)
    }

    /// Why nobody can be expected to end an outage of this VLAN now.
    pub(crate) fn gap_excuse(&self, vlan: usize) -> Excuse {
        let gateways = || self.plan.layout.gateways();
        let is_able = |host: &usize| {
            self.has_path(*host, vlan)
                && !self.is_drained(*host)
                && !self.has(*host, &[Kind::Pause, Kind::Stop])
        };
        let assignments = self.clusters[ORIGINAL].state.assignments.as_ref();
        let is_first = assignments.is_some_and(|it| it.generation() == Generation(1));
        first([
            (!gateways().any(|host| is_able(&host)), "no gateway in service has a path"),
            (
                !gateways().filter(is_able).any(|host| self.may_take_over(host)),
                "without a majority or consent, a takeover could make two forwarders",
            ),
            (
                is_first && !gateways().all(|host| self.is_running(host)),
                "until the second assignment, a silent gateway may be forwarding without a lease",
            ),
            (
                self.plan.expectation == Expectation::Nothing,
                "without a witness, nothing tells a full clone from its original",
            ),
            (
                self.plan.class == Class::SilentAndQuiet && self.plan.layout == Layout::Pair,
                "on an idle network, nothing shows which of two ports has failed",
            ),
            (
                self.is_equally_silent(vlan),
                "while no gateway gets an answer on the underlay, nothing shows which has failed",
            ),
            (
                self.looks_split(vlan),
                "a mute port that no other trunk reaches looks like one half of a split network",
            ),
            (
                self.looks_like_storm_control(),
                "two ports that fall mute in turn look like storm control, and status says so",
            ),
        ])
    }

    /// Whether a VLAN has a forwarder, and no peer answers it or a sibling.
    fn is_equally_silent(&self, vlan: usize) -> bool {
        let gateways = || self.plan.layout.gateways();
        self.plan.class == Class::EquallySilent
            && gateways().any(|one| self.forwards(one, vlan))
            && !gateways().any(|one| self.is_answered(one))
    }

    /// Whether each gateway's port has been mute, and a gateway reports that the loss has followed the forwarder.
    pub(crate) fn looks_like_storm_control(&self) -> bool {
        let gateways = || self.plan.layout.gateways();
        let was_mute = |host| {
            let mut begun = self.plan.faults.iter().filter(|one| one.begin <= self.now);
            begun.any(|one| (one.kind, one.host) == (Kind::PortMute, host))
        };
        let reports =
            |host| self.probe_problems(host).any(|one| matches!(one, Problem::Throttled { .. }));
        gateways().all(was_mute) && gateways().any(reports)
    }

    /// Whether the forwarder's port is mute, and receives the server but no other trunk.
    pub(crate) fn looks_split(&self, vlan: usize) -> bool {
        let gateways = || self.plan.layout.gateways();
        let is_apart = |one| self.has(one, &[Kind::Apart]);
        gateways().any(|one| {
            self.forwards(one, vlan)
                && self.has(one, &[Kind::PortMute])
                && !self.has(one, &[Kind::PortDead, Kind::PortDeaf])
                && (is_apart(one) || gateways().filter(|other| *other != one).all(is_apart))
        })
    }

    /// Why a member's status may call a VLAN passing that loses its frames.
    pub(crate) fn loss_excuse(&self, vlan: usize, is_last_port: bool) -> Excuse {
        let gateways = || self.plan.layout.gateways();
        let has_no_path = !gateways().any(|one| self.has_path(one, vlan));
        let is_alone = |one| gateways().all(|other| other == one || self.has(other, &SILENT));
        let hides_loss = |one| {
            self.forwards(one, vlan)
                && (self.has(one, &[Kind::PortMute])
                    || self.has(one, &[Kind::Pruned]) && is_alone(one))
        };
        let is_cut_off = |one| self.forwards(one, vlan) && !self.has_underlay(one);
        first([
            (
                !gateways().any(is_cut_off) && !self.is_probed(),
                "continuity checks need a second trunk, and a path for their reports",
            ),
            (
                has_no_path && gateways().any(hides_loss),
                "only a working trunk shows that a forwarder is mute, or a VLAN missing and not idle",
            ),
            (
                has_no_path && is_last_port,
                "once the other ports have taken the blame, a dead one looks like an idle network",
            ),
        ])
    }

    /// Why neither traffic nor status is judged for a VLAN on two switches.
    pub(crate) fn tree_excuse(&self, vlan: usize) -> Excuse {
        first([
            (
                self.tree_is_misled(vlan),
                "no BPDU goes towards the root, so the tree keeps such a path, as it would a plain cable",
            ),
            (
                self.open_trunk_is_mute(vlan),
                "no other trunk can miss its frames, and status warns of a pseudowire without LACP",
            ),
            (
                self.is_guarded(vlan) && !self.is_whole(),
                "a guard keeps the switch port closed until BPDUs return, and status names it",
            ),
        ])
    }

    /// Why status may call a VLAN on two switches unknown.
    pub(crate) fn doubt_excuse(&self) -> Excuse {
        first([
            (!self.is_whole(), "a fault may hide the state of a switch port"),
            (
                self.now < self.plan.traffic_returns(self.now),
                "802.1D does not tell whether a port forwards, nor MSTP in which VLANs",
            ),
        ])
    }

    /// Why the frames from the location `from` may never reach a silent host.
    pub(crate) fn silent_host_excuse(&self, host: &SilentHost, from: usize) -> Excuse {
        let forwarders =
            || self.plan.layout.gateways().filter(|one| self.forwards(*one, host.vlan()));
        let hold = u64::try_from(self.plan.timing().claim_hold().as_nanos()).unwrap();
        let has_just_restarted = |one: usize| {
            self.now < self.hosts[one].started + 3 * hold && !self.forwards(one, host.vlan())
        };
        let has_arbiters = |one: usize| {
            let leases = self.data_plane(one).and_then(|plane| plane.view.leases.as_ref());
            leases.is_some_and(|leases| leases.assignments.current().has_arbiters())
        };
        let installed = self.data_plane(HOSTS - 1).and_then(|plane| plane.installed.as_ref());
        let has_last_assignment = installed
            .and_then(|state| state.assignments.as_ref())
            .is_some_and(|assignments| !assignments.current().has_arbiters());
        first([
            (
                !forwarders().any(|one| self.knows(one, host)),
                "the forwarder has neither seen it there nor been told",
            ),
            (
                forwarders().any(|one| self.has_older_share(one, host)),
                "MAC sync has brought back its old place from a gateway that missed the move",
            ),
            (
                host.is_misannounced,
                "a gateway that could not know of its move has announced it at its old place",
            ),
            (
                !host.has_seen_opening && !self.sends_to_a_gateway(host, from),
                "its only frame was lost, and no gateway sees the frames that go to its old place",
            ),
            (
                forwarders().any(|one| self.is_on_a_stranger(one, host)),
                "its host has lost its store, so it is fenced, and learns of no takeover",
            ),
            (
                forwarders().any(|one| self.is_on_a_fenced_gateway(one, host)),
                "its host is fenced and learns of no takeover, and the forwarder forgets the MACs behind it",
            ),
            (
                self.has_looped(host),
                "its only frame went round a loop of the tree, so every table may have it at another place",
            ),
            (
                self.has_misled_a_switch(host),
                "no gateway announces a server to the switches, so one that has missed its frame stays wrong",
            ),
            (
                from == HOSTS - 1 && !forwarders().any(|one| self.takes_macs_from(from, one)),
                "hosts get no announcements, and MAC sync needs the management network and an unfenced sender",
            ),
            (
                from == HOSTS - 1 && forwarders().any(|one| self.has_missed_absence(one, host)),
                "the forwarder has not noticed that it was away, so MAC sync has no news",
            ),
            (
                from == HOSTS - 1 && self.is_behind_a_removed_host(from, host),
                "a removed gateway has forwarded its only frame, and nothing fences a host that is no member",
            ),
            (
                from == HOSTS - 1 && self.is_behind_a_restarted_gateway(from, host),
                "a late old forwarder has restarted within BFD's detection time, and no longer redirects",
            ),
            (
                from == HOSTS - 1 && has_last_assignment && forwarders().any(has_arbiters),
                "a host follows the static election, whose winner has to defer to a sibling that kept its lease",
            ),
            (
                from == HOSTS - 1
                    && self.adopter(from, host.vlan()).is_some_and(has_just_restarted),
                "a host without a trunk follows the claim of a gateway's last run for three hold times",
            ),
        ])
        .or_else(|| self.misplacement_excuse(host.vlan(), host.mac))
    }

    /// Why the gateways may have a VM in the VLAN until it sends again.
    pub(crate) fn misplacement_excuse(&self, vlan: usize, mac: u8) -> Excuse {
        self.silent.mistaken.contains(&(vlan, mac)).then_some(
            "a broadcast looks like a move if its copy was lost unnoticed, or withheld by a peer whose BFD was still down",
        )
    }

    /// The gateway that `host` takes for the forwarder of a VLAN because of its claims.
    pub(crate) fn adopter(&self, host: usize, vlan: usize) -> Option<usize> {
        let verdicts = self.data_plane(host)?.view.verdicts.as_ref()?;
        let mut adopted = verdicts.values().flat_map(|verdict| &verdict.adopted);
        adopted
            .find(|(_, vids)| vids.contains(site::vids()[vlan]))
            .map(|(by, _)| site::index_of(by))
    }

    /// Why unicast may arrive twice. These are the first of the known holes in `docs/design/failover.md`.
    pub(crate) fn duplicate_excuse(&self, sent: &Sent) -> Excuse {
        let has_at_most =
            |most| sent.is_flooded && sent.copies.iter().all(|copies| usize::from(*copies) <= most);
        let is_near =
            |one: &Move| one.at.abs_diff(sent.at) < self.plan.scaled(Bound::HandOver.ms());
        first([
            (
                has_at_most(self.plan.layout.gateways().len()) && sent.is_relayed,
                "an old forwarder cannot tell that the new one has a copy",
            ),
            (
                has_at_most(2)
                    && self.plan.layout == Layout::Mlag
                    && self.is_external(sent.from)
                    && (sent.is_unmerged || self.forwarders.moves.iter().any(is_near)),
                "the hosts of an MLAG merge a VTEP's copies only while they agree on a DF that they hear",
            ),
        ])
    }

    /// Why a move may leave no takeover record.
    pub(crate) fn record_excuse(&self, one: &Move) -> Excuse {
        let lease = u64::try_from(self.plan.timing().lease.as_nanos()).unwrap();
        let mut moves = self.forwarders.moves.iter().filter(|next| next.vlan == one.vlan);
        moves
            .any(|next| (one.at + 1..one.at + lease).contains(&next.at))
            .then_some("its lease ran out before the control thread saw the workers forward")
    }

    /// Why a host may record one takeover more than it has made.
    pub(crate) fn extra_record_excuse(&self) -> Excuse {
        let drill = u64::try_from(self.plan.timing().drill().as_nanos()).unwrap();
        let drills = || self.plan.faults.iter().filter(|one| one.kind == Kind::Drill);
        let overlap = |one: &Fault, other: &Fault| {
            one.host != other.host && one.begin.abs_diff(other.begin) < drill
        };
        drills().any(|one| drills().any(|other| overlap(one, other))).then_some(
            "a DF that regains its lease cannot know that its silent backup has not forwarded meanwhile",
        )
    }

    /// Why a VLAN may lose frames long after the last fault.
    pub(crate) fn hand_back_excuse(&self) -> Excuse {
        let gap = self.plan.scaled(Bound::HandOver.ms());
        let is_returning = self.restored_at.is_some_and(|at| self.now < at + gap);
        is_returning.then_some("a VLAN that returns to its trunk closes on the adopter first")
    }

    pub(crate) fn is_probed(&self) -> bool {
        let gateways = || self.plan.layout.gateways();
        let reports =
            |one| gateways().all(|other| other == one || !self.is_partitioned(one, other));
        gateways().all(|one| self.has_trunk(one) && self.has_underlay(one) && reports(one))
    }
}
