//! The wire format of a loop probe, inside its [`Envelope`]. It is authenticated, so that an outsider cannot get a VLAN
//! blocked.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | `SLLP` |
//! | 1 | version, 1 |
//! | 1 | flags: 1 the sending port is blocked, 2 it is an access port |
//! | 16 | the cluster |
//! | 8, 8 | the run of the sender, and the probe's number in it |
//! | 8, 8 | host and port |
//! | 2, 2 | the VID, outer and inner; 0 is none |
//! | 8, 8 | the bridge that this leads to, and the segment; 0 is none |
//! | 16 | HMAC-SHA256 over all before it, first half |
//!
//! Numbers are big endian. Names are hashed: every host of the cluster has the site and can look them up, and outsiders
//! should not learn them.

use std::fmt;

use bridge_model::compile::NameHash;
use bridge_model::key::{ClusterKey, TAG_LEN};
use bridge_model::replicated::ClusterId;
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::{MacAddr, Name, Tpid, VlanId, VlanTag};
use wire::bytes::array;
use wire::ethernet::Header;
use wire::probe::Envelope;

const MAGIC: [u8; 4] = *b"SLLP";
const VERSION: u8 = 1;
const PASSIVE: u8 = 1;
const ACCESS: u8 = 2;
const BODY_LEN: usize = 74;

/// Why a frame is not a probe of this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// Not a probe, or cut short.
    #[error("not a probe, or truncated")]
    Malformed,
    /// An unsupported format version.
    #[error("probe of version {0}, expected 1: finish the upgrade of all members")]
    Version(u8),
    /// Sealed with another key: another cluster's, or forged.
    #[error("probe failed authentication: it is from another cluster, or forged")]
    Seal,
}

/// The bridge port that sent a probe: a VLAN of a trunk, or an access port, on any host.
///
/// Loop detection blocks the end of a loop that has the greater `Origin`. An access port sorts above a trunk VLAN,
/// because more end hosts depend on a VLAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    /// Whether the port is an access port.
    pub is_access: bool,
    /// The hashed name of the port.
    pub port: NameHash,
    /// The outer VID.
    pub vid: Option<VlanId>,
    /// The inner VID, if the VLAN is a QinQ pair.
    pub inner_vid: Option<VlanId>,
    /// The hashed name of the host.
    pub host: NameHash,
}

impl Origin {
    /// Formats the names of the port and its host, if the site still has them.
    pub fn describe<'t>(&'t self, topology: &'t Topology) -> impl fmt::Display + 't {
        Described { origin: self, topology }
    }
}

struct Described<'t> {
    origin: &'t Origin,
    topology: &'t Topology,
}

impl fmt::Display for Described<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin, topology } = self;
        let is_it = |name: &&Name| NameHash::of(name) == origin.port;
        let port = if origin.is_access {
            let port = topology.access_ports.keys().find(is_it);
            port.map(|port| ObjectRef::new(Kind::AccessPort, port))
        } else {
            topology.trunks.keys().find(is_it).map(|port| ObjectRef::new(Kind::Trunk, port))
        };
        match port {
            Some(port) => port.fmt(f)?,
            None => f.write_str("a removed port")?,
        }
        if let Some(vid) = origin.vid {
            write!(f, " VLAN {vid}")?;
        }
        if let Some(inner) = origin.inner_vid {
            write!(f, ".{inner}")?;
        }
        let host = topology.hosts.keys().find(|host| NameHash::of(host) == origin.host);
        host.map_or(Ok(()), |host| write!(f, " on {host}"))
    }
}

/// A decoded loop probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// Identifies the run of the sender's process; changes at each restart.
    pub run: u64,
    /// The probe's sequence number within that run.
    pub sequence: u64,
    /// The bridge port that sent the probe.
    pub origin: Origin,
    /// The sending port is blocked, and sends nothing but probes.
    pub is_passive: bool,
    /// The bridge of the sending port.
    pub bridge: NameHash,
    /// The sending port's Ethernet segment. Ports of one segment never forward to each other.
    pub segment: Option<NameHash>,
}

impl Probe {
    /// Builds the complete frame, with this host's address `source` as source MAC.
    pub fn frame(
        &self,
        key: &ClusterKey,
        envelope: Envelope,
        source: MacAddr,
        tpid: Tpid,
    ) -> Vec<u8> {
        let tag = |tpid, vid: VlanId| VlanTag { tpid, tci: vid.get() };
        let outer = self.origin.vid.map(|vid| tag(tpid, vid));
        let inner = self.origin.inner_vid.map(|vid| tag(Tpid::CTag, vid));
        let tags: Vec<VlanTag> = outer.into_iter().chain(inner).collect();
        envelope.frame(source, &tags, &self.seal(key))
    }

    fn seal(&self, key: &ClusterKey) -> Vec<u8> {
        let Origin { is_access, port, vid, inner_vid, host } = self.origin;
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let mut bytes = Vec::with_capacity(BODY_LEN + TAG_LEN);
        bytes.extend(MAGIC);
        bytes.extend([VERSION, flag(self.is_passive, PASSIVE) | flag(is_access, ACCESS)]);
        bytes.extend(self.cluster.0);
        let numbers = [self.run, self.sequence, host.0, port.0];
        bytes.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
        let vids = [vid, inner_vid].map(|vid| vid.map_or(0, VlanId::get));
        bytes.extend(vids.iter().flat_map(|vid| vid.to_be_bytes()));
        bytes.extend(self.bridge.0.to_be_bytes());
        bytes.extend(self.segment.map_or(0, |segment| segment.0).to_be_bytes());
        let tag = key.tag(&bytes);
        bytes.extend(tag);
        bytes
    }

    /// Authenticates and parses a frame whose Ethernet header is `header`.
    pub fn open(frame: &[u8], header: &Header, key: &ClusterKey) -> Result<Self, Unreadable> {
        // Any bytes after the tag are padding.
        let sealed = wire::probe::body(frame, header).and_then(|p| p.get(..BODY_LEN + TAG_LEN));
        let (body, tag) = sealed.ok_or(Unreadable::Malformed)?.split_at(BODY_LEN);
        if !body.starts_with(&MAGIC) {
            return Err(Unreadable::Malformed);
        }
        match body.get(4) {
            Some(&VERSION) => {}
            version => return Err(Unreadable::Version(version.copied().unwrap_or_default())),
        }
        if !key.verifies(body, tag) {
            return Err(Unreadable::Seal);
        }
        Self::read(body).ok_or(Unreadable::Malformed)
    }

    /// Parses a probe of any cluster, without authenticating it. Also returns its sealed bytes.
    pub(super) fn peek<'f>(frame: &'f [u8], header: &Header) -> Option<(Self, &'f [u8])> {
        let sealed = wire::probe::body(frame, header)?.get(..BODY_LEN + TAG_LEN)?;
        let is_known = sealed.starts_with(&MAGIC) && sealed.get(4) == Some(&VERSION);
        Some((Self::read(sealed).filter(|_| is_known)?, sealed))
    }

    fn read(body: &[u8]) -> Option<Self> {
        let word = |at: usize| array(body, at).map(u64::from_be_bytes);
        let vid = |at: usize| {
            let raw = array(body, at).map(u16::from_be_bytes);
            raw.map(|raw| VlanId::new(raw).ok())
        };
        let flags = *body.get(5)?;
        Some(Self {
            cluster: ClusterId(array(body, 6)?),
            run: word(22)?,
            sequence: word(30)?,
            origin: Origin {
                is_access: flags & ACCESS != 0,
                host: NameHash(word(38)?),
                port: NameHash(word(46)?),
                vid: vid(54)?,
                inner_vid: vid(56)?,
            },
            is_passive: flags & PASSIVE != 0,
            bridge: NameHash(word(58)?),
            segment: Some(NameHash(word(66)?)).filter(|segment| segment.0 != 0),
        })
    }
}
