//! LAGs as the site describes them.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use super::{Attachment, Binding, Topology, TrunkPort, UnderlayLink};
use crate::lacp::{Mode, Rate};
use crate::site::keys::{Group, Key, site_keys};
use crate::site::values::{
    BOOL, LACP_MODE, LACP_RATE, LAG_MEMBERS, NAME, POSITIVE, PRIORITY, UNICAST_MAC,
};
use crate::types::{IndividualMac, Name};

site_keys! {
    /// A link aggregation group (IEEE 802.1AX).
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Lag {
        /// Name of the LAG.
        name: Name => Key::new("name", NAME).identity();
        /// The LAG members. They may be on several hosts if the LAG carries a trunk of a gateway
        /// bridge in mode `mlag`.
        members: Vec<Binding> = Vec::new() => Key::new("members", LAG_MEMBERS).required()
            .note("A LAG member carries nothing else. See [LAG and MLAG](../setup/trunks.md#lag-and-mlag).");
        /// How it speaks LACP.
        lacp: LacpOptions => Group::<LacpOptions, _>::inline();
    }
}

site_keys! {
    /// The LACP settings of a LAG. The defaults work with every LACP partner.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct LacpOptions {
        /// Whether this side starts LACP, or only answers the switch. A `static` LAG has no LACP, and
        /// uses every LAG member that has carrier.
        mode: Mode = Mode::Active => Key::new("lacp", LACP_MODE).api(&["passive", "noLacp"])
            .note("Of the keys below it reads only `minLinks`. See [Without LACP](../setup/trunks.md#without-lacp).");
        /// While no LAG member hears an LACP partner, one of them carries all traffic, as a server
        /// needs to boot from the network.
        fallback: bool = false => Key::new("fallback", BOOL);
        /// How often the switch is asked to send LACPDUs: every second, or every 30 seconds. A link
        /// times out after three such intervals.
        rate: Rate = Rate::Fast => Key::new("rate", LACP_RATE).api(&["slow"]);
        /// How many LAG members have to be available before the LAG comes up.
        min_links: NonZeroU16 = NonZeroU16::MIN => Key::new("minLinks", POSITIVE)
            .note("They are counted over all hosts.");
        /// The LACP key, by which the switch tells the LAGs of one system apart.
        key: Option<NonZeroU16> = None => Key::optional("key", POSITIVE).unset("made from the name");
        /// The LACP system priority. The side with the lower value decides which links are on standby.
        system_priority: u16 = Self::DEFAULT_PRIORITY => Key::new("systemPriority", PRIORITY);
        /// The LACP system ID, by which the switch identifies this side.
        system: Option<IndividualMac> = None => Key::optional("systemId", UNICAST_MAC)
            .unset("the host's own")
            .note("A host takes the lowest MAC of its NICs and `af_packet` interfaces at its first start, and keeps it in `lacp-system-id` in its state folder. The default of an MLAG is computed from the names of the LAG and its first member.");
    }
    fn with_defaults();
}

impl LacpOptions {
    /// The default LACP system priority of most switches.
    pub const DEFAULT_PRIORITY: u16 = 0x8000;
}

impl Default for LacpOptions {
    fn default() -> Self {
        Self::with_defaults()
    }
}

impl Lag {
    /// The hosts that have members in the LAG.
    pub fn hosts(&self) -> BTreeSet<&Name> {
        self.members.iter().map(|member| &member.host).collect()
    }

    /// The site-file key that lets the LAG forward without an LACP partner, if one is set.
    pub fn key_without_lacp(&self) -> Option<&'static str> {
        match self.lacp.mode {
            Mode::Static => Some("lacp"),
            Mode::Active | Mode::Passive => self.lacp.fallback.then_some("fallback"),
        }
    }
}

impl Topology {
    /// The interfaces that carry a trunk: one, or the members of its LAG.
    pub fn links_of_trunk<'a>(&'a self, trunk: &'a TrunkPort) -> &'a [Binding] {
        match &trunk.attachment {
            Some(Attachment::Interface(binding)) => std::slice::from_ref(binding),
            Some(Attachment::Lag(lag)) => self.lags.get(lag).map_or(&[], |lag| &lag.members),
            None => &[],
        }
    }

    /// The LAG that carries a trunk.
    pub fn lag_of_trunk(&self, trunk: &TrunkPort) -> Option<&Lag> {
        match &trunk.attachment {
            Some(Attachment::Lag(lag)) => self.lags.get(lag),
            Some(Attachment::Interface(_)) | None => None,
        }
    }

    /// Whether a trunk goes down when LACPDUs cease.
    pub fn needs_lacp_partner(&self, trunk: &TrunkPort) -> bool {
        self.lag_of_trunk(trunk)
            .is_some_and(|lag| lag.lacp.mode != Mode::Static && !lag.lacp.fallback)
    }

    /// The trunk that a LAG carries.
    pub fn trunk_on_lag(&self, lag: &Name) -> Option<&TrunkPort> {
        let mut trunks = self.trunks.values();
        trunks.find(|trunk| matches!(&trunk.attachment, Some(Attachment::Lag(name)) if name == lag))
    }

    /// The interfaces that carry an underlay link: one, or the members of its LAG.
    pub fn interfaces_of_link<'a>(
        &'a self,
        link: &'a UnderlayLink,
    ) -> impl Iterator<Item = &'a Name> {
        let members = self.lag_of_link(link).into_iter().flat_map(|lag| &lag.members);
        link.attachment.interface().into_iter().chain(members.map(|member| &member.interface))
    }

    /// The LAG that carries an underlay link.
    pub fn lag_of_link(&self, link: &UnderlayLink) -> Option<&Lag> {
        self.lags.get(link.attachment.lag()?)
    }

    /// The trunk that an interface carries, alone or as a LAG member.
    pub fn trunk_on(&self, binding: &Binding) -> Option<&TrunkPort> {
        self.trunks.values().find(|trunk| self.links_of_trunk(trunk).contains(binding))
    }
}
