//! Sections 2.3, 2.5 and 3: classifies a frame to its bridge, and decides which tags are popped.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortKey, Domain, StormLimits};
use bridge_model::topology::{AccessPort, LinkKey, StormControl, TrunkPort};
use bridge_model::types::{Name, Tpid, VlanId, VlanTag};
use wire::ethernet::Header;
use wire::tunnel::Mark;

use super::site::{Ports, Site};

/// A classified frame.
#[derive(Clone, Debug)]
pub(super) struct Arrival {
    /// The domain in which the frame is learned and forwarded.
    pub(super) domain: Domain,
    /// For a transparent bridge, the VID of the payload's outer tag.
    pub(super) payload_vid: Option<VlanId>,
    /// The bridge port that the sender is behind.
    pub(super) bridge_port: BridgePortKey,
    /// The port or tunnel that the frame arrived on.
    pub(super) ingress: Ingress,
    /// The number of tags popped.
    pub(super) popped: usize,
    /// The storm limits of the ingress port.
    pub(super) storm: StormControl,
}

/// The port or tunnel by which a frame reached this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Ingress {
    /// A local port, with the VID if it is a trunk.
    Port(Name, Option<VlanId>),
    /// A tunnel, with the peer's port name and the mark that it sent.
    Tunnel(Name, Mark),
}

impl Arrival {
    /// Returns the ingress port and VID.
    pub(super) fn port_and_vid(&self) -> (&Name, Option<VlanId>) {
        match &self.ingress {
            Ingress::Port(port, vid) => (port, *vid),
            Ingress::Tunnel(port, _) => (port, None),
        }
    }

    /// Returns the mark set by the sending host.
    pub(super) fn mark(&self) -> Mark {
        match self.ingress {
            Ingress::Port(..) => Mark::NONE,
            Ingress::Tunnel(_, mark) => mark,
        }
    }

    /// Whether the frame arrived in a tunnel.
    pub(super) fn is_tunnelled(&self) -> bool {
        matches!(self.ingress, Ingress::Tunnel(..))
    }
}

impl Site {
    /// Rule 2.3: checks the admin state of the frame's port. The trunk, if any, gets control frames, tagged frames and,
    /// with a native VLAN, untagged frames. The access port gets the rest. On an interface with an underlay link, a
    /// priority tag counts as untagged.
    pub(super) fn check_admin(
        &self,
        ports: Ports<'_>,
        header: &Header,
        is_control: bool,
    ) -> Result<(), DropReason> {
        let is_tagged = header.outer_vid_raw().is_some_and(|vid| vid != 0 || !ports.underlay);
        let is_up = match ports {
            Ports { trunk: Some(trunk), access, .. }
                if is_control || is_tagged || trunk.native.is_some() || access.is_none() =>
            {
                self.trunk_is_up(trunk)
            }
            Ports { access, .. } => access.is_none_or(|access| self.access_is_up(access)),
        };
        if is_up { Ok(()) } else { Err(DropReason::AdminDown) }
    }

    /// Classifies a frame to its learning domain and bridge port (rule 2.5 and section 3).
    pub(super) fn classify(
        &self,
        ports: Ports<'_>,
        header: &Header,
    ) -> Result<Arrival, DropReason> {
        let Some(tag) = header.outer else {
            return self.untagged(ports, 0);
        };
        match ports {
            Ports { trunk: Some(trunk), .. } => {
                if tag.tpid != trunk.tpid {
                    return Err(DropReason::BadTpid);
                }
                match named_vid(tag)? {
                    None => self.untagged(ports, 1),
                    Some(vid) => self.on_trunk(trunk, vid, header.inner, 1),
                }
            }
            Ports { access: Some(access), .. } => match (self.is_transparent(access), tag) {
                (true, tag) => Ok(self.on_access(access, named_vid(tag)?, 0)),
                (false, tag) => match named_vid(tag)? {
                    _ if self.is_dot1q_tunnel(access) => Ok(self.on_access(access, None, 0)),
                    None => self.untagged(ports, 1),
                    Some(_) => Err(DropReason::TaggedOnAccess),
                },
            },
            Ports { trunk: None, access: None, .. } => Err(DropReason::PortUnbound),
        }
    }

    /// Classifies an untagged frame, or one whose priority tag is popped.
    fn untagged(&self, ports: Ports<'_>, popped: usize) -> Result<Arrival, DropReason> {
        match ports {
            Ports { trunk: Some(trunk), .. } if let Some(vid) = trunk.native => {
                self.on_trunk(trunk, vid, None, popped)
            }
            Ports { access: Some(access), .. } => {
                // Check the access port too: for a priority-tagged frame, only the trunk's state was checked.
                if !self.access_is_up(access) {
                    return Err(DropReason::AdminDown);
                }
                Ok(self.on_access(access, None, popped))
            }
            Ports { trunk: Some(_), access: None, .. } => Err(DropReason::UntaggedOnTrunk),
            Ports { trunk: None, access: None, .. } => Err(DropReason::PortUnbound),
        }
    }

    fn is_transparent(&self, access: &AccessPort) -> bool {
        self.bridge(&access.bridge).is_some_and(|bridge| bridge.transparent)
    }

    fn is_dot1q_tunnel(&self, access: &AccessPort) -> bool {
        self.bridge(&access.bridge).is_some_and(|bridge| bridge.dot1q_tunnel)
    }

    fn on_access(
        &self,
        access: &AccessPort,
        payload_vid: Option<VlanId>,
        popped: usize,
    ) -> Arrival {
        Arrival {
            domain: self.domain_of(&access.bridge),
            payload_vid,
            bridge_port: BridgePortKey::Access(access.name.clone()),
            ingress: Ingress::Port(access.name.clone(), None),
            popped,
            storm: StormControl { per_vlan: StormLimits::default(), ..access.storm_control },
        }
    }

    fn on_trunk(
        &self,
        trunk: &TrunkPort,
        vid: VlanId,
        inner: Option<VlanTag>,
        popped: usize,
    ) -> Result<Arrival, DropReason> {
        if !self.carries(trunk, vid) {
            return Err(DropReason::VlanUnknown);
        }
        let (link, popped) = match self.link(trunk, vid, inner, popped) {
            // The link is not attached on this host, so the whole VID is forwarded trunk to trunk, whatever the inner
            // tag is.
            (Some(link), _) if !self.is_attached(&link.key) => (None, popped),
            found => found,
        };
        let inner_vid = link.and_then(|link| link.key.inner_vid);
        let gateway_bridge = trunk.gateway_bridge.clone();
        let key = LinkKey { gateway_bridge, vid, inner_vid };
        let bridge_port = self.trunk_bridge_port(trunk, &key);
        let domain = match link.filter(|link| self.is_attached(&link.key)) {
            Some(link) => {
                let bridge = self.bridge(&link.bridge).ok_or(DropReason::VlanUnknown)?;
                if !bridge.admin.is_up() {
                    return Err(DropReason::AdminDown);
                }
                self.domain_of(&bridge.name)
            }
            None => Domain::Transit(trunk.gateway_bridge.clone(), vid),
        };
        let transits = self.passes_through(&trunk.gateway_bridge, vid);
        let passes = match &domain {
            Domain::Transit(..) => self.trunk_is_usable(trunk),
            Domain::Bridge(_) | Domain::Transparent(_) => self
                .gateway_of(trunk)
                .is_some_and(|gateway| self.forwarders(gateway, &key).contains(&trunk)),
        };
        if !passes || !self.bridge_ports(&domain).contains(&bridge_port) {
            return Err(if link.is_some() || transits {
                DropReason::TrunkStandby
            } else {
                DropReason::VlanUnknown
            });
        }
        let ingress = Ingress::Port(trunk.name.clone(), Some(vid));
        let storm = trunk.storm_control;
        Ok(Arrival { domain, payload_vid: None, bridge_port, ingress, popped, storm })
    }

    /// Returns the VLAN link for `vid`, alone or paired with the inner customer tag, and the number of tags popped. A
    /// pair needs both tags, so an untagged frame in the native VLAN never matches one.
    fn link(
        &self,
        trunk: &TrunkPort,
        vid: VlanId,
        inner: Option<VlanTag>,
        popped: usize,
    ) -> (Option<&bridge_model::topology::VlanLink>, usize) {
        let find = |inner_vid| {
            let gateway_bridge = trunk.gateway_bridge.clone();
            self.topology.vlan_links.get(&LinkKey { gateway_bridge, vid, inner_vid })
        };
        if let Some(link) = find(None) {
            return (Some(link), popped);
        }
        let customer = inner
            .filter(|tag| tag.tpid == Tpid::CTag)
            .and_then(|tag| VlanId::new(tag.vid_raw()).ok());
        // A customer tag that matches no pair is payload.
        match customer.and_then(|_| find(customer)) {
            Some(link) => (Some(link), popped + 1),
            None => (None, popped),
        }
    }
}

/// The VID of a tag: `None` for a priority tag.
pub(super) fn named_vid(tag: VlanTag) -> Result<Option<VlanId>, DropReason> {
    match tag.vid_raw() {
        0 => Ok(None),
        raw => VlanId::new(raw).map(Some).map_err(|_| DropReason::VlanReserved),
    }
}
