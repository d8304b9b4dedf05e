//! Validates a capture request and resolves its names to the IDs that workers match on.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::text::Quoted;
use bridge_model::topology::Direction;
use bridge_model::types::{Fid, InterfaceId, Name, VlanId};
use cluster::api::not_found;
use fwd::capture::{FidRange, Selection};
use fwd::counters::{Owner, PortSlot};
use proto::failure::{BadField, Failure};
use proto::limits::{CAPTURE_DEFAULT, CAPTURE_LONGEST};
use proto::v1::{self, ErrorReason};
use proto::{field, resource};
use wire::filter::{Filter, Tags};

use crate::state::SiteView;

/// Maximum length of a filter expression.
const FILTER_BYTES: usize = 1024;
/// Maximum number of ports and interfaces in one capture. A worker searches the list for each frame.
const MAX_PORTS: usize = 64;

/// A validated capture request.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) names: Names,
    pub(super) selection: Arc<Selection>,
    pub(super) duration: Duration,
    pub(super) with_summary: bool,
}

/// The objects that a request names.
#[derive(Debug)]
pub(super) struct Names {
    ports: Vec<String>,
    interfaces: Vec<String>,
    bridge: Option<Name>,
}

/// The IDs that [`Names`] resolve to in one revision of the site.
struct Ids {
    ports: Vec<PortSlot>,
    interfaces: Vec<InterfaceId>,
    fids: Option<RangeInclusive<Fid>>,
}

pub(super) fn plan(site: &SiteView, request: &v1::CaptureRequest) -> Result<Plan, Failure> {
    if request.ports.len() + request.interfaces.len() > MAX_PORTS {
        let why = format!("more than {MAX_PORTS} ports and interfaces: name none to capture all");
        return Err(field::bad("ports", &why).into());
    }
    let bridge = request.bridge.strip_prefix("bridges/").unwrap_or(&request.bridge);
    let names = Names {
        ports: request.ports.clone(),
        interfaces: request.interfaces.clone(),
        bridge: field::optional_name("bridge", bridge)?,
    };
    let drops = reasons(&request.drop_reasons)?;
    if names.bridge.is_some() && !drops.is_empty() {
        let why = "a frame is often dropped before it has a bridge: select drops by port or VLAN";
        return Err(field::bad("bridge", &why).into());
    }
    let direction = resource::direction("direction", request.direction)?;
    let duration = duration(request.duration)?;
    let Ids { ports, interfaces, .. } = names.resolve(site)?;
    let selection = Selection {
        direction: direction.or(drops.is_empty().then_some(Direction::Both)),
        drops,
        ports,
        interfaces,
        vids: Some(resource::vids("vlans", &request.vlans)?).filter(|vids| !vids.is_empty()),
        bridge: names.bridge.as_ref().map(|_| FidRange::default()),
        filter: filter(request.filter.trim())?,
        snap_len: if request.snap_length == 0 { usize::MAX } else { request.snap_length as usize },
        count: if request.count == 0 { u64::MAX } else { request.count },
    };
    let selection = Arc::new(selection);
    let plan = Plan { names, selection, duration, with_summary: request.with_summary };
    plan.follow(site);
    Ok(plan)
}

impl Plan {
    /// Updates the selection for a new site. Returns false if an object named in the request is gone.
    pub(super) fn follow(&self, site: &SiteView) -> bool {
        let Ok(Ids { ports, interfaces, fids }) = self.names.resolve(site) else {
            return false;
        };
        if let Some(domains) = &self.selection.bridge {
            domains.set(fids);
        }
        ports == self.selection.ports && interfaces == self.selection.interfaces
    }
}

impl Names {
    fn resolve(&self, site: &SiteView) -> Result<Ids, Failure> {
        let mut ids = Ids { ports: Vec::new(), interfaces: Vec::new(), fids: None };
        for name in &self.ports {
            match (port(site, name), interface(site, name)) {
                (Ok(slot), _) => ids.ports.push(slot),
                // As in `ListDrops`, an interface name is accepted too.
                (Err(_), Ok(id)) => ids.interfaces.push(id),
                (Err(failure), Err(_)) => return Err(failure),
            }
        }
        for name in &self.interfaces {
            ids.interfaces.push(interface(site, name)?);
        }
        if let Some(bridge) = &self.bridge {
            if !site.topology.bridges.contains_key(bridge) {
                return Err(not_found(&format!("bridges/{bridge}")));
            }
            // A transparent bridge has one learning domain per payload VID, so select the whole range of fids.
            let fid = |vid| site.numbering.fid_of_bridge(bridge, vid);
            let ends = fid(None).zip(fid(VlanId::new(VlanId::MAX).ok()));
            ids.fids = ends.map(|(first, last)| first..=last);
        }
        Ok(ids)
    }
}

fn port(site: &SiteView, text: &str) -> Result<PortSlot, Failure> {
    let name = if text.starts_with('%') {
        let mut links = site.tables.ports.iter().map(|port| &port.name);
        links.find(|link| link.as_str() == text).cloned()
    } else {
        // A removed port keeps its counter slot, so check that the port still exists.
        let is_here = |name: &Name| match name.peer() {
            Some(peer) => site.topology.hosts.contains_key(peer) || site.tunnel(peer).is_some(),
            None => site.ports.iter().any(|port| port.name == *name),
        };
        field::port_name("ports", text).ok().filter(is_here)
    };
    let slot = name.and_then(|name| site.slots.find(&Owner::Port(name)));
    slot.ok_or_else(|| missing(site, "port", text, "`sluice ports` and `sluice tunnels` list them"))
}

fn interface(site: &SiteView, text: &str) -> Result<InterfaceId, Failure> {
    let name = text.strip_prefix("interfaces/").unwrap_or(text).parse().ok();
    let id = name.and_then(|name| site.view.interface_id(&name));
    id.ok_or_else(|| missing(site, "interface", text, "`sluice get interfaces` lists them"))
}

fn missing(site: &SiteView, kind: &str, name: &str, remedy: &str) -> Failure {
    let (host, name) = (&site.view.host, Quoted(name));
    let message = format!("{host} has no {kind} {name}: {remedy}");
    Failure::new(ErrorReason::ResourceNotFound, message).with("object", &format!("{kind} {name}"))
}

/// Parses drop reason names into a sorted list. `any` selects all.
fn reasons(names: &[String]) -> Result<Vec<DropReason>, BadField> {
    let is_known = |name: &&String| *name == "any" || name.parse::<DropReason>().is_ok();
    if let Some(unknown) = names.iter().find(|name| !is_known(name)) {
        let why = format!("{} is no drop reason: `sluice drops --all` lists them", Quoted(unknown));
        return Err(field::bad("drop_reasons", &why));
    }
    let is_named = |reason: &DropReason| names.iter().any(|it| it == "any" || it == reason.name());
    Ok(DropReason::ALL.iter().copied().filter(is_named).collect())
}

fn duration(given: Option<pbjson_types::Duration>) -> Result<Duration, BadField> {
    let Some(given) = given else { return Ok(CAPTURE_DEFAULT) };
    let time = Duration::try_from(given).ok();
    let time = time.filter(|time| !time.is_zero() && *time <= CAPTURE_LONGEST);
    time.ok_or_else(|| field::bad("duration", &"expected a time above 0 and up to 24 hours"))
}

fn filter(expression: &str) -> Result<Option<Filter>, BadField> {
    let refuse = |why: String| field::bad("filter", &format!("{}: {why}", Quoted(expression)));
    if expression.is_empty() {
        return Ok(None);
    }
    if expression.len() > FILTER_BYTES {
        return Err(refuse(format!("it is longer than {FILTER_BYTES} bytes")));
    }
    let program = rte_rs::compile_filter(expression);
    let program = program.map_err(|why| refuse(format!("{why}; see pcap-filter(7)")))?;
    let mut words = expression.split(|c: char| !c.is_ascii_alphanumeric());
    let tags = if words.any(|word| word == "vlan") { Tags::Shown } else { Tags::Hidden };
    Filter::new(program, tags).map(Some).map_err(|why| refuse(why.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing::shared;

    const SITE: &str = "
hosts: [{name: gw-a}, {name: gw-b}]
bridges: [{name: web}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth0}]
accessPorts: [{name: far, bridge: web, host: gw-b, interface: vm1}]";

    fn site(text: &str) -> Arc<SiteView> {
        shared(text, &["eth0"]).site()
    }

    fn port_request(ports: &[&str]) -> v1::CaptureRequest {
        let ports = ports.iter().map(|port| (*port).to_owned()).collect();
        v1::CaptureRequest { ports, ..Default::default() }
    }

    #[test]
    fn capture_accepts_port_object_and_interface_names() {
        let plan = plan(&site(SITE), &port_request(&["t1", "trunks/t1", "eth0"])).unwrap();

        assert_eq!(plan.selection.ports, [PortSlot::from_index(1).unwrap(); 2]);
        assert_eq!(plan.selection.interfaces, [InterfaceId(0)]);
        assert_eq!(plan.duration, CAPTURE_DEFAULT);
    }

    #[test]
    fn drop_capture_omits_forwarded_frames_unless_direction_is_set() {
        let site = site(SITE);
        let mut request = port_request(&[]);
        assert_eq!(plan(&site, &request).unwrap().selection.direction, Some(Direction::Both));

        request.drop_reasons = vec!["any".to_owned()];
        let selection = plan(&site, &request).unwrap().selection;
        assert_eq!((selection.direction, selection.drops.as_slice()), (None, DropReason::ALL));

        request.set_direction(v1::TrafficDirection::Rx);
        assert_eq!(plan(&site, &request).unwrap().selection.direction, Some(Direction::Rx));
    }

    #[test]
    fn invalid_capture_request_error_names_the_bad_value() {
        let site = site(SITE);
        let all = port_request(&[]);
        let too_long = Some(pbjson_types::Duration { seconds: 86_400, nanos: 1 });
        let drops = |reason: &str| v1::CaptureRequest {
            drop_reasons: vec![reason.to_owned()],
            ..port_request(&[])
        };
        for (request, expected) in [
            (port_request(&["far"]), "gw-a has no port \"far\""),
            (port_request(&["t1"; MAX_PORTS + 1]), "more than 64"),
            (drops("tired"), "\"tired\" is no drop reason"),
            (v1::CaptureRequest { bridge: "web".into(), ..drops("any") }, "by port or VLAN"),
            (v1::CaptureRequest { bridge: "db".into(), ..all.clone() }, "bridges/db"),
            (v1::CaptureRequest { filter: "tcp and".into(), ..all.clone() }, "\"tcp and\""),
            (v1::CaptureRequest { duration: too_long, ..all.clone() }, "24 hours"),
        ] {
            let message = plan(&site, &request).unwrap_err().message;
            assert!(message.contains(expected), "{message}");
        }
    }

    #[test]
    fn capture_survives_site_change_unless_its_port_is_removed() {
        let plan = plan(&site(SITE), &port_request(&["t1"])).unwrap();

        assert!(plan.follow(&site(&SITE.replace("far", "near"))));
        assert!(!plan.follow(&site(&SITE.replace("t1", "t2"))));
    }
}
