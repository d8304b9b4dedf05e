//! Parses `[tunnels.INTERFACE]` sections, which make the generator a tunnel endpoint on that interface.

use std::net::Ipv4Addr;

use bridge_model::types::MacAddr;
use pmd_config::node::Interface;
use serde::Deserialize;
use toml::{Table, Value};

use super::{ProfileError, mac_number};
use crate::tunnel::{Kind, Tunnel};

/// The keys of a `[tunnels.INTERFACE]` section.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    kind: String,
    local: Ipv4Addr,
    remote: Ipv4Addr,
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
    let Section { kind, local, remote } = value.try_into().map_err(|error: toml::de::Error| {
        let remedy = "write kind, and local and remote as IPv4 addresses";
        ProfileError::value(format!("tunnels.{name}"), error.message(), remedy)
    })?;
    let kind = match kind.as_str() {
        "vxlan" => Kind::Vxlan,
        "gre" => Kind::Gre,
        other => {
            let problem = format!("{other:?} is not a kind of tunnel");
            let remedy = "write \"vxlan\" or \"gre\"";
            return Err(ProfileError::value(format!("tunnels.{name}.kind"), problem, remedy));
        }
    };
    if local == remote {
        let problem = format!("{remote} is the local address too");
        let remedy = "write the address of the device under test";
        return Err(ProfileError::value(format!("tunnels.{name}.remote"), problem, remedy));
    }
    // A MAC that no stream uses by default.
    let mac = MacAddr::from_u64(0x02fd_0000_0000 | number);
    Ok(Tunnel { kind, ours: local, theirs: remote, mac, peer: MacAddr::ZERO })
}
