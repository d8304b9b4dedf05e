//! Reports this host's multicast groups to the switches and routers of a link: the host side of IGMP (RFC 3376 sections
//! 5 and 7.2) and of MLD (RFC 3810 sections 6 and 8.2).
//!
//! The groups are the flood groups of bridges, and the solicited-node groups of our IPv6 addresses. A snooping switch
//! forwards neither to a port without a member (RFC 4541).
//!
//! A report is never suppressed because another member has sent one: a snooping switch needs a report on each port.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use bridge_model::topology::IpFamily;
use bridge_model::types::{MacAddr, UnderlayId};
use wire::membership::{Query, Record, Reporter, Version};
use wire::neighbor::solicited_node;

use super::net::{Link, LinkKey, Owner};
use super::random::Random;
use super::{Machine, Timer};

/// How many times a join or a leave is reported, unless the querier requests more.
const REPORTS: u8 = 3;
/// The unsolicited report interval (RFC 3376 section 8.11).
const REPEAT: Duration = Duration::from_secs(1);
/// All groups are joined again at least this often, for a switch that snoops on a link without a querier.
const REFRESH: Duration = Duration::from_secs(60);
/// How long an older querier counts as present after its last general query (section 8.12).
const OLDER_QUERIER: Duration = Duration::from_secs(260);
/// Maximum number of frames per burst; `PAUSE` follows each burst. Older versions need one frame per group, and
/// thousands at once would overrun the queue to the workers and the switch's CPU.
const BURST: usize = 16;
const PAUSE: Duration = Duration::from_millis(10);

/// The groups of one IP version on one link.
#[derive(Clone, Debug, Default)]
pub(super) struct Membership {
    groups: BTreeSet<IpAddr>,
    /// Groups that were joined or left, with the number of reports to come.
    changes: BTreeMap<IpAddr, u8>,
    repeat_at: Option<Duration>,
    refresh_at: Option<Duration>,
    /// The time at which to answer a pending general query.
    answer_at: Option<Duration>,
    /// The times at which to answer pending group-specific queries.
    answers_at: BTreeMap<IpAddr, Duration>,
    /// The records to send next. One record per group bounds the size, however many queries arrive.
    outbox: BTreeMap<IpAddr, Record>,
    paused_until: Duration,
    /// Until when a querier of each older version counts as present.
    queriers: BTreeMap<Version, Duration>,
    robustness: u8,
}

impl Membership {
    fn set_groups(&mut self, now: Duration, groups: BTreeSet<IpAddr>) {
        let reports = self.robustness.max(REPORTS);
        for group in self.groups.symmetric_difference(&groups) {
            self.outbox.remove(group);
            self.answers_at.remove(group);
            if groups.contains(group) || is_ours_to_leave(*group) {
                self.changes.insert(*group, reports);
                self.repeat_at = Some(now);
            } else {
                self.changes.remove(group);
            }
        }
        self.groups = groups;
    }

    fn query(&mut self, now: Duration, query: &Query, random: &mut Random) {
        if query.version == Version::IgmpV3MldV2 {
            self.robustness = query.robustness;
        } else if query.group.is_none() {
            self.queriers.insert(query.version, now + OLDER_QUERIER);
        }
        // Answer within the first half of the response time, which leaves the rest for sending many reports.
        let at = now + random.share(query.max_response, 0..=50);
        match query.group {
            _ if self.groups.is_empty() || self.answer_at.is_some_and(|sooner| sooner <= at) => {}
            None => self.answer_at = Some(at),
            // A report for all sources also answers a source-specific query.
            Some(group) if self.groups.contains(&group) => {
                let pending = self.answers_at.entry(group).or_insert(at);
                *pending = at.min(*pending);
            }
            Some(_) => {}
        }
    }

    fn due(&self) -> Option<Duration> {
        let sending = (!self.outbox.is_empty()).then_some(self.paused_until);
        let timers = [self.repeat_at, self.refresh_at, self.answer_at, sending];
        timers.into_iter().flatten().chain(self.answers_at.values().copied()).min()
    }

    /// The frames that are due.
    fn tick(&mut self, now: Duration, reporter: Reporter, random: &mut Random) -> Vec<Vec<u8>> {
        let has_come = |at: &mut Duration| *at <= now;
        let mut asked: Vec<IpAddr> =
            self.answers_at.extract_if(.., |_, at| *at <= now).map(|(group, _)| group).collect();
        if self.answer_at.take_if(has_come).is_some() {
            asked.extend(&self.groups);
        }
        for group in asked {
            self.outbox.entry(group).or_insert(Record::Member);
        }
        if self.refresh_at.take_if(has_come).is_some() {
            self.outbox.extend(self.groups.iter().map(|group| (*group, Record::Join)));
        }
        if self.repeat_at.take_if(has_come).is_some() {
            self.repeat_changes(now);
        }
        if self.refresh_at.is_none() && self.changes.is_empty() && !self.groups.is_empty() {
            self.refresh_at = Some(now + random.share(REFRESH, 80..=100));
        }
        if now < self.paused_until { Vec::new() } else { self.send(now, reporter) }
    }

    fn repeat_changes(&mut self, now: Duration) {
        for (group, left) in &mut self.changes {
            let record = if self.groups.contains(group) { Record::Join } else { Record::Leave };
            self.outbox.insert(*group, record);
            *left = left.saturating_sub(1);
        }
        self.changes.retain(|_, left| *left > 0);
        self.repeat_at = (!self.changes.is_empty()).then_some(now + REPEAT);
    }

    /// Builds one burst of frames from the outbox, in the version of the oldest querier.
    fn send(&mut self, now: Duration, reporter: Reporter) -> Vec<Vec<u8>> {
        self.queriers.retain(|_, until| now < *until);
        let version = self.queriers.keys().next().copied().unwrap_or(reporter.version);
        let reporter = Reporter { version, ..reporter };
        let per_frame = reporter.records_per_frame();
        let records: Vec<(IpAddr, Record)> =
            std::iter::from_fn(|| self.outbox.pop_first()).take(BURST * per_frame).collect();
        if !records.is_empty() {
            self.paused_until = now + PAUSE;
        }
        records.chunks(per_frame).filter_map(|records| reporter.frame(records)).collect()
    }
}

/// Whether to send a leave for a group. A solicited-node group is left to time out, because the kernel, which shares
/// our MAC, may have joined it too.
fn is_ours_to_leave(group: IpAddr) -> bool {
    !matches!(group, IpAddr::V6(group) if solicited_node(group) == group)
}

impl Machine {
    /// Joins and leaves groups according to a new table. A link that was down, or has a new MAC, joins all its groups
    /// again.
    pub(super) fn adopt_groups(
        &mut self,
        now: Duration,
        table: &UnderlayTable,
        old_links: &BTreeMap<LinkKey, Link>,
    ) {
        let mut old = std::mem::take(&mut self.memberships);
        for link in self.net.links.iter().filter(|link| link.has_carrier) {
            let old_link = old_links.get(&link.key).filter(|old| old.mac == link.mac);
            let solicited = link.addresses.iter().filter_map(|net| match net.addr() {
                IpAddr::V6(ip) if link.owner == Owner::Us => Some(IpAddr::V6(solicited_node(ip))),
                _ => None,
            });
            let flooded = table.groups.joined.iter().filter(|(on, _)| *on == link.id);
            let groups = flooded.map(|(_, group)| *group).chain(solicited);
            for family in [IpFamily::V4, IpFamily::V6] {
                let known = old_link.and_then(|old_link| old.remove(&(old_link.id, family)));
                let mut membership = known.unwrap_or_default();
                let of_family = groups.clone().filter(|group| IpFamily::of(group) == family);
                membership.set_groups(now, of_family.collect());
                self.memberships.insert((link.id, family), membership);
            }
        }
    }

    /// Reports all groups of a link at once, instead of at the next refresh.
    pub(super) fn rejoin_groups(&mut self, now: Duration, link: UnderlayId) {
        for (_, membership) in self.memberships.iter_mut().filter(|((on, _), _)| *on == link) {
            membership.refresh_at = Some(now);
        }
        self.schedule_memberships();
    }

    pub(super) fn schedule_memberships(&mut self) {
        for ((link, family), membership) in &self.memberships {
            self.schedule.set(Timer::Membership(*link, *family), membership.due());
        }
    }

    pub(super) fn handle_query(
        &mut self,
        now: Duration,
        key: (UnderlayId, IpFamily),
        query: &Query,
    ) {
        let Some(membership) = self.memberships.get_mut(&key) else { return };
        membership.query(now, query, &mut self.random);
        self.schedule.set(Timer::Membership(key.0, key.1), membership.due());
    }

    pub(super) fn membership_tick(
        &mut self,
        now: Duration,
        link: UnderlayId,
        family: IpFamily,
    ) -> Option<Duration> {
        let reporter = reporter(self.net.link(link)?, family);
        let membership = self.memberships.get_mut(&(link, family))?;
        for frame in membership.tick(now, reporter, &mut self.random) {
            self.net.send(link, frame);
        }
        membership.due()
    }

    /// Leaves the flood groups, as many as one burst holds on each link. The others time out.
    pub(super) fn leave_groups(&mut self, now: Duration) {
        for ((link, family), membership) in &mut self.memberships {
            let Some(reporter) = self.net.link(*link).map(|link| reporter(link, *family)) else {
                continue;
            };
            membership.set_groups(now, BTreeSet::new());
            membership.repeat_changes(now);
            for frame in membership.send(now, reporter) {
                self.net.send(*link, frame);
            }
        }
    }
}

fn reporter(link: &Link, family: IpFamily) -> Reporter {
    let address = match family {
        IpFamily::V4 => {
            let any = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
            link.source_for(any).unwrap_or(any)
        }
        IpFamily::V6 => IpAddr::V6(link_local(link.mac)),
    };
    Reporter { mac: link.mac, address, mtu: link.mtu, version: Version::IgmpV3MldV2 }
}

/// Derives the link-local address from a MAC (RFC 4291 appendix A). MLD reports must come from one, or routers discard
/// them (RFC 3810 section 5.2.13). Reports get no reply.
const fn link_local(mac: MacAddr) -> Ipv6Addr {
    let [a, b, c, d, e, f] = mac.octets();
    let word = u16::from_be_bytes;
    Ipv6Addr::new(0xfe80, 0, 0, 0, word([a ^ 2, b]), word([c, 0xff]), word([0xfe, d]), word([e, f]))
}
