//! The parts of a support bundle that show the view of the zone's controller: FRR, or OVN's `hardware_vtep` database.

use std::ffi::OsString;
use std::path::Path;

use bridge_model::site;
use bridge_model::topology::ControlPlane;

use super::fetch;
use super::plan::{Part, Source};

/// The defaults of `evpn.run_dir` and `ovsdb.remote` in the node file.
const FRR_RUN_DIR: &str = "/run/frr";
const OVSDB_REMOTE: &str = "unix:/run/vtep/db.sock";

/// Files under `frr/`, and the commands of `vtysh` that print them.
const FRR_COMMANDS: &[(&str, &str)] = &[
    ("version.txt", "show version"),
    ("running-config.txt", "show running-config"),
    ("bgp-summary.txt", "show bgp summary"),
    ("bgp-neighbors.txt", "show bgp neighbors"),
    ("bgp-ipv4.txt", "show bgp ipv4 unicast"),
    ("bgp-evpn.txt", "show bgp l2vpn evpn route"),
    ("vnis.txt", "show evpn vni detail"),
    ("bfd.txt", "show bfd peers"),
];

/// Lists the parts for the control planes that the site file names. It needs no daemon. `node` is the node file.
pub(super) fn parts(site_file: &Path, node: &toml::Table) -> Vec<Part> {
    let text = fetch::file(site_file).text.filter(|text| text.contains("controlPlane"));
    let site = text.and_then(|text| site::parse_objects("the site", &text).ok());
    let zones = site.iter().flat_map(|site| site.tunnel_zones.values());
    let sources: Vec<ControlPlane> = zones.map(|zone| zone.control_plane).collect();
    let key = |table: &str, key: &str| node.get(table)?.get(key)?.as_str();
    let words = |words: &[&str]| words.iter().map(OsString::from).collect::<Vec<_>>();
    let mut parts = Vec::new();
    if sources.contains(&ControlPlane::Evpn) {
        let run_dir = key("evpn", "run_dir").unwrap_or(FRR_RUN_DIR);
        parts.extend(FRR_COMMANDS.iter().map(|&(name, command)| Part {
            name: format!("frr/{name}"),
            source: Source::Frr(words(&["vtysh", "--vty_socket", run_dir, "-c", command])),
        }));
        let source = Source::Program(words(&["bridge", "fdb", "show"]));
        parts.push(Part { name: "frr/kernel-fdb.txt".to_owned(), source });
    }
    if sources.contains(&ControlPlane::Ovsdb) {
        let remote = key("ovsdb", "remote").unwrap_or(OVSDB_REMOTE);
        let source = Source::Program(words(&["ovsdb-client", "dump", remote, "hardware_vtep"]));
        parts.push(Part { name: "ovn/hardware-vtep.txt".to_owned(), source });
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundle_asks_only_the_controller_that_the_site_names() {
        let node = "evpn.run_dir = '/run/my frr'\novsdb.remote = 'unix:/db'".parse().unwrap();
        let first_source = |plane: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let site = format!("tunnelZones: [{{name: dc, kind: vxlan, controlPlane: {plane}}}]");
            std::fs::write(file.path(), site).unwrap();
            parts(file.path(), &node).first().map(|part| part.source.to_string())
        };

        assert_eq!(first_source("evpn").unwrap(), "vtysh --vty_socket /run/my frr -c show version");
        assert_eq!(first_source("ovsdb").unwrap(), "ovsdb-client dump unix:/db hardware_vtep");
        assert_eq!(first_source("none"), None);
    }
}
