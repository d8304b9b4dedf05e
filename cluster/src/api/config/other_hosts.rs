//! Has a change checked by the other hosts that it concerns, since only a host knows its own interfaces.
//!
//! Their findings are notes and never refusals: a host that is down or over a limit must not block the change that
//! repairs it.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use bridge_model::replicated::{
    Action, ApiRole, Author, Change, Edit, Member, MemberRole, Object, ObjectChange, Presence,
    Replicated,
};
use bridge_model::text::abridge;
use bridge_model::topology::{Topology, TrunkPort};
use bridge_model::types::Name;
use cluster_security::Caller;
use futures_util::future::join_all;
use prost::Message as _;
use prost::bytes::Bytes;
use proto::failure::Failure;
use proto::limits::RELAYED_REQUEST_BYTES;
use proto::resource;
use proto::v1::{self, ErrorReason};
use tokio::time::timeout;

use super::super::{Backend, LocalHost};
use super::in_background;
use crate::host::{Call, SILENCE};

const CHECK_ON_HOST: &str = "/sluice.v1.GatewayChanges/CheckOnHost";
/// Timeout for a host's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a lagging host to reach the revision that the change is based on.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of hosts asked about one change.
const MAX_HOSTS: usize = 16;
/// Maximum number of hosts named in a note.
const LISTED_MAX: usize = 5;

/// The hosts to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum Reach {
    /// Hosts that the changed hosts, LAGs, trunks and access ports name. Commits of bridges and VLAN links, which
    /// orchestrators make at a high rate, then wait for no other host.
    Named,
    /// Also hosts that carry a changed bridge, VLAN link, gateway bridge, zone or tunnel.
    Affected,
}

/// Returns the notes that other hosts add to `known`, the notes of this one. The tuple holds the present state, the
/// site after the change, and the changed objects.
pub(in crate::api) async fn notes_of_other_hosts(
    backend: &dyn Backend,
    (state, site, changes): (&Replicated, &Topology, &[ObjectChange]),
    reach: Reach,
    known: &[String],
) -> Vec<String> {
    let own = backend.options();
    let hosts = concerned_hosts(site, changes, reach);
    let members: Vec<&Member> = (hosts.iter().filter(|host| **host != own.name))
        .filter_map(|host| state.members.by_name(host))
        .filter(|member| member.role != MemberRole::Witness)
        .collect();
    if members.is_empty() {
        return Vec::new();
    }
    let request = request(state, changes, own.role == MemberRole::Witness);
    if request.len() > RELAYED_REQUEST_BYTES {
        return vec![unchecked(&members, "the change is too large to pass on")];
    }
    let (asked, skipped) = members.split_at(members.len().min(MAX_HOSTS));
    let calls: Vec<_> = asked.iter().map(|member| ask(backend, member, request.clone())).collect();
    let mut seen: HashSet<String> = known.iter().map(|note| without_hosts(note)).collect();
    let mut notes = Vec::new();
    for (member, answer) in asked.iter().zip(join_all(calls).await) {
        let name = &member.name;
        match answer {
            Ok(answer) if answer.refusal.is_empty() => {
                let new = answer.notes.into_iter().filter(|note| seen.insert(without_hosts(note)));
                notes.extend(new.map(|note| format!("{note} (checked on {name})")));
            }
            Ok(answer) => notes.push(format!("{name} cannot run this change: {}", answer.refusal)),
            Err(why) => notes.push(unchecked(&[*member], &why)),
        }
    }
    if !skipped.is_empty() {
        notes.push(unchecked(skipped, &format!("only {MAX_HOSTS} hosts are asked")));
    }
    notes
}

fn request(state: &Replicated, changes: &[ObjectChange], site_notes: bool) -> Bytes {
    let kept = changes.iter().filter_map(|change| change.after.as_ref());
    let removed = changes.iter().filter(|change| change.after.is_none());
    let request = v1::CheckOnHostRequest {
        revision: state.revision.0,
        resources: kept.map(v1::Resource::from).collect(),
        removed: removed.map(|change| change.object.to_string()).collect(),
        site_notes,
        activity_only: false,
    };
    request.encode_to_vec().into()
}

/// Returns a host's answer, or the reason why there is none.
pub(super) async fn ask(
    backend: &dyn Backend,
    member: &Member,
    request: Bytes,
) -> Result<v1::CheckOnHostResponse, String> {
    let no_answer = || "it does not answer".to_owned();
    if backend.reports().get(&member.name).is_none_or(|heard| heard.age >= SILENCE) {
        return Err(no_answer());
    }
    // The request carries a change that this member has already authorised.
    let caller = Caller::new("change check", ApiRole::Provisioner);
    let call = Call { caller, method: CHECK_ON_HOST.to_owned(), request };
    let answer = timeout(ANSWER_TIMEOUT, backend.relay(member, call)).await;
    let answer =
        answer.map_err(|_| no_answer())?.map_err(|status| {
            match Failure::from_status(&status).map(|failure| failure.reason) {
                Some(ErrorReason::MemberUnreachable) => no_answer(),
                Some(ErrorReason::UpgradeRequired) => "its release is too old for that".to_owned(),
                _ => status.message().to_owned(),
            }
        })?;
    v1::CheckOnHostResponse::decode(answer)
        .map_err(|error| format!("its answer cannot be read: {error}"))
}

fn unchecked(members: &[&Member], why: &str) -> String {
    let names = abridge(members.iter().map(|member| member.name.as_str()), LISTED_MAX);
    format!("unchecked on {names}: {why}")
}

/// Returns a note without the other hosts that it names. Two hosts report a fault between them in mirror image, and one
/// of those notes is enough.
fn without_hosts(note: &str) -> String {
    let words = note.split(' ').enumerate();
    let kept = words.filter(|(index, word)| *index == 0 || !word.starts_with("hosts/"));
    kept.map(|(_, word)| word).collect::<Vec<_>>().join(" ")
}

/// Returns the hosts that run the changed objects in `site`, the result of the change.
fn concerned_hosts(site: &Topology, changes: &[ObjectChange], reach: Reach) -> BTreeSet<Name> {
    let of_trunk = |trunk: &TrunkPort| -> Vec<Name> {
        site.links_of_trunk(trunk).iter().map(|link| link.host.clone()).collect()
    };
    let index = site.index();
    let mut hosts: BTreeSet<Name> = BTreeSet::new();
    let [mut bridges, mut gateways, mut zones]: [BTreeSet<&Name>; 3] = Default::default();
    for object in changes.iter().filter_map(|it| it.after.as_ref().or(it.before.as_ref())) {
        match object.bare() {
            Object::Host(host) => hosts.extend([host.name.clone()]),
            Object::Lag(lag) => hosts.extend(lag.hosts().into_iter().cloned()),
            Object::Trunk(trunk) => hosts.extend(of_trunk(trunk)),
            Object::AccessPort(port) => hosts.extend(port.binding.iter().map(|it| it.host.clone())),
            Object::Bridge(bridge) => bridges.extend([&bridge.name]),
            Object::StaticMac(entry) => bridges.extend([&entry.key.bridge]),
            Object::GatewayBridge(gateway) => gateways.extend([&gateway.name]),
            Object::VlanLink(link) => gateways.extend([&link.key.gateway_bridge]),
            Object::TunnelZone(zone) => zones.extend([&zone.name]),
            Object::Tunnel(tunnel) => zones.extend([&tunnel.zone]),
            _ => {}
        }
    }
    if reach == Reach::Named {
        return hosts;
    }
    for bridge in bridges {
        hosts.extend(index.port_hosts(bridge).cloned());
        gateways.extend(index.links_of_bridge(bridge).map(|link| &link.gateway_bridge));
    }
    let trunks = site.trunks.values().filter(|trunk| gateways.contains(&trunk.gateway_bridge));
    hosts.extend(trunks.flat_map(of_trunk));
    let zones = zones.into_iter().filter_map(|zone| site.tunnel_zones.get(zone));
    hosts.extend(zones.flat_map(|zone| &zone.hosts).cloned());
    hosts
}

/// Checks another member's change on this host.
pub(super) async fn check_here(
    backend: &dyn Backend,
    host: &dyn LocalHost,
    request: v1::CheckOnHostRequest,
) -> Result<v1::CheckOnHostResponse, Failure> {
    if request.activity_only {
        return Ok(v1::CheckOnHostResponse { activity: host.activity(), ..Default::default() });
    }
    let (revision, site_notes) = (request.revision, request.site_notes);
    let mut states = backend.follow();
    // If this host stays behind, the change is tried on the site that it has.
    let caught_up = states.wait_for(|state| state.revision.0 >= revision);
    drop(timeout(CATCH_UP_TIMEOUT, caught_up).await);
    // The asking member has dealt with owners and with a pending confirmation.
    let state = Replicated { pending_confirm: None, ..Replicated::clone(&backend.state()) };
    let author = Author { force: true, ..Author::default() };
    let preview = move || {
        let action = Action::Change(Change { edits: edits(&request)?, ..Change::default() });
        state.preview(&action, &author).map_err(|refusal| Failure::from(&refusal))
    };
    let (site, _) = in_background(preview).await??;
    let verdict =
        if site_notes { host.check_owned(site).await } else { host.check_for_member(site).await };
    let transient = [ErrorReason::Overloaded, ErrorReason::Stopping];
    match verdict {
        Ok(notes) => Ok(v1::CheckOnHostResponse { notes, ..Default::default() }),
        Err(failure) if transient.contains(&failure.reason) => Err(failure),
        Err(failure) => {
            Ok(v1::CheckOnHostResponse { refusal: failure.message, ..Default::default() })
        }
    }
}

fn edits(request: &v1::CheckOnHostRequest) -> Result<Vec<Edit>, Failure> {
    let mut edits = Vec::new();
    for name in &request.removed {
        edits
            .push(Edit::Remove { object: resource::object("removed", name)?, allow_missing: true });
    }
    for wire in &request.resources {
        edits.push(Edit::Put(resource::read("resources", wire)?, Presence::Any));
    }
    Ok(edits)
}

#[cfg(test)]
mod tests {
    use bridge_model::site;

    use super::*;

    const SITE: &str = "\
gatewayBridges: [{name: gw}]
trunks: [{name: t-a, gatewayBridge: gw, host: a, interface: e}, {name: t-b, gatewayBridge: gw, lag: l}]
lags: [{name: l, members: [{host: b, interface: e}]}]
bridges: [{name: web}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts: [{name: p, bridge: web, host: c, interface: vm}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, d]}]";

    #[test]
    fn commit_asks_named_hosts_and_dry_run_all_affected_ones() {
        let site = site::parse_objects("test", SITE).unwrap();
        for (name, named, affected) in [
            ("trunks/t-a", "a", "a"),
            ("trunks/t-b", "b", "b"),
            ("lags/l", "b", "b"),
            ("accessPorts/p", "c", "c"),
            ("vlanLinks/gw/10", "", "a b"),
            ("bridges/web", "", "a b c"),
            ("tunnelZones/dc", "", "a d"),
        ] {
            let object = resource::object("name", name).unwrap();
            let changes = [ObjectChange { after: site.object(&object), before: None, object }];
            let hosts = |reach| {
                let hosts = concerned_hosts(&site, &changes, reach);
                hosts.iter().map(Name::as_str).collect::<Vec<_>>().join(" ")
            };

            assert_eq!([hosts(Reach::Named), hosts(Reach::Affected)], [named, affected], "{name}");
        }
    }

    #[test]
    fn mirrored_notes_of_two_hosts_count_as_one() {
        let split = |host| format!("bridges/web has ports here and on hosts/{host}, but no VNI");
        let missing = |host| format!("hosts/{host}: this host has no interface up0");

        assert_eq!(without_hosts(&split("a")), without_hosts(&split("b")));
        assert_ne!(without_hosts(&missing("a")), without_hosts(&missing("b")));
    }
}
