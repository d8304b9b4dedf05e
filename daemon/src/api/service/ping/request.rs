//! Validates a ping request, and resolves its target to an address.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::text::Quoted;
use proto::failure::{BadField, Failure};
use proto::limits::{PING_WAIT_DEFAULT, PING_WAIT_LONGEST};
use proto::v1::ping_request::Size;
use proto::v1::tunnel_zone::IpVersion;
use proto::{field, v1};
use protocols::underlay::{PingRequest, ping_header_len};
use wire::ip::why_not_host_address;

use crate::state::SiteView;

/// The default number of data bytes, as in ping(8).
const DATA_SIZE: u32 = 56;

pub(super) fn parse(site: &SiteView, request: &v1::PingRequest) -> Result<PingRequest, Failure> {
    let has_version = |address: &IpAddr| match request.ip_version() {
        IpVersion::Ipv4 => address.is_ipv4(),
        IpVersion::Ipv6 => address.is_ipv6(),
        IpVersion::Unspecified | IpVersion::Auto => true,
    };
    let (target, addresses) = (Quoted(&request.target), addresses(site, &request.target)?);
    let refuse = |why: String| Failure::from(field::bad("target", &why));
    let Some(to) = addresses.iter().copied().find(has_version) else {
        return Err(refuse(match addresses.first() {
            None => format!("{target} has no `vtep`: give it one, or ping an address"),
            Some(other) => format!("{target} has only {other}: leave out the IP version"),
        }));
    };
    if let Some(why) = why_not_host_address(to) {
        return Err(refuse(format!("{to} cannot be pinged, because {why}")));
    }
    if matches!(to, IpAddr::V6(v6) if v6.is_unicast_link_local()) {
        return Err(refuse(format!("{to} is link-local: ping an address behind it")));
    }
    if site.tables.underlay.local.contains(&to) {
        let host = &site.view.host;
        return Err(refuse(format!("{to} is an address of {host}: ping it from another host")));
    }
    Ok(PingRequest { to, size: size(request.size, to)?, timeout: wait(request.wait)? })
}

/// Returns the addresses that `target` stands for, the preferred one first.
fn addresses(site: &SiteView, target: &str) -> Result<Vec<IpAddr>, Failure> {
    if let Ok(address) = target.strip_prefix('@').unwrap_or(target).parse::<IpAddr>() {
        return Ok(vec![address.to_canonical()]);
    }
    let unknown = || {
        let message = format!(
            "{} is no IP address, and the site has no such host or tunnel: see `sluice tunnels`",
            Quoted(target)
        );
        Failure::new(v1::ErrorReason::ResourceNotFound, message)
    };
    let name = field::peer_name("target", target).map_err(|_| unknown())?;
    if let Some(host) = site.topology.hosts.get(&name) {
        let mut peers = site.tables.underlay.peers.iter();
        let in_use = peers.find(|peer| peer.name == name).map(|peer| peer.remote);
        return Ok(in_use.into_iter().chain(host.vtep.addresses()).collect());
    }
    site.tunnel(name.as_str()).map(|tunnel| vec![tunnel.remote]).ok_or_else(unknown)
}

/// Returns the size of the IP packet in bytes.
fn size(given: Option<Size>, to: IpAddr) -> Result<u16, BadField> {
    let headers = ping_header_len(to);
    let (path, number, added) = match given.unwrap_or(Size::DataSize(DATA_SIZE)) {
        Size::DataSize(data) => ("data_size", data, headers),
        Size::PacketSize(packet) => ("packet_size", packet, 0),
    };
    let size = u16::try_from(number).ok().and_then(|number| number.checked_add(added));
    size.filter(|size| *size >= headers).ok_or_else(|| {
        let (least, most) = (headers - added, u16::MAX - added);
        field::bad(path, &format!("{number} is not from {least} to {most} bytes"))
    })
}

fn wait(given: Option<pbjson_types::Duration>) -> Result<Duration, BadField> {
    let Some(given) = given else { return Ok(PING_WAIT_DEFAULT) };
    let time = Duration::try_from(given).ok();
    let time = time.filter(|time| !time.is_zero() && *time <= PING_WAIT_LONGEST);
    time.ok_or_else(|| field::bad("wait", &"expected a time above 0 and up to 2 seconds"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing;

    const SITE: &str = "\
hosts:
  - {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: eth1, addresses: 192.0.2.1/24}]}
  - name: gw-b
    vtep: [192.0.2.2, '2001:db8::2']
    underlay: [{interface: eth1, addresses: [192.0.2.2/24, '2001:db8::2/64']}]
  - {name: bare}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a]}]
tunnels: [{name: tor, zone: dc, remote: 192.0.2.9}]
";

    #[test]
    fn target_is_an_address_a_host_or_a_tunnel() {
        let site = testing::shared(SITE, &["eth1"]).site();
        for (target, version, expected) in [
            ("198.51.100.7", IpVersion::Unspecified, "198.51.100.7"),
            ("@198.51.100.7", IpVersion::Ipv4, "198.51.100.7"),
            ("gw-b", IpVersion::Unspecified, "192.0.2.2"),
            ("hosts/gw-b", IpVersion::Ipv6, "2001:db8::2"),
            ("@tor", IpVersion::Unspecified, "192.0.2.9"),
            ("tor", IpVersion::Ipv6, "has only 192.0.2.9"),
            ("bare", IpVersion::Unspecified, "has no `vtep`"),
            ("gw-a", IpVersion::Unspecified, "is an address of gw-a"),
            ("224.0.0.1", IpVersion::Unspecified, "multicast"),
            ("fe80::1", IpVersion::Unspecified, "link-local"),
            ("192.0.2", IpVersion::Unspecified, "is no IP address"),
        ] {
            let (target, ip_version) = (target.to_owned(), version.into());
            let parsed =
                parse(&site, &v1::PingRequest { target, ip_version, ..Default::default() });

            let shown = parsed.map_or_else(|failure| failure.message, |ping| ping.to.to_string());
            assert!(shown.contains(expected), "{shown}");
        }
    }

    #[test]
    fn size_counts_the_headers_of_the_ip_version() {
        for (to, headers) in [("192.0.2.2", 28_u16), ("2001:db8::2", 48)] {
            let packet = |given| size(Some(given), to.parse().unwrap()).ok();
            let least = u32::from(headers);

            assert_eq!(packet(Size::DataSize(0)), Some(headers));
            assert_eq!(packet(Size::DataSize(65_535 - least)), Some(u16::MAX));
            assert_eq!(packet(Size::DataSize(65_536 - least)), None);
            assert_eq!(packet(Size::PacketSize(least)), Some(headers));
            assert_eq!(packet(Size::PacketSize(least - 1)), None);
        }
    }
}
