//! Builds the event log entries of the control thread.

use std::time::Duration;

use bridge_model::compile::{HostView, Link};
use bridge_model::text::Readable;
use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::Name;
use failover::gateway::StepBack;
use protocols::lacp::{Hold, WhyNot};
use rte_rs::LinkState;

use crate::drivers::events::format_vlans;
use crate::drivers::protocols::{MemberChange, Report};
use crate::state::SiteView;
use crate::state::conditions::{Condition, Ended, Severity};
use crate::state::events::{Detail, Event, EventType};
use crate::state::interface::Interface;
use crate::state::peers;
use crate::state::protocols::diagnostic_text;
use crate::state::takeovers::Takeover;
use crate::status::HOST;

/// Returns the ports on an interface or LAG, and the LAG that an interface is a member of.
fn users(site: &SiteView, name: &Name) -> Vec<String> {
    let mut users = Vec::new();
    for port in &site.ports {
        let is_member = port.members.contains(name);
        if is_member {
            users.push(ObjectRef::new(Kind::Lag, &port.interface).to_string());
        }
        if is_member || port.interface == *name {
            users.push(port.object().to_string());
        }
    }
    // A LAG without a trunk has no port.
    if users.is_empty()
        && let Some(link) = site.links_on_lag_member(name).next()
    {
        users.push(ObjectRef::new(Kind::Lag, link.attachment.name()).to_string());
    }
    users
}

pub(super) fn link_event(interface: &Interface, state: LinkState, site: &SiteView) -> Event {
    let name = &interface.name;
    let (what, severity, text) = match state {
        LinkState::Up => (EventType::LinkUp, Severity::Info, "link is up"),
        // A VM shutting down is not a fault.
        LinkState::Down if interface.is_vm() => {
            (EventType::LinkDown, Severity::Info, "link is down")
        }
        LinkState::Down => (EventType::LinkDown, Severity::Warning, "link is down"),
        LinkState::Removed => (EventType::LinkGone, Severity::Error, "the device is not there"),
    };
    let users = users(site, name);
    let message =
        if users.is_empty() { text.to_owned() } else { format!("{text} ({})", users.join(", ")) };
    Event::new(what, format!("interfaces/{name}"), message).severity(severity).related(users)
}

/// Converts a protocol thread report to an event, unless `view` already reflects it.
pub(super) fn report_event(report: &Report, site: &SiteView, view: &HostView) -> Option<Event> {
    let lag = |what, name: &Name, message: &str| {
        Event::new(what, ObjectRef::new(Kind::Lag, name).to_string(), message)
            .related(users(site, name))
    };
    Some(match report {
        Report::PeerDown { name, diagnostic } => {
            // The peer may have been removed from the site in the meantime.
            site.tables.underlay.peers.iter().find(|peer| peer.name == *name)?;
            let is_expected = peers::is_admin_down(&site.topology, name);
            let message = match diagnostic_text(*diagnostic) {
                "" => "tunnel is down".to_owned(),
                why => format!("tunnel is down: {why}"),
            };
            Event::new(EventType::TunnelDown, peer(site, name), message).severity(if is_expected {
                Severity::Info
            } else {
                Severity::Error
            })
        }
        Report::PeerUp { name } if view.peers_down.contains(name) => {
            Event::new(EventType::TunnelUp, peer(site, name), "tunnel is up")
        }
        Report::Uplink(Link::Up, why) => {
            let message = match why {
                StepBack::Underlay | StepBack::Outdone => {
                    "this host reaches a peer on the underlay again"
                }
                StepBack::LastResort => "this host can forward VLANs again",
            };
            Event::new(EventType::Reconnected, HOST, message)
        }
        Report::Uplink(Link::Down, why) => {
            let message = match why {
                StepBack::Underlay => "this host reaches no peer on the underlay",
                StepBack::Outdone => {
                    "this host reaches no peer for VLANs that another gateway can serve"
                }
                StepBack::LastResort => {
                    "this host steps back: its controller is down, or it lacks VLANs of the site"
                }
            };
            Event::new(EventType::Isolated, HOST, message).severity(Severity::Warning)
        }
        Report::Lag { name, link: Link::Up } => lag(EventType::LagUp, name, "LAG is up"),
        Report::Lag { name, link: Link::Down } => {
            lag(EventType::LagDown, name, "LAG is down: no LAG member is in use")
                .severity(Severity::Warning)
        }
        Report::LagMember { name, interface, change } => {
            let member = &view.interface(*interface)?.name;
            let (what, severity, message) = describe_member_change(member, *change);
            let mut event = lag(what, name, &message).severity(severity);
            event.related.push(format!("interfaces/{member}"));
            event
        }
        Report::PeerUp { .. }
        | Report::AvoidedLinks { .. }
        | Report::PathMtu { .. }
        | Report::PeerRevision { .. }
        | Report::Conflict(_) => return None,
    })
}

fn describe_member_change(member: &Name, change: MemberChange) -> (EventType, Severity, String) {
    match change {
        MemberChange::Joined => {
            (EventType::LagJoined, Severity::Info, format!("{member} is in use"))
        }
        MemberChange::Left(None) => {
            (EventType::LagLeft, Severity::Info, format!("{member} is no longer a member"))
        }
        MemberChange::Left(Some(why)) => {
            let is_planned = matches!(why, WhyNot::Held(Hold::Draining) | WhyNot::Spare { .. });
            let severity = if is_planned { Severity::Info } else { Severity::Warning };
            (EventType::LagLeft, severity, format!("{member} is no longer in use: {why}"))
        }
    }
}

fn peer(site: &SiteView, name: &Name) -> String {
    let kind = if site.topology.tunnels.contains_key(name) { Kind::Tunnel } else { Kind::Host };
    ObjectRef::new(kind, name).to_string()
}

pub(super) fn takeover_event(takeover: &Takeover) -> Event {
    let Takeover { gateway, vids, from, had_failed, gap, .. } = takeover;
    let (what, severity, how) = if *had_failed {
        (EventType::Failover, Severity::Warning, "failed")
    } else {
        (EventType::Switchover, Severity::Info, "handed over")
    };
    let message = format!(
        "took over from {from}, which {how}, with a gap of at most {}: {}",
        Readable(*gap),
        format_vlans(vids)
    );
    Event::new(what, ObjectRef::new(Kind::GatewayBridge, gateway).to_string(), message)
        .severity(severity)
        .related([ObjectRef::new(Kind::Host, from).to_string()])
        .detail(Detail::Takeover(Box::new(takeover.clone())))
}

pub(super) fn fenced_event(longest_stall: Option<Duration>) -> Event {
    let stall = longest_stall
        .map(|stall| format!(" (longest stall of its heartbeats: {})", Readable(stall)));
    let message = format!(
        "this host has lost its leases, and cannot forward until the next assignment{}",
        stall.unwrap_or_default()
    );
    Event::new(EventType::Fenced, HOST, message).severity(Severity::Warning)
}

pub(super) fn raised_event(condition: &Condition) -> Event {
    let Condition { reason, object, message, cause, .. } = condition;
    let cause = cause.as_ref().map_or_else(String::new, |cause| {
        format!(" (cause: {} on {})", cause.reason.word(), cause.object)
    });
    Event::new(EventType::ConditionRaised, object, format!("{}: {message}{cause}", reason.word()))
        .severity(condition.severity)
        .detail(Detail::Condition(*reason))
}

pub(super) fn cleared_event(Ended { reason, object, lasted }: &Ended) -> Event {
    // Conditions are evaluated once a second, so round to whole seconds.
    let lasted = Readable(Duration::from_secs(lasted.as_secs().max(1)));
    Event::new(
        EventType::ConditionCleared,
        object,
        format!("{} is over after {lasted}", reason.word()),
    )
    .detail(Detail::Condition(*reason))
}
