//! Turns a trace request into frames and their ingress interface.

use bridge_model::compile::{LagTable, PeerTable, UnderlayLinkTable};
use bridge_model::nearest::nearest;
use bridge_model::text::Quoted;
use bridge_model::topology::{Binding, Topology};
use bridge_model::types::{InterfaceId, Name, Vni};
use cluster::api::not_found;
use fwd::Image;
use fwd::trace::is_collecting;
use proto::failure::{BadField, Failure};
use proto::{field, v1};
use wire::fragment::MAX_FRAGMENTS;

use super::context::link_name;
use super::fields::{self, Tagging};
use super::outer;
use crate::state::ports::PortView;
use crate::state::{Shared, SiteView};

/// Maximum total size of the frames in one request.
const FRAME_BYTES_MAX: usize = 16_384;

/// The input of a trace.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) interface: InterfaceId,
    /// One frame, or the fragments of a tunnel packet.
    pub(super) frames: Vec<Vec<u8>>,
}

/// Resolves a request to frames and an ingress interface on this host.
pub(super) fn arrival(
    shared: &Shared,
    site: &SiteView,
    image: &Image,
    request: &v1::TraceFrameRequest,
) -> Result<Arrival, Failure> {
    let port = request.port.trim();
    if port.starts_with('@') || port.starts_with("tunnels/") {
        return from_tunnel(shared, site, image, &field::peer_name("port", port)?, request);
    }
    if request.vni.is_some() {
        return Err(field::bad("vni", &"it needs a tunnel as the port, such as @gw-b").into());
    }
    let (interface, tagging) = if port.starts_with('%') {
        let mut links = site.tables.underlay.links.iter();
        let link = links.find(|link| link_name(site, link) == port);
        let link = link.ok_or_else(|| unknown(site, port))?;
        (
            collecting_member(site, image, link.interface),
            Tagging { vid: link.vlan, ..Tagging::default() },
        )
    } else {
        let interface = interface(site, image, port)?;
        (interface, tagging(site, interface))
    };
    Ok(Arrival { interface, frames: frames(request, tagging)? })
}

fn frames(request: &v1::TraceFrameRequest, tagging: Tagging) -> Result<Vec<Vec<u8>>, BadField> {
    let given = &request.frames;
    let bytes: usize = given.iter().map(prost::bytes::Bytes::len).sum();
    let why = match &request.fields {
        Some(fields) if given.is_empty() => return Ok(vec![fields::frame(fields, tagging)?]),
        Some(_) => "give either frames or fields, not both".to_owned(),
        None if given.is_empty() => "there is none: give a frame, or its fields".to_owned(),
        None if given.len() > MAX_FRAGMENTS => {
            format!("{} fragments are too many: expected at most {MAX_FRAGMENTS}", given.len())
        }
        None if bytes > FRAME_BYTES_MAX => {
            format!(
                "{bytes} bytes are more than any port takes: expected at most {FRAME_BYTES_MAX}"
            )
        }
        None => return Ok(given.iter().map(|frame| frame.to_vec()).collect()),
    };
    Err(field::bad("frames", &why))
}

/// Resolves the name of a port, LAG or interface to an interface.
fn interface(site: &SiteView, image: &Image, text: &str) -> Result<InterfaceId, Failure> {
    if let Some(name) = text.strip_prefix("interfaces/") {
        let interface = site.view.interface_id(&field::name("port", name)?);
        return interface.ok_or_else(|| unknown(site, name));
    }
    let name = field::port_name("port", text.strip_prefix("lags/").unwrap_or(text))?;
    let named = site.ports.iter().find(|port| port.name == name);
    let on_lag =
        || site.ports.iter().find(|port| port.interface == name && !port.members.is_empty());
    let underlay_lag = || {
        let lag = site.tables.lags.iter().find(|lag| lag.name == name)?;
        Some(collecting_member(site, image, lag.interfaces().next()?))
    };
    match named.or_else(on_lag) {
        Some(port) => interface_of(site, image, port),
        None => {
            site.view.interface_id(&name).or_else(underlay_lag).ok_or_else(|| not_here(site, &name))
        }
    }
}

/// Returns the port's interface. For a LAG, prefers a member that is collecting.
fn interface_of(site: &SiteView, image: &Image, port: &PortView) -> Result<InterfaceId, Failure> {
    port.interface_id.map(|id| collecting_member(site, image, id)).ok_or_else(|| {
        let (object, host, interface) = (port.object(), &site.view.host, &port.interface);
        let message = format!(
            "{object} receives nothing, because {host} has no interface {interface}: see `sluice \
             get interfaces`"
        );
        Failure::new(v1::ErrorReason::ResourceNotFound, message)
    })
}

/// Returns a collecting member of the LAG that `interface` belongs to, or else `interface` itself.
fn collecting_member(site: &SiteView, image: &Image, interface: InterfaceId) -> InterfaceId {
    let mut members = site.tables.lag_of(interface).into_iter().flat_map(LagTable::interfaces);
    members.find(|member| is_collecting(image, *member)).unwrap_or(interface)
}

/// Returns the default tagging of `interface`: the TPID of its trunk, if it has one.
fn tagging(site: &SiteView, interface: InterfaceId) -> Tagging {
    let trunk = site.view.interface(interface).and_then(|interface| {
        let (host, interface) = (site.view.host.clone(), interface.name.clone());
        site.topology.trunk_on(&Binding { host, interface })
    });
    trunk.map_or_else(Tagging::default, |trunk| Tagging { tpid: trunk.tpid, vid: None })
}

/// Returns the bindings of the port or LAG `name`, or `None` if the site has neither.
fn bindings<'t>(topology: &'t Topology, name: &Name) -> Option<&'t [Binding]> {
    let trunk = topology.trunks.get(name).map(|trunk| topology.links_of_trunk(trunk));
    let access = || topology.access_ports.get(name).map(|port| port.binding.as_slice());
    trunk.or_else(access).or_else(|| topology.lags.get(name).map(|lag| &lag.members[..]))
}

fn not_here(site: &SiteView, name: &Name) -> Failure {
    let Some(bindings) = bindings(&site.topology, name) else {
        return unknown(site, name.as_str());
    };
    let failure = |message: String| Failure::new(v1::ErrorReason::ResourceNotFound, message);
    let here = &site.view.host;
    match bindings.iter().map(|binding| &binding.host).find(|host| *host != here) {
        Some(host) => failure(format!("{name} is on {host}, not on {here}: trace {host}/{name}"))
            .with("portHost", host),
        None => failure(format!("{name} receives nothing: bind it to an interface or a trunk")),
    }
}

fn unknown(site: &SiteView, name: &str) -> Failure {
    let ports = site.ports.iter().map(|port| port.name.as_str());
    let interfaces = site.view.interfaces.iter().map(|interface| interface.name.as_str());
    let others = site.tables.ports.iter().map(|port| port.name.as_str());
    let others = others.filter(|other| other.starts_with('%') && *other != name);
    let candidates = ports.chain(interfaces).chain(others).filter(|other| !other.is_empty());
    let hint = nearest(name, candidates)
        .map_or_else(|| "see `sluice ports`".to_owned(), |other| format!("did you mean {other}?"));
    let message = format!("{} has no port or interface {}: {hint}", site.view.host, Quoted(name));
    Failure::new(v1::ErrorReason::ResourceNotFound, message)
}

fn from_tunnel(
    shared: &Shared,
    site: &SiteView,
    image: &Image,
    name: &Name,
    request: &v1::TraceFrameRequest,
) -> Result<Arrival, Failure> {
    let (underlay, host) = (&site.tables.underlay, &site.view.host);
    let peer = underlay.peers.iter().find(|peer| peer.name == *name);
    let peer = peer.ok_or_else(|| not_found(&format!("tunnel of {host} to {name}")))?;
    let link = link_from(site, peer).ok_or_else(|| not_found(&format!("underlay of {host}")))?;
    let mut frames = frames(request, Tagging::default())?;
    match request.vni {
        Some(raw) => {
            let vni = Vni::new(raw).map_err(|why| field::bad("vni", &why))?;
            frames = frames.iter().filter_map(|frame| outer::from_peer(peer, vni, frame)).collect();
        }
        None if request.fields.is_some() => {
            let why = format!("it is missing: say with which VNI {name} sends the frame");
            return Err(field::bad("vni", &why).into());
        }
        None => {}
    }
    let seen = shared.protocols.get();
    let last_hop = peer.paths.iter().find_map(|path| {
        let is_on_link = underlay.links.get(path.link.index()) == Some(link);
        seen.neighbor(path.link, path.next_hop).filter(|_| is_on_link)?.mac
    });
    let frames = frames.iter().map(|frame| outer::delivered(frame, link, last_hop)).collect();
    Ok(Arrival { interface: collecting_member(site, image, link.interface), frames })
}

/// Returns the link on which a peer's packets arrive: the one with the VTEP address, or else the link towards the peer.
fn link_from<'s>(site: &'s SiteView, peer: &PeerTable) -> Option<&'s UnderlayLinkTable> {
    let links = &site.tables.underlay.links;
    let owner = links.iter().find(|link| link.addresses.iter().any(|net| net.addr() == peer.local));
    owner.or_else(|| links.get(peer.paths.first()?.link.index())).or(links.first())
}
