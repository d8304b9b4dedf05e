//! The problems that trunk probes find, and their messages for the operator.

use std::fmt;
use std::time::Duration;

use bridge_model::catalog::condition::Reason;
use bridge_model::text::AndMore;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

/// Maximum number of VID ranges that a message lists. The remaining VLANs are only counted.
const NAMED_RANGES: usize = 16;

/// The failure mode of a trunk that has carrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Frames that the trunk sends do not arrive.
    Mute,
    /// The trunk receives nothing.
    Deaf,
    /// The trunk neither sends nor receives.
    Dead,
}

/// The direction in which probes are lost, as seen from a trunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// This trunk's probes do not reach the peer.
    Outward,
    /// The peer's probes do not reach this trunk.
    Inward,
    /// Probes are lost in both directions.
    Both,
}

/// The action taken on a trunk that is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The trunk is treated as having no carrier.
    Withdrawn,
    /// The trunk keeps only the VLANs that no other trunk carries.
    SharedWithdrawn,
    /// The host's trunks go on passing BPDUs and transit data, and its VLANs move.
    OutOfTree,
    /// The trunk works again, but stays withdrawn until probes have passed for this long.
    Held(Duration),
    /// The trunk stays in use, because no other could take over.
    Kept,
}

/// A problem that probes or BPDUs show on a trunk. A peer is another trunk of the same gateway bridge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The trunk is at fault.
    Silent {
        /// The kind of failure.
        fault: Fault,
        /// The peer trunk whose reports identified the fault.
        peer: Name,
        /// The action taken.
        outcome: Outcome,
    },
    /// Probes are lost, and too little else arrives to tell which trunk is at fault.
    Unclear {
        /// The other trunk.
        peer: Name,
        /// The direction in which probes are lost.
        direction: Direction,
    },
    /// Probes between two trunks are lost, although both trunks pass other traffic.
    Split {
        /// The other trunk.
        peer: Name,
    },
    /// Probes are lost from whichever of two trunks forwards.
    Throttled {
        /// The other trunk.
        peer: Name,
    },
    /// Spanning tree may be holding VLANs back.
    Converging {
        /// The VLANs of that tree.
        vids: VlanSet,
    },
    /// The trunk's switch port should long have opened.
    Guarded {
        /// The VLANs that it discards.
        vids: VlanSet,
    },
    /// The trunk's switch port lacks VLANs.
    VlansLacking {
        /// The missing VLANs.
        vids: VlanSet,
    },
    /// The switch port of this trunk or of the peer lacks VLANs.
    VlansLost {
        /// The other trunk.
        peer: Name,
        /// The missing VLANs.
        vids: VlanSet,
    },
}

impl Problem {
    /// Returns the condition that reports this problem.
    pub const fn reason(&self) -> Reason {
        match self {
            Self::Silent { .. } => Reason::TrunkSilent,
            Self::Converging { .. } => Reason::TreeConverging,
            Self::Guarded { .. } => Reason::SwitchPortBlocked,
            Self::Unclear { .. } | Self::Split { .. } | Self::Throttled { .. } => {
                Reason::TrunkProbesLost
            }
            Self::VlansLacking { .. } | Self::VlansLost { .. } => Reason::VlanMissing,
        }
    }

    /// Returns the effect on traffic, where it is more specific than that of the condition.
    pub const fn effect(&self) -> Option<&'static str> {
        match self {
            Self::VlansLacking { .. } => {
                Some("Another trunk forwards these VLANs, and this one is no backup for them.")
            }
            Self::VlansLost { .. } => Some("These VLANs stay where they are, and may be cut off."),
            Self::Throttled { .. } => {
                Some("The switch may drop other floods of the forwarder too. Unicast passes.")
            }
            Self::Silent { .. }
            | Self::Unclear { .. }
            | Self::Split { .. }
            | Self::Converging { .. }
            | Self::Guarded { .. } => None,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent { outcome: Outcome::Held(time), .. } => write!(
                f,
                "probes pass again; the trunk stays withdrawn until they have passed for {:.0} s",
                time.as_secs_f64()
            ),
            Self::Silent { fault, peer, outcome } => {
                let (what, evidence) = match fault {
                    Fault::Mute => ("from this trunk", "receives other frames, but not its probes"),
                    Fault::Deaf => ("to this trunk", "receives its probes and flooded frames"),
                    Fault::Dead => ("to or from this trunk", "receives frames"),
                };
                let outcome = match outcome {
                    Outcome::Withdrawn | Outcome::Held(_) => "the trunk is withdrawn",
                    Outcome::SharedWithdrawn => "the VLANs that other trunks carry are withdrawn",
                    Outcome::OutOfTree => {
                        "this host takes no VLAN until spanning tree opens one of its trunks"
                    }
                    Outcome::Kept => "other trunks cannot take its VLANs",
                };
                write!(f, "the switch passes nothing {what} (trunks/{peer} {evidence}); {outcome}")
            }
            Self::Unclear { peer, direction } => {
                let direction_text = match direction {
                    Direction::Outward => "from this trunk to",
                    Direction::Inward => "to this trunk from",
                    Direction::Both => "between this trunk and",
                };
                write!(
                    f,
                    "no probe passes {direction_text} trunks/{peer}, and no other traffic shows which of the two has failed; no VLAN is moved"
                )
            }
            Self::Split { peer } => write!(
                f,
                "probes are lost between this trunk and trunks/{peer}, although both receive other frames; no VLAN is moved"
            ),
            Self::Throttled { peer } => write!(
                f,
                "probes are lost from this trunk or trunks/{peer}, whichever forwards, as under the switch's storm control; no VLAN is moved"
            ),
            Self::Converging { vids } => {
                write!(f, "spanning tree is still opening a path for {}", Named(vids))
            }
            Self::Guarded { vids } => write!(
                f,
                "spanning tree keeps the switch port closed for {}, as bridge assurance and loop guard do while no BPDU arrives",
                Named(vids)
            ),
            Self::VlansLacking { vids } => {
                write!(f, "the switch port of this trunk does not carry {}", Named(vids))
            }
            Self::VlansLost { peer, vids } => write!(
                f,
                "the switch port of this trunk or that of trunks/{peer} does not carry {}",
                Named(vids)
            ),
        }
    }
}

struct Named<'a>(&'a VlanSet);

impl fmt::Display for Named<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut named = VlanSet::default();
        for (first, last) in self.0.ranges().into_iter().take(NAMED_RANGES) {
            named.insert_range(first, last);
        }
        let noun = if self.0.len() == 1 { "VLAN" } else { "VLANs" };
        write!(f, "{noun} {named}{}", AndMore(self.0.len() - named.len()))
    }
}
