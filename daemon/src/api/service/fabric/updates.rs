//! Parses a controller's `UpdateFabric` request.

use bridge_model::text::Quoted;
use bridge_model::types::Vni;
use fabric::{Health, IpNet, NextHop, RemoteMac, Update, limits};
use proto::failure::BadField;
use proto::v1::controller_health::State;
use proto::{field, v1};

type Read<T> = Result<T, BadField>;

pub(super) fn vni(path: &str, raw: u32) -> Read<Vni> {
    Vni::new(raw).map_err(|why| field::bad(path, &why))
}

/// Parses a list of at most `limit` elements, giving each its own field path for errors.
fn parse_list<S, T>(
    path: &str,
    list: &[S],
    limit: usize,
    read: impl Fn(&str, &S) -> Read<T>,
) -> Read<Vec<T>> {
    if list.len() > limit {
        return Err(field::bad(path, &format!("{} entries: expected at most {limit}", list.len())));
    }
    list.iter().enumerate().map(|(index, one)| read(&format!("{path}[{index}]"), one)).collect()
}

pub(super) fn read(request: &v1::UpdateFabricRequest) -> Read<Vec<Update>> {
    let peers = |path, list: &[v1::FabricPeer], update: fn(_, _) -> Update| {
        parse_list(path, list, limits::PEERS, |path, peer| {
            Ok(update(
                vni(&format!("{path}.vni"), peer.vni)?,
                field::ip(&format!("{path}.vtep"), &peer.vtep)?,
            ))
        })
    };
    let mut updates = Vec::from_iter(request.resync.then_some(Update::Resync));
    updates.extend(parse_list("bridges", &request.bridges, limits::VNIS, bridge)?);
    updates.extend(peers("removed_peers", &request.removed_peers, Update::PeerGone)?);
    updates.extend(peers("peers", &request.peers, Update::Peer)?);
    updates.extend(parse_list("macs", &request.macs, limits::MACS, mac)?);
    updates.extend(parse_list("routes", &request.routes, limits::ROUTES, route)?);
    updates.extend(request.problems.iter().map(|problem| Update::Problem {
        subject: problem.subject.clone(),
        message: Some(problem.message.clone()).filter(|message| !message.is_empty()),
    }));
    updates.extend(request.health.as_ref().map(health).transpose()?);
    updates.extend(request.synced.then_some(Update::Synced));
    Ok(updates)
}

fn bridge(path: &str, given: &v1::FabricBridge) -> Read<Update> {
    Ok(Update::Vni {
        bridge: field::name(&format!("{path}.bridge"), &given.bridge)?,
        vni: given.vni.map(|raw| vni(&format!("{path}.vni"), raw)).transpose()?,
    })
}

fn mac(path: &str, given: &v1::FabricMac) -> Read<Update> {
    let at = |field: &str| format!("{path}.{field}");
    let ip = |path: &str, text: &String| field::ip(path, text);
    let (vni, mac) = (vni(&at("vni"), given.vni)?, field::mac(&at("mac"), &given.mac)?);
    let vteps = parse_list(&at("vteps"), &given.vteps, limits::PATHS, ip)?;
    let ips = parse_list(&at("addresses"), &given.addresses, limits::ADDRESSES, ip)?;
    Ok(if vteps.is_empty() {
        Update::MacGone(vni, mac)
    } else {
        Update::Mac(vni, mac, RemoteMac { vteps, ips })
    })
}

fn route(path: &str, given: &v1::FabricRoute) -> Read<Update> {
    let to = given.to.parse().ok().filter(|to: &IpNet| *to == to.trunc()).ok_or_else(|| {
        let why = "expected a prefix without host bits, such as 198.51.100.0/24";
        field::bad(&format!("{path}.to"), &format!("{}: {why}", Quoted(&given.to)))
    })?;
    let via = parse_list(&format!("{path}.via"), &given.via, limits::PATHS, |path, hop| {
        let (interface, vlan) = hop.link.split_once(':').unwrap_or((&hop.link, ""));
        field::name(&format!("{path}.link"), interface)?;
        field::optional_name(&format!("{path}.link"), vlan)?;
        Ok(NextHop {
            link: hop.link.clone(),
            address: field::ip(&format!("{path}.address"), &hop.address)?,
        })
    })?;
    Ok(Update::Route(to, via))
}

fn health(given: &v1::ControllerHealth) -> Read<Update> {
    Ok(Update::Health(match given.state() {
        State::Up => Health::Up,
        State::Stale => Health::Stale(given.message.clone()),
        State::Down => Health::Down(given.message.clone()),
        State::Unspecified => {
            return Err(field::bad("health.state", &"expected up, stale or down"));
        }
    }))
}
