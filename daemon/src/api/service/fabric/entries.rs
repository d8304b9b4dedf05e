//! Paginated listings of the fabric's peers, MACs and routes. A page token is the key of the next page's first entry.

use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use bridge_model::types::{MacAddr, Vni};
use fabric::{Fabric, IpNet};
use prost::Message;
use proto::failure::BadField;
use proto::v1::list_fabric_entries_request::Kind;
use proto::{field, v1};

use super::{messages, updates};
use crate::api::service::paging::count_fitting;

fn bad_token() -> BadField {
    field::bad("page_token", &"it belongs to another listing: repeat the request that gave it")
}

/// Returns the first key of the requested page.
fn start<T: FromStr>(
    request: &v1::ListFabricEntriesRequest,
    lowest: T,
) -> Result<(Vni, T), BadField> {
    if request.page_token.is_empty() {
        return Ok((updates::vni("vni", request.vni.unwrap_or(1))?, lowest));
    }
    let parts = request.page_token.split_once('/');
    let key =
        parts.and_then(|(vni, rest)| Some((Vni::new(vni.parse().ok()?).ok()?, rest.parse().ok()?)));
    key.ok_or_else(bad_token)
}

/// Returns up to `len` entries, and the token of the next page.
fn take_page<T: Message>(
    entries: impl Iterator<Item = T>,
    len: usize,
    key: fn(&T) -> String,
) -> (Vec<T>, String) {
    let mut entries: Vec<T> = entries.take(len + 1).collect();
    let rest = entries.split_off(len.min(count_fitting(&entries)));
    (entries, rest.first().map_or_default(key))
}

pub(super) fn page(
    fabric: &Fabric,
    request: &v1::ListFabricEntriesRequest,
) -> Result<v1::ListFabricEntriesResponse, BadField> {
    let len = field::page_len("page_size", request.page_size)?;
    let is_wanted = |vni| request.vni.is_none_or(|wanted| wanted == vni);
    let texts = |ips: &[IpAddr]| ips.iter().map(IpAddr::to_string).collect();
    let mac_page = |macs: &mut dyn Iterator<Item = v1::FabricMac>| {
        take_page(macs.take_while(|one| is_wanted(one.vni)), len, |one| {
            format!("{}/{}", one.vni, one.mac)
        })
    };
    let mut page = v1::ListFabricEntriesResponse::default();
    match Kind::try_from(request.kind).map_err(|why| field::bad("kind", &why))? {
        Kind::Unspecified | Kind::Peers => {
            let peers = fabric.peers(start(request, IpAddr::V4(Ipv4Addr::UNSPECIFIED))?..);
            let peers =
                peers.map(|(vni, vtep)| v1::FabricPeer { vni: vni.get(), vtep: vtep.to_string() });
            let peers = peers.take_while(|peer| is_wanted(peer.vni));
            (page.peers, page.next_page_token) =
                take_page(peers, len, |peer| format!("{}/{}", peer.vni, peer.vtep));
        }
        Kind::RemoteMacs => {
            let macs = fabric.remote_macs(start(request, MacAddr::ZERO)?..);
            let mut macs = macs.map(|(key, remote, active)| v1::FabricMac {
                vteps: texts(&remote.vteps),
                addresses: texts(&remote.ips),
                active_vtep: active.map_or_default(|vtep| vtep.to_string()),
                ..messages::mac(key)
            });
            (page.macs, page.next_page_token) = mac_page(&mut macs);
        }
        Kind::LocalMacs => {
            let macs = fabric.local_macs(start(request, MacAddr::ZERO)?..);
            (page.macs, page.next_page_token) = mac_page(&mut macs.map(messages::mac));
        }
        Kind::Routes => {
            let first = match request.page_token.as_str() {
                "" => IpNet::default(),
                token => token.parse().map_err(|_| bad_token())?,
            };
            let routes = fabric.routes(first..).map(|(to, via)| {
                let via = via.iter().map(|hop| v1::fabric_route::NextHop {
                    link: hop.link.clone(),
                    address: hop.address.to_string(),
                });
                v1::FabricRoute { to: to.to_string(), via: via.collect() }
            });
            (page.routes, page.next_page_token) = take_page(routes, len, |route| route.to.clone());
        }
    }
    Ok(page)
}
