//! The closed list of events, as `sluice events` and the API name them.

macro_rules! events {
    ($($(#[$about:meta])+ $kind:ident = $name:literal { $($(#[$doc:meta])+ $event:ident = $action:literal,)+ })+) => {
        /// The subject of an event.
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

            /// The subject of the event.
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
        /// It has started.
        HostStarted = "started",
        /// It was asked to stop.
        HostStopping = "stopping",
    }
    /// The site.
    Site = "site" {
        /// This host runs a new revision.
        SiteChanged = "changed",
    }
    /// An interface.
    Link = "link" {
        /// It has a carrier.
        LinkUp = "up",
        /// It has lost its carrier.
        LinkDown = "down",
        /// Its device has vanished.
        LinkGone = "gone",
        /// It was added to the host.
        LinkAdded = "added",
        /// Its definition has changed.
        LinkChanged = "changed",
        /// It was removed from the host.
        LinkRemoved = "removed",
    }
    /// A LAG.
    Lag = "lag" {
        /// It carries frames.
        LagUp = "up",
        /// No member of this host is in use.
        LagDown = "down",
        /// A member is in use.
        LagJoined = "joined",
        /// A member is no longer in use.
        LagLeft = "left",
    }
    /// A tunnel, or all of them.
    Tunnel = "tunnel" {
        /// The peer answers again.
        TunnelUp = "up",
        /// The peer is declared down.
        TunnelDown = "down",
        /// This host reaches no peer.
        Isolated = "isolated",
        /// This host reaches a peer again.
        Reconnected = "reconnected",
    }
    /// The designated forwarder role has passed between hosts.
    Takeover = "takeover" {
        /// This host has replaced one that failed.
        Failover = "failover",
        /// This host has replaced one that handed over.
        Switchover = "switchover",
        /// This host has lost its leases.
        Fenced = "fenced",
    }
    /// Which trunk forwards a VLAN.
    Forwarding = "forwarding" {
        /// A trunk of this host forwards more VLANs.
        ForwardingStarted = "started",
        /// It forwards fewer.
        ForwardingStopped = "stopped",
        /// This host reaches VLANs, and their MACs, by another trunk or host.
        Rerouted = "rerouted",
    }
    /// A condition of `sluice status`.
    Condition = "condition" {
        /// It has begun.
        ConditionRaised = "raised",
        /// It is over.
        ConditionCleared = "cleared",
    }
    /// The MACs of whole ports.
    Flush = "flush" {
        /// They were flushed together.
        Flushed = "flushed",
    }
    /// One MAC.
    Mac = "mac" {
        /// It is new in the table.
        MacLearned = "learned",
        /// It is behind another port or VLAN.
        MacMoved = "moved",
        /// It is flapping, and is pinned to a port.
        MacPinned = "pinned",
        /// It was idle for the ageing time.
        MacAged = "aged",
        /// It went with a flush.
        MacFlushed = "flushed",
        /// It was deleted, withdrawn, or replaced by a static entry.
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
