//! Parses `[tunnels.INTERFACE]` sections, which make the generator a tunnel endpoint on that interface.

use std::net::IpAddr;

use bridge_model::types::MacAddr;
use pmd_config::node::Interface;
use serde::Deserialize;
use toml::{Table, Value};

use super::{ProfileError, mac_number};
use crate::tunnel::{Kind, Tunnel};
use crate::vteps::Vteps;

/// The keys of a `[tunnels.INTERFACE]` section.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    kind: String,
    local: IpAddr,
    remote: IpAddr,
    remote_vtep: Option<IpAddr>,
    first_peer: Option<IpAddr>,
    peers: Option<u16>,
    peers_per_vni: Option<u16>,
    udp_checksum: Option<String>,
}

/// Returns the tunnel, if any, of each interface by index.
pub(super) fn read(
    sections: Table,
    interfaces: &[Interface],
) -> Result<Vec<Option<Tunnel>>, ProfileError> {
    let mut tunnels = vec![None; interfaces.len()];
    for (name, value) in sections {
        let index = interfaces.iter().position(|interface| interface.name.as_str() == name);
        let slot = index.and_then(|index| Some((index, tunnels.get_mut(index)?)));
        let Some((index, slot)) = slot else {
            let problem = format!("there is no interface {name:?}");
            let remedy = format!("add a section [interfaces.{name}], or name one that is there");
            return Err(ProfileError::value(format!("tunnels.{name}"), problem, remedy));
        };
        *slot = Some(tunnel(&name, mac_number(interfaces, index), value)?);
    }
    Ok(tunnels)
}

fn tunnel(name: &str, number: u64, value: Value) -> Result<Tunnel, ProfileError> {
    let section: Section = value.try_into().map_err(|error: toml::de::Error| {
        let remedy = "write kind, and local and remote as IP addresses; docs/develop/loadgen.md has all keys";
        ProfileError::value(format!("tunnels.{name}"), error.message(), remedy)
    })?;
    section.to_tunnel(number).map_err(|(key, problem, remedy)| {
        ProfileError::value(format!("tunnels.{name}.{key}"), problem, remedy)
    })
}

/// An invalid key, its problem and the remedy.
type Refusal = (&'static str, String, &'static str);

impl Section {
    fn to_tunnel(&self, number: u64) -> Result<Tunnel, Refusal> {
        let Self { local, remote, remote_vtep, first_peer, .. } = *self;
        let kind = match (self.kind.as_str(), local) {
            ("vxlan", IpAddr::V4(_)) => Kind::Vxlan,
            ("vxlan", IpAddr::V6(_)) => Kind::Vxlan6,
            ("gre", IpAddr::V4(_)) => Kind::Gre,
            ("gre", IpAddr::V6(_)) => {
                let remedy = "write IPv4 addresses, or \"vxlan\"";
                return Err(("kind", "GRE over IPv6 is not supported".to_owned(), remedy));
            }
            (other, _) => {
                let problem = format!("{other:?} is not a kind of tunnel");
                return Err(("kind", problem, "write \"vxlan\" or \"gre\""));
            }
        };
        if local == remote {
            let problem = format!("{remote} is the local address too");
            return Err(("remote", problem, "write the address of the device under test"));
        }
        let others =
            [("remote", Some(remote)), ("remote_vtep", remote_vtep), ("first_peer", first_peer)];
        for (key, address) in others {
            if let Some(address) = address.filter(|other| other.is_ipv6() != local.is_ipv6()) {
                let problem = format!("{address} and {local} are of different IP versions");
                return Err((key, problem, "write all addresses of a tunnel in one version"));
            }
        }
        Ok(Tunnel {
            kind,
            ours: local,
            theirs: remote,
            our_vteps: self.vteps()?,
            their_vteps: Vteps::one(remote_vtep.unwrap_or(remote)),
            has_checksums: self.has_checksums(kind)?,
            // A MAC that no stream uses by default.
            mac: MacAddr::from_u64(0x02fd_0000_0000 | number),
            peer: MacAddr::ZERO,
        })
    }

    fn vteps(&self) -> Result<Vteps, Refusal> {
        let count = self.peers.unwrap_or(1);
        let per_vni = self.peers_per_vni.unwrap_or(count);
        let vteps = Vteps { first: self.first_peer.unwrap_or(self.local), count, per_vni };
        if count == 0 || vteps.low_bits().checked_add(count.into()).is_none() {
            let problem = format!("{count} peers from {} on are not a valid range", vteps.first);
            return Err(("peers", problem, "write at least 1, or start lower"));
        }
        if count > 1 && self.first_peer.is_none() {
            let remedy = "write first_peer, an address that the device routes to local";
            return Err(("peers", format!("{count} peers have no addresses"), remedy));
        }
        if !(1..=count).contains(&per_vni) {
            let problem = format!("{per_vni} is not a valid part of {count} peers");
            return Err(("peers_per_vni", problem, "write a number from 1 to peers"));
        }
        Ok(vteps)
    }

    fn has_checksums(&self, kind: Kind) -> Result<bool, Refusal> {
        match (self.udp_checksum.as_deref(), kind) {
            (None, Kind::Vxlan | Kind::Gre) | (Some("zero"), Kind::Vxlan) => Ok(false),
            (None, Kind::Vxlan6) | (Some("computed"), Kind::Vxlan | Kind::Vxlan6) => Ok(true),
            (Some(other), _) => {
                let remedy =
                    "write \"computed\" for VXLAN, \"zero\" for VXLAN over IPv4, or leave it out";
                Err(("udp_checksum", format!("{other:?} does not fit this tunnel"), remedy))
            }
        }
    }
}
