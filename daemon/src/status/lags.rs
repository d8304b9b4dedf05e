//! Conditions of LAGs and their unused members.

use std::collections::BTreeSet;

use bridge_model::lacp::Mode;
use bridge_model::topology::{Kind, Lag, ObjectRef};
use bridge_model::types::Name;
use protocols::lacp::{GroupView, Hold, MemberView, WhyNot};

use crate::state::conditions::{Condition, Reason};
use crate::state::{Shared, SiteView};

/// Remedy for an unused member of a static LAG. The default remedy is about LACP.
const STATIC_REMEDY: &str =
    "See the message for the cause. Plug in the cable, or enable that port on the switch.";

/// A LAG member that carries no traffic.
#[derive(Clone, Debug)]
pub(super) struct LeftOut {
    pub(super) lag: Name,
    pub(super) interface: Name,
    pub(super) why: WhyNot,
}

/// Adds, for each LAG, conditions for its LACP partner or the lack of one, and for its unused members.
pub(super) fn conditions(
    shared: &Shared,
    site: &SiteView,
    dead: &BTreeSet<&Name>,
    list: &mut Vec<Condition>,
) {
    for (name, view) in &shared.protocols.get().lags {
        let object = ObjectRef::new(Kind::Lag, name).to_string();
        // With no link in use, the condition of the trunk or underlay link reports that it is down.
        if let Some(partner) = view.partner.filter(|_| view.distributing > 0) {
            let (used, all) = (view.distributing, view.members.len());
            let is_shared = site.tables.lags.iter().any(|lag| lag.name == *name && lag.is_shared);
            let whose = if is_shared { " of this host" } else { "" };
            let message = format!("{used} of {all} links{whose} are in use, to {partner}");
            list.push(Condition::new(Reason::LagPartner, object.clone(), message));
        }
        if let Some(lag) = site.topology.lags.get(name).filter(|lag| lag.members.len() > 1)
            && view.members.iter().any(MemberView::has_slow_partner)
        {
            list.push(Condition::new(
                Reason::LagPartnerSlow,
                object.clone(),
                slow_partner(lag, dead),
            ));
        }
        if let Some(message) = without_lacp(view, site) {
            list.push(Condition::new(Reason::LagWithoutLacp, object.clone(), message));
        }
        if let Some(message) = unwanted_lacp(view, site) {
            list.push(Condition::new(Reason::LagHearsLacp, object.clone(), message));
        }
        let out = left_out(name, view, site).into_iter();
        let out: Vec<_> = out.map(|out| format!("{}: {}", out.interface, out.why)).collect();
        if !out.is_empty() {
            let remedy = peer_remedy(shared, view)
                .or_else(|| (view.mode == Mode::Static).then(|| STATIC_REMEDY.to_owned()));
            let condition = Condition::new(Reason::LagMemberOut, object, out.join("; "));
            list.push(Condition { remedy, ..condition });
        }
    }
}

/// The message of `LAG_PARTNER_SLOW`. Nothing shows whether the links of a `dead` host have kept their carrier.
fn slow_partner(lag: &Lag, dead: &BTreeSet<&Name>) -> String {
    let risk = lag.hosts().into_iter().find(|host| dead.contains(host)).map_or_else(
        || "a host that hangs with carrier loses frames for 90 s".to_owned(),
        |host| format!("if {host} hangs with carrier, its flows are lost for 90 s, or until its switch ports are shut"),
    );
    format!("the switch uses the long LACP time-out: {risk}")
}

/// The message of `LINK_DOWN` for a trunk or underlay link on `lag`.
pub(super) fn down_message(lag: &Name) -> String {
    format!("no link of LAG {lag} is in use")
}

/// Returns the remedy for the first member without carrier, if its peer is a program instead of a cable.
pub(super) fn peer_remedy(shared: &Shared, view: &GroupView) -> Option<String> {
    let interfaces = shared.interfaces.all();
    let mut members = view.members.iter().filter_map(|member| interfaces.get(member.interface));
    members.find(|interface| !interface.is_up())?.peer_remedy()
}

fn without_lacp(view: &GroupView, site: &SiteView) -> Option<String> {
    if let Some(member) = view.fallback {
        let name = &site.view.interface(member)?.name;
        return Some(format!("no LACP partner answers, so {name} carries all traffic"));
    }
    let (used, all) = (view.distributing, view.members.len());
    (view.mode == Mode::Static && used > 0)
        .then(|| format!("{used} of {all} links of this static LAG are in use"))
}

fn unwanted_lacp(view: &GroupView, site: &SiteView) -> Option<String> {
    let members = view.members.iter().filter(|member| member.hears_unwanted_lacp);
    let interfaces = members.filter_map(|member| site.view.interface(member.interface));
    let names: Vec<&str> = interfaces.map(|interface| interface.name.as_str()).collect();
    (!names.is_empty())
        .then(|| format!("the LAG is static, and LACPDUs arrive on {}", names.join(", ")))
}

/// Whether a member is left out because the host is drained.
pub(super) fn is_drained(member: &MemberView) -> bool {
    member.why_not == Some(WhyNot::Held(Hold::Draining))
}

/// Returns the members that `LAG_MEMBER_OUT` reports, grouped by LAG.
pub(super) fn all_left_out(shared: &Shared, site: &SiteView) -> Vec<LeftOut> {
    let seen = shared.protocols.get();
    seen.lags.iter().flat_map(|(lag, view)| left_out(lag, view, site)).collect()
}

fn left_out(lag: &Name, view: &GroupView, site: &SiteView) -> Vec<LeftOut> {
    let members = view.members.iter().filter(|member| !is_drained(member)).filter_map(|member| {
        let why = member.why_not?;
        let interface = site.view.interface(member.interface)?.name.clone();
        Some(LeftOut { lag: lag.clone(), interface, why })
    });
    members.collect()
}
