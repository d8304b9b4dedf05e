//! The section `[cluster]`: the addresses at which other cluster members reach this host.

use std::net::SocketAddr;

use bridge_model::replicated::MAX_ADDRESSES;
use bridge_model::text::Quoted;
use toml::de::DeValue;

use super::reader::Fields;
use super::socket_address;

const LISTEN_HELP: &str = "write an address and port of this host, such as \"10.0.0.1:7400\"";
const ADVERTISE_HELP: &str =
    "write what other members connect to, such as \"gw-a.example.net:7400\"";

/// The addresses at which other cluster members reach this host. Neither list is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterListener {
    /// The local addresses to listen on.
    pub listen: Vec<SocketAddr>,
    /// The addresses advertised to other members, each `host:port`.
    pub advertise: Vec<String>,
}

pub(super) fn read(top: &Fields<'_, '_>) -> Option<ClusterListener> {
    let section = top.table("cluster")?;
    let listen = addresses(&section, "listen", LISTEN_HELP, socket_address);
    if listen.is_none() {
        section.error(section.span(), "cluster.listen is missing", LISTEN_HELP);
    }
    let advertise = addresses(&section, "advertise", ADVERTISE_HELP, host_and_port);
    section.reject_unknown_keys();
    let listen = listen?;
    if advertise.is_none()
        && let Some(wildcard) = listen.iter().find(|address| address.ip().is_unspecified())
    {
        let message = format!("cluster.listen: other members cannot connect to {}", wildcard.ip());
        let help = format!("listen at one address, or add advertise: {ADVERTISE_HELP}");
        section.error(section.span(), message, help);
    }
    let advertise = advertise.unwrap_or_else(|| listen.iter().map(ToString::to_string).collect());
    Some(ClusterListener { listen, advertise })
}

/// Reads one address, or a list of distinct addresses.
fn addresses<T: Clone + PartialEq>(
    section: &Fields<'_, '_>,
    key: &'static str,
    help: &str,
    parse: fn(&str) -> Result<T, String>,
) -> Option<Vec<T>> {
    let mut seen = Vec::new();
    let list = section.list(key, help, |text| {
        let address = parse(text)?;
        if seen.iter().take(MAX_ADDRESSES).any(|earlier| *earlier == address) {
            return Err(format!("{} is listed twice", Quoted(text)));
        }
        seen.push(address.clone());
        Ok(address)
    })?;
    let (.., value) = section.entries().into_iter().find(|(name, ..)| *name == key)?;
    if let DeValue::Array(items) = value.get_ref()
        && !(1..=MAX_ADDRESSES).contains(&items.len())
    {
        let message = format!("{} has {} addresses", section.path(key), items.len());
        section.error(value.span(), message, format!("list 1 to {MAX_ADDRESSES}"));
    }
    Some(list)
}

fn host_and_port(text: &str) -> Result<String, String> {
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok_and(|p| p != 0) => {
            Ok(text.to_owned())
        }
        _ => Err(format!("{} is not host:port", Quoted(text))),
    }
}
