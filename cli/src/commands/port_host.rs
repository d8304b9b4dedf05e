//! Finds the host of a port that the connected member does not have.

use std::collections::BTreeSet;

use proto::v1::Resource;
use proto::v1::resource::Spec;
use tonic::Code;

use super::get;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::Kind;

/// Whether `failure` says that the member lacks a port, or is a witness and so has none.
pub(super) fn is_elsewhere(failure: &Failure) -> bool {
    failure.exit() == Exit::NotFound
        || matches!(failure, Failure::Api { status, .. } if status.code() == Code::Unimplemented)
}

/// Returns the host on which to repeat a request for `ports` that ended in `failure`.
///
/// # Errors
/// Returns `failure` itself if it has another cause, or if the site binds none of the ports.
pub(super) async fn redirect(
    client: &Client,
    ports: &[String],
    failure: Failure,
) -> Result<String, Failure> {
    if !is_elsewhere(&failure) {
        return Err(failure);
    }
    let mut found = Vec::new();
    for name in ports {
        if let Some(port) = fetch(client, name).await {
            found.push((name.as_str(), hosts(client, &port).await));
        }
    }
    only_host(found).unwrap_or(Err(failure))
}

/// Returns the one host that has all the bound ones of `ports`, or `None` if none is bound.
fn only_host(mut ports: Vec<(&str, BTreeSet<String>)>) -> Option<Result<String, Failure>> {
    ports.retain(|(_, hosts)| !hosts.is_empty());
    let (_, first) = ports.first()?;
    let mut common = first.iter().filter(|host| ports.iter().all(|(_, on)| on.contains(*host)));
    let advice = match (common.next(), common.next()) {
        (Some(host), None) => return Some(Ok(host.clone())),
        (Some(_), Some(_)) => "choose one with --host",
        (None, _) => "name the ports of one host",
    };
    let places = ports.iter().map(|(name, hosts)| {
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        format!("{name} is on {}", hosts.join(" and "))
    });
    let message = format!("{}\n  {advice}", places.collect::<Vec<_>>().join(", "));
    Some(Err(Failure::NotFound { message }))
}

/// Reads the trunk or access port of this name, which may include its kind.
async fn fetch(client: &Client, name: &str) -> Option<Resource> {
    let name = name.rsplit('/').next()?;
    match get::fetch(client, Kind::Trunk, name).await {
        Ok(trunk) => Some(trunk),
        Err(_) => get::fetch(client, Kind::AccessPort, name).await.ok(),
    }
}

/// Returns the hosts that a port is bound to. A trunk on an MLAG has several.
pub(super) async fn hosts(client: &Client, port: &Resource) -> BTreeSet<String> {
    let hosts = match &port.spec {
        Some(Spec::AccessPort(port)) => vec![port.host.clone()],
        Some(Spec::Trunk(trunk)) if trunk.lag.is_empty() => vec![trunk.host.clone()],
        Some(Spec::Trunk(trunk)) => {
            match get::fetch(client, Kind::Lag, &trunk.lag).await.ok().and_then(|lag| lag.spec) {
                Some(Spec::Lag(lag)) => lag.members.into_iter().map(|link| link.host).collect(),
                _ => Vec::new(),
            }
        }
        _ => Vec::new(),
    };
    hosts.into_iter().filter(|host| !host.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each port is written as `NAME HOST HOST`.
    fn outcome(ports: &[&str]) -> Option<String> {
        let ports = ports.iter().map(|port| {
            let mut words = port.split(' ');
            (words.next().unwrap(), words.map(str::to_owned).collect::<BTreeSet<_>>())
        });
        only_host(ports.collect()).map(|host| host.unwrap_or_else(|failure| failure.to_string()))
    }

    #[test]
    fn ports_lead_to_a_host_only_if_exactly_one_has_them_all() {
        assert_eq!(outcome(&["unbound"]), None);
        assert_eq!(outcome(&["mlag a b", "p b", "unbound"]).unwrap(), "b");
        let several = outcome(&["mlag a b"]).unwrap();
        assert!(several.contains("mlag is on a and b") && several.contains("--host"), "{several}");
        assert!(outcome(&["p a", "q b"]).unwrap().contains("p is on a, q is on b"));
    }
}
