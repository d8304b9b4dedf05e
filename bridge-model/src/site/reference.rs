//! The top-level keys of the site file, with everything below them.

use super::failover::TimerKeys;
use super::keys::{KeyInfo, Mapping};
use crate::topology::{
    AccessPort, Bridge, GatewayBridge, Host, Kind, Lag, StaticMac, TrunkPort, Tunnel, TunnelZone,
    VlanLink,
};

/// Every key of the site file but `description`, `labels` and `owner`, which every object takes.
pub fn reference() -> Vec<KeyInfo> {
    Kind::ALL.iter().map(|kind| section(*kind)).chain([super::vlans::reference()]).collect()
}

fn section(kind: Kind) -> KeyInfo {
    let list = |keys, meaning| KeyInfo {
        name: kind.collection(),
        holds: "a list",
        default: Some("empty".to_owned()),
        meaning,
        keys,
        ..KeyInfo::default()
    };
    match kind {
        Kind::Host => list(Host::keys(), "The machines that run the daemon."),
        Kind::Bridge => {
            list(Bridge::keys(), "VLAN-agnostic layer 2 networks, each with one MAC table.")
        }
        Kind::GatewayBridge => list(
            GatewayBridge::keys(),
            "VLAN-aware devices: each owns trunks and says which VLAN leads to which bridge.",
        ),
        Kind::Lag => list(
            Lag::keys(),
            "Link aggregation groups (LAGs, IEEE 802.1AX), each of which can carry a trunk.",
        ),
        Kind::Trunk => {
            list(TrunkPort::keys(), "Ports of gateway bridges; they carry tagged frames.")
        }
        Kind::VlanLink => {
            list(VlanLink::keys(), "Which VID of a gateway bridge leads into which bridge.")
        }
        Kind::AccessPort => {
            list(AccessPort::keys(), "Ports of bridges; they carry untagged frames.")
        }
        Kind::StaticMac => list(
            StaticMac::keys(),
            "MACs that are fixed to a port; they take precedence over learned entries.",
        ),
        Kind::TunnelZone => list(
            TunnelZone::keys(),
            "Groups of hosts that are joined by a full mesh of tunnels of one kind.",
        ),
        Kind::Tunnel => list(
            Tunnel::keys(),
            "Tunnels from the hosts of a zone to external VTEPs, which do not run sluiced, such as \
             a Linux or Open vSwitch VXLAN port.",
        ),
        Kind::Failover => KeyInfo {
            holds: "{heartbeatInterval: 5ms, multiplier: 4}",
            default: Some("these values".to_owned()),
            note: Some(
                "It is one mapping, not a list: see [Fail-over timers](../operate/redundancy.md#timers).",
            ),
            ..list(
                TimerKeys::keys(),
                "The fail-over timers of the whole site. A lease lasts the interval times the \
                 multiplier, 30s at most; the backup takes over about 1.2 leases after the last \
                 heartbeat of the designated forwarder.",
            )
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::parse_objects;
    use crate::site::storm::{STORM_DEFAULT, trunk_storm_keys};

    #[test]
    fn parser_accepts_every_documented_key() {
        fn without_values(keys: &[KeyInfo]) -> String {
            let entry = |key: &KeyInfo| match key.holds {
                _ if key.keys.is_empty() => format!("{}: null", key.name),
                "a list" => format!("{}: [{}]", key.name, without_values(&key.keys)),
                _ => format!("{}: {}", key.name, without_values(&key.keys)),
            };
            format!("{{{}}}", keys.iter().map(entry).collect::<Vec<_>>().join(", "))
        }
        let errors = parse_objects("site", &without_values(&reference())).unwrap_err();
        assert!(errors.iter().all(|error| error.code == "missing_key"), "{errors}");
    }

    #[test]
    fn documented_storm_control_default_matches_rates() {
        for key in trunk_storm_keys().into_iter().take(3) {
            let entry = format!("{}: {}", key.name, key.default.unwrap());
            assert!(STORM_DEFAULT.split(['{', ',', '}']).any(|it| it.trim() == entry), "{entry}");
        }
    }
}
