//! The source guard (rules SG1 to SG5). It reads frames by itself, so that it shares no mistake with the pipeline.

use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason::{
    self, SourceGuardAddress, SourceGuardHeader, SourceGuardServer,
};
use bridge_model::compile::{BridgePortKey, Domain};
use bridge_model::topology::SourceGuard;

use super::classify::Arrival;
use super::site::Site;

type Checked = Result<(), DropReason>;

impl Site {
    /// Rule 2.8: checks a frame from a local port. A VLAN that only transits this host does not pass its link.
    pub(super) fn check_source_guard(&self, arrival: &Arrival, frame: &[u8]) -> Checked {
        let guard = match (&arrival.domain, &arrival.bridge_port) {
            (Domain::Transit(..), _) => None,
            (_, BridgePortKey::Access(port)) => {
                self.topology.access_ports[port].source_guard.as_ref()
            }
            (_, vlan) => self
                .link_key(vlan)
                .and_then(|key| self.topology.vlan_links[&key].source_guard.as_ref()),
        };
        guard.map_or(Ok(()), |guard| Guard(guard).ethernet(&frame[12..], 0))
    }
}

fn require(holds: bool, reason: DropReason) -> Checked {
    if holds { Ok(()) } else { Err(reason) }
}

fn after(bytes: &[u8], at: usize) -> Result<&[u8], DropReason> {
    bytes.get(at..).ok_or(SourceGuardHeader)
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N], DropReason> {
    after(bytes, at)?.first_chunk().copied().ok_or(SourceGuardHeader)
}

fn number(bytes: &[u8], at: usize) -> Result<usize, DropReason> {
    Ok(u16::from_be_bytes(field(bytes, at)?).into())
}

struct Guard<'a>(&'a SourceGuard);

impl Guard<'_> {
    /// SG1 and SG2.
    fn listed(&self, address: IpAddr) -> Checked {
        require(self.0.allows(address), SourceGuardAddress)
    }

    /// SG3.
    fn listed_or_unspecified(&self, address: IpAddr) -> Checked {
        if address.is_unspecified() { Ok(()) } else { self.listed(address) }
    }

    /// Checks the bytes from a type field on, behind `depth` tags and SNAP headers.
    fn ethernet(&self, bytes: &[u8], depth: usize) -> Checked {
        require(depth <= 8, SourceGuardHeader)?;
        let (kind, payload) = (number(bytes, 0)?, after(bytes, 2)?);
        let is_snap =
            [0, 0xf8].iter().any(|last| payload.starts_with(&[0xaa, 0xaa, 3, 0, 0, *last]));
        match kind {
            0x8100 | 0x88a8 | 0x9100 => self.ethernet(after(payload, 2)?, depth + 1),
            0..0x600 | 0x8870 if is_snap => self.ethernet(after(payload, 6)?, depth + 1),
            0x0806 => {
                require(field(payload, 2)? == [8, 0, 6, 4], SourceGuardHeader)?;
                self.listed_or_unspecified(field::<4>(payload, 14)?.into())
            }
            0x0800 => self.ipv4(payload),
            0x86dd => self.ipv6(payload),
            _ => Ok(()),
        }
    }

    fn ipv4(&self, packet: &[u8]) -> Checked {
        let source = field::<4>(packet, 12)?.into();
        let words = usize::from(packet[0] % 16);
        require(words >= 5, SourceGuardHeader)?;
        let upper = after(packet, 4 * words)?;
        let (is_first, has_more) =
            (number(packet, 6)?.is_multiple_of(0x2000), packet[6] & 0x20 != 0);
        let port = if is_first && packet[9] == 17 { number(upper, 2)? } else { 0 };
        let is_request = port == 67 && !has_more && upper.get(8) == Some(&1);
        if is_request || is_first && packet[9] == 2 {
            return self.listed_or_unspecified(source);
        }
        require(self.0.dhcp_server || ![67, 68].contains(&port), SourceGuardServer)?;
        self.listed(source)
    }

    fn ipv6(&self, packet: &[u8]) -> Checked {
        let source = field::<16>(packet, 8)?.into();
        let (mut rest, mut protocol, mut chain) = (after(packet, 40)?, packet[6], Vec::new());
        while [0, 43, 44, 51, 60, 135, 139, 140, 253, 254].contains(&protocol) {
            let [next, units] = field(rest, 0)?;
            if protocol == 44 && number(rest, 2)? >= 8 {
                return self.listed(source);
            }
            if protocol == 44 && !chain.contains(&44) {
                let padding = packet.len().saturating_sub(40 + number(packet, 4)?);
                rest = &rest[..rest.len().saturating_sub(padding)];
            }
            let unit_len = match protocol {
                44 => 0,
                51 => 4,
                _ => 8,
            };
            chain.push(protocol);
            require(chain.len() <= 8, SourceGuardHeader)?;
            (rest, protocol) = (after(rest, 8 + unit_len * usize::from(units))?, next);
        }
        require(protocol < 148, SourceGuardHeader)?;
        let is_fragment = chain.contains(&44);
        if protocol == 17 {
            let port = number(rest, 2)?;
            let is_reply = port == 546 || port == 547 && (is_fragment || rest.get(8) == Some(&13));
            require(self.0.dhcp_server || !is_reply, SourceGuardServer)?;
        } else if protocol == 58 {
            match field(rest, 0)? {
                [131..=133 | 135 | 143] => return self.listed_or_unspecified(source),
                [134 | 137] => require(self.0.router_advertisements, SourceGuardServer)?,
                [136] if is_fragment => return Err(SourceGuardHeader),
                [136] => self.listed(field::<16>(rest, 8)?.into())?,
                _ => {}
            }
        }
        self.listed(source)
    }
}
