//! The service `GatewayLags`.

use std::sync::Arc;

use bridge_model::lacp::Mode;
use bridge_model::text::Shortened;
use bridge_model::topology::{Binding, Kind, Lag, ObjectRef};
use cluster::api::not_found;
use proto::v1;
use proto::v1::gateway_lags_server::GatewayLags;
use proto::v1::lag_member_status::State;
use protocols::lacp::{GroupView, MemberView, WhyNot};
use tonic::{Request, Response, Status};
use wire::lacpdu::Participant;

use crate::state::{Shared, SiteView};

/// Reports the state of this host's LAGs.
#[derive(Debug)]
pub struct LagService {
    shared: Arc<Shared>,
}

impl LagService {
    pub fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }
}

#[tonic::async_trait]
impl GatewayLags for LagService {
    async fn list_lags(
        &self,
        request: Request<v1::ListLagsRequest>,
    ) -> Result<Response<v1::ListLagsResponse>, Status> {
        let wanted = request.get_ref().lag.as_str();
        let wanted = wanted.strip_prefix("lags/").unwrap_or(wanted);
        let (site, seen) = (self.shared.site(), self.shared.protocols.get());
        let view = |lag: &Lag| seen.lags.iter().find(|(name, _)| *name == lag.name);
        let lags: Vec<_> = site
            .topology
            .lags
            .values()
            .filter(|lag| wanted.is_empty() || lag.name.as_str() == wanted)
            .filter(|lag| lag.hosts().contains(&site.view.host))
            .map(|lag| status(&site, lag, view(lag).map(|(_, group)| group)))
            .collect();
        if lags.is_empty() && !wanted.is_empty() {
            return Err(not_found(&format!("LAG {} on this host", Shortened(wanted))).into());
        }
        Ok(Response::new(v1::ListLagsResponse { lags, revision: site.revision.0 }))
    }
}

fn status(site: &SiteView, lag: &Lag, group: Option<&GroupView>) -> v1::LagStatus {
    let trunk = site.topology.trunk_on_lag(&lag.name);
    let has_link =
        site.underlay_links().iter().any(|link| link.attachment.lag() == Some(&lag.name));
    let (here, elsewhere): (Vec<&Binding>, Vec<&Binding>) =
        lag.members.iter().partition(|link| link.host == site.view.host);
    let member = |link: &Binding| {
        let id = site.view.interface_id(&link.interface);
        let running = group.and_then(|group| {
            let member = group.members.iter().find(|member| Some(member.interface) == id)?;
            Some(member_status(group, member))
        });
        let reason = match (trunk, id) {
            (None, _) if !has_link => "no trunk or underlay link uses the LAG",
            (_, None) => "this host has no such interface",
            _ if has_link => "the LAG is starting",
            _ => "the trunk is administratively down",
        };
        let idle = || v1::LagMemberStatus {
            state: State::Down.into(),
            reason: reason.to_owned(),
            ..Default::default()
        };
        let interface = link.interface.to_string();
        v1::LagMemberStatus { interface, ..running.unwrap_or_else(idle) }
    };
    let partner = group.and_then(|group| group.partner);
    v1::LagStatus {
        name: ObjectRef::new(Kind::Lag, &lag.name).to_string(),
        trunk: trunk.map_or_default(|trunk| trunk.name.to_string()),
        up: group.is_some_and(|group| group.distributing > 0),
        lacp: lag.lacp.mode.name().to_owned(),
        min_links: lag.lacp.min_links.get().into(),
        members: here.into_iter().map(member).collect(),
        other_members: elsewhere.iter().map(ToString::to_string).collect(),
        partner_system_id: partner.map_or_default(|it| it.system.mac.to_string()),
    }
}

/// Returns the status of a LAG member that the protocol thread runs. The caller fills in the interface name.
fn member_status(group: &GroupView, member: &MemberView) -> v1::LagMemberStatus {
    let state = match member.why_not {
        None if group.fallback == Some(member.interface) => State::Individual,
        None => State::Bundled,
        Some(WhyNot::LinkDown) => State::Down,
        Some(WhyNot::NotHeard | WhyNot::Joining) => State::Negotiating,
        Some(WhyNot::Held(_) | WhyNot::Spare { .. } | WhyNot::TooFewLinks { .. }) => State::Standby,
        Some(
            WhyNot::Silent
            | WhyNot::NoPartner
            | WhyNot::OwnSystem
            | WhyNot::OtherPartner { .. }
            | WhyNot::NotMatched
            | WhyNot::PartnerNotInSync,
        ) => State::Suspended,
    };
    let speaks_lacp = group.mode != Mode::Static;
    v1::LagMemberStatus {
        interface: String::new(),
        state: state.into(),
        reason: member.why_not.map_or_default(|why| why.to_string()),
        actor: speaks_lacp.then(|| lacp_port(member.actor)),
        partner: member.partner.filter(|_| speaks_lacp).map(lacp_port),
        lacpdus_sent: member.counters.sent,
        lacpdus_received: member.counters.received,
        timeouts: member.counters.expired,
    }
}

fn lacp_port(port: Participant) -> v1::LacpPort {
    v1::LacpPort {
        system_id: port.system.mac.to_string(),
        system_priority: port.system.priority.into(),
        key: port.key.into(),
        port_number: port.port.number.into(),
        port_priority: port.port.priority.into(),
        state: port.state.0.into(),
    }
}
