//! The LACP system ID of this host. It is chosen once and kept in the state folder: a switch takes a
//! LAG down when the ID changes, and the MAC of an underlay link on a LAG is derived from it.

use std::path::Path;

use bridge_model::election::derived_mac;
use bridge_model::types::{IndividualMac, MacAddr, Name};
use pmd_config::node::Kind;

use crate::drivers::site_store::durable;
use crate::state::interface::Interface;
use crate::state::interfaces::Interfaces;

const FILE: &str = "lacp-system-id";

/// Returns the MACs of NICs and existing kernel interfaces. Other interface kinds are skipped, because their MACs are
/// random or identical on every host.
pub(super) fn own_macs(interfaces: &Interfaces) -> Vec<MacAddr> {
    let all = interfaces.iter().map(|(_, interface)| interface);
    let own = all.filter(|one| {
        matches!(one.config.kind, Kind::Pci { .. } | Kind::AfPacket { .. } | Kind::AfXdp { .. })
    });
    own.map(Interface::mac).collect()
}

/// Returns the ID stored in `state`, or chooses and stores a new one.
pub(super) fn of_host(state: &Path, host: &Name, own_macs: &[MacAddr]) -> MacAddr {
    let path = state.join(FILE);
    if let Ok(text) = std::fs::read_to_string(&path) {
        if let Some(kept) = text.trim().parse().ok().filter(is_individual) {
            return kept;
        }
        tracing::warn!(path = %path.display(), "no individual MAC in this file: choosing an LACP system ID anew");
    }
    let machine = std::fs::read("/etc/machine-id").unwrap_or_default();
    let chosen = choose(own_macs, &machine, host);
    let kept = std::fs::create_dir_all(state).map_err(|error| error.to_string()).and_then(|()| {
        durable::replace(&path, format!("{chosen}\n").as_bytes()).map_err(|error| error.to_string())
    });
    if let Err(error) = kept {
        tracing::warn!(error, "cannot keep the LACP system ID: it may change with the interfaces");
    }
    chosen
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "for `filter`")]
fn is_individual(mac: &MacAddr) -> bool {
    IndividualMac::try_from(*mac).is_ok()
}

/// The lowest of `own_macs`, or else a locally administered MAC made from the host's identity.
fn choose(own_macs: &[MacAddr], machine: &[u8], host: &Name) -> MacAddr {
    let lowest = own_macs.iter().copied().filter(is_individual).min();
    lowest.unwrap_or_else(|| derived_mac(machine.iter().copied(), host))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mac(text: &str) -> MacAddr {
        text.parse().unwrap()
    }

    #[test]
    fn lacp_system_id_is_the_lowest_mac_and_survives_interface_changes() {
        let (state, host) = (tempfile::tempdir().unwrap(), "gw".parse().unwrap());
        let nics = [mac("b4:96:91:00:00:02"), MacAddr::ZERO, mac("b4:96:91:00:00:01")];
        assert_eq!(of_host(state.path(), &host, &nics), nics[2]);
        assert_eq!(of_host(state.path(), &host, &[mac("00:1b:21:00:00:01")]), nics[2]);
        assert_eq!(of_host(state.path(), &host, &[]), nics[2]);
    }

    #[test]
    fn damaged_system_id_file_is_replaced() {
        let (state, host) = (tempfile::tempdir().unwrap(), "gw".parse().unwrap());
        let nic = mac("b4:96:91:00:00:01");
        for damaged in ["", "b4:96", "01:00:5e:00:00:01"] {
            std::fs::write(state.path().join(FILE), damaged).unwrap();
            assert_eq!(of_host(state.path(), &host, &[nic]), nic);
            assert_eq!(of_host(state.path(), &host, &[]), nic);
        }
    }

    #[test]
    fn generated_system_id_depends_on_machine_id_and_host_name() {
        let id =
            |machine: &str, host: &str| choose(&[], machine.as_bytes(), &host.parse().unwrap());
        let ids = [id("1", "gw-a"), id("2", "gw-a"), id("1", "gw-b")];
        assert!(ids[0] != ids[1] && ids[0] != ids[2] && ids[1] != ids[2]);
        assert!(ids.iter().all(|id| id.octets()[0] & 0x03 == 0x02));
    }
}
