//! The closed list of events, as `sluice events` and the API name them.

macro_rules! events {
    ($($(#[$about:meta])+ $kind:ident = $name:literal { $($(#[$doc:meta])+ $event:ident = $action:literal,)+ })+) => {
        /// The kind of object that an event is about.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum EventKind {
            $($(#[$about])+ $kind,)+
        }

        impl EventKind {
            /// Every event kind, in discriminant order.
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            /// The name shown to users.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)+
                }
            }
        }

        /// The type of an event: a kind and an action.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EventType {
            $($($(#[$doc])+ $event,)+)+
        }

        impl EventType {
            /// Every event type, in discriminant order.
            pub const ALL: &[Self] = &[$($(Self::$event,)+)+];

            /// The kind of object that the event is about.
            pub const fn kind(self) -> EventKind {
                match self {
                    $($(Self::$event)|+ => EventKind::$kind,)+
                }
            }

            /// The action name shown to users. Several kinds may share one.
            pub const fn action(self) -> &'static str {
                const ACTIONS: &[&str] = &[$($($action,)+)+];
                ACTIONS[self as usize]
            }
        }
    };
}

events! {
    /// The daemon.
    Host = "host" {
        /// The daemon has started.
        HostStarted = "started",
        /// The daemon was asked to stop.
        HostStopping = "stopping",
    }
    /// The site.
    Site = "site" {
        /// This host runs a new revision.
        SiteChanged = "changed",
    }
    /// An interface.
    Link = "link" {
        /// The interface has a carrier.
        LinkUp = "up",
        /// The interface has lost its carrier.
        LinkDown = "down",
        /// The interface's device has disappeared.
        LinkGone = "gone",
        /// The interface was added to the host.
        LinkAdded = "added",
        /// The interface's definition has changed.
        LinkChanged = "changed",
        /// The interface was removed from the host.
        LinkRemoved = "removed",
    }
    /// A LAG.
    Lag = "lag" {
        /// The LAG carries frames.
        LagUp = "up",
        /// No LAG member on this host is in use.
        LagDown = "down",
        /// A LAG member came into use.
        LagJoined = "joined",
        /// A LAG member is no longer in use.
        LagLeft = "left",
    }
    /// One tunnel, or the reachability of all peers.
    Tunnel = "tunnel" {
        /// The tunnel's peer answers again.
        TunnelUp = "up",
        /// The tunnel's peer is declared down.
        TunnelDown = "down",
        /// This host leaves its VLANs to other gateways, because of its underlay, its VTEPs or its controller.
        Isolated = "isolated",
        /// That has ended.
        Reconnected = "reconnected",
    }
    /// A change of designated forwarder (DF).
    Takeover = "takeover" {
        /// This host took over from a failed DF.
        Failover = "failover",
        /// This host took over from a DF in a planned switchover.
        Switchover = "switchover",
        /// This host has lost its leases.
        Fenced = "fenced",
    }
    /// A change of the trunk that forwards a VLAN.
    Forwarding = "forwarding" {
        /// A trunk of this host started to forward some VLANs.
        ForwardingStarted = "started",
        /// A trunk of this host stopped forwarding some VLANs.
        ForwardingStopped = "stopped",
        /// This host reaches some VLANs and their MACs through a different trunk or host.
        Rerouted = "rerouted",
    }
    /// A condition of `sluice status`.
    Condition = "condition" {
        /// The condition was raised.
        ConditionRaised = "raised",
        /// The condition has cleared.
        ConditionCleared = "cleared",
    }
    /// A flush of the FDB entries of whole ports.
    Flush = "flush" {
        /// The ports' FDB entries were flushed together.
        Flushed = "flushed",
    }
    /// One FDB entry.
    Mac = "mac" {
        /// The MAC was added to the FDB.
        MacLearned = "learned",
        /// The MAC moved to another port or VLAN.
        MacMoved = "moved",
        /// The MAC is flapping, and was pinned to one port.
        MacPinned = "pinned",
        /// The MAC was idle for the ageing time, and was removed.
        MacAged = "aged",
        /// The MAC was removed by a flush.
        MacFlushed = "flushed",
        /// The MAC was deleted, withdrawn, or replaced by a static entry.
        MacRemoved = "removed",
    }
}

impl EventType {
    /// Every action once, in alphabetical order.
    pub fn actions() -> Vec<&'static str> {
        let mut actions: Vec<_> = Self::ALL.iter().map(|event| event.action()).collect();
        actions.sort_unstable();
        actions.dedup();
        actions
    }
}
