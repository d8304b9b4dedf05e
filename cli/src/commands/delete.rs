//! `sluice delete`: removes objects by name, by file, by label or by VLAN range, all or none.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use bridge_model::topology::{Failover, Kind, LinkKey, ObjectRef, Selector, Topology, VlanLink};
use bridge_model::types::Name;
use proto::v1::DeleteResourceRequest;
use proto::v1::batch_change_request::step::Step;

use super::change::Change;
use super::confirm::MANY;
use super::vlan_range::VlanRange;
use super::{Document, get};
use crate::args::Delete;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

/// The objects to delete, and notes for the user.
#[derive(Debug, Default)]
struct Deletions {
    /// Resource names with their expected etags. An empty etag is not checked.
    objects: BTreeMap<String, String>,
    notes: Vec<String>,
}

impl Deletions {
    fn add(&mut self, name: &impl ToString) {
        self.objects.insert(name.to_string(), String::new());
    }
}

/// Removes the objects.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Delete,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let document = Document::read_sites_if_any(client, &given.file).await?;
    let selector = given.selector.as_ref().map_or_default(ToString::to_string);
    let mut command = vec!["delete", selector.as_str()];
    command.extend(document.iter().map(|document| document.text.as_str()));
    command.extend(given.objects.iter().map(String::as_str));
    let mut change = Change::new(client, &given.change, &command).await?;
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let mut deletions = Deletions::default();
    let mut default_failover = None;
    if let Some(document) = &document {
        for object in document.objects()? {
            deletions.add(&object.reference());
        }
        // Default fail-over timers are not stored in the site, so they may be missing.
        default_failover = Some(Failover::reference().to_string());
    } else if let Some(lists) = given.vlan_lists() {
        deletions = vlans(&get::whole_site(client).await?.topology, &lists, given)?;
    } else if let Some(selector) = &given.selector {
        deletions = selected(client, &given.kinds().map_err(Failure::Usage)?, selector).await?;
    } else {
        for name in given.names().map_err(Failure::Usage)? {
            add_named(&name, &mut deletions)?;
        }
    }
    let Deletions { objects, mut notes } = deletions;
    if let Some(selector) = given.selector.as_ref().filter(|_| objects.is_empty()) {
        notes.push(format!("no object matches {selector}"));
    }
    change.ask_script_if(objects.len() >= MANY && objects.len() > given.objects.len());
    let step = |(name, etag): (String, String)| {
        let allow_missing = given.allow_missing || Some(&name) == default_failover.as_ref();
        Step::Delete(DeleteResourceRequest { name, etag, allow_missing, ..Default::default() })
    };
    let mut answer = change.submit("delete", objects.into_iter().map(step).collect()).await?;
    answer.notes.splice(..0, notes);
    change.report(&answer, out)
}

/// Adds one object, or the VLAN links of a range.
fn add_named(name: &str, deletions: &mut Deletions) -> Result<(), Failure> {
    let Some(range) = name.strip_prefix("vlanLinks/").and_then(VlanRange::of_links).transpose()?
    else {
        deletions.add(&name);
        return Ok(());
    };
    for vid in range.vids.iter() {
        deletions.add(&ObjectRef::new(Kind::VlanLink, range.link(vid)));
    }
    Ok(())
}

/// Selects the matching objects. Their etags prevent deleting one that is relabelled in the meantime.
async fn selected(
    client: &Client,
    kinds: &[Kind],
    selector: &Selector,
) -> Result<Deletions, Failure> {
    let mut deletions = Deletions::default();
    for kind in kinds {
        let found = get::select(client, *kind, selector).await?.resources;
        deletions.objects.extend(found.into_iter().map(|resource| (resource.name, resource.etag)));
    }
    Ok(deletions)
}

/// Returns the links of the listed VLANs, or all links if there is no list.
fn listed_links<'a>(
    site: &'a Topology,
    lists: &[&str],
    given: &Delete,
) -> Result<BTreeMap<&'a LinkKey, &'a VlanLink>, Failure> {
    if lists.is_empty() {
        return Ok(site.vlan_links.iter().collect());
    }
    let mut links = BTreeMap::new();
    for list in lists {
        let VlanRange { gateway_bridge, vids: mut missing } = VlanRange::in_site(list, site)?;
        missing.retain(|vid| {
            let key = LinkKey { gateway_bridge: gateway_bridge.clone(), vid, inner_vid: None };
            let found = site.vlan_links.get_key_value(&key);
            links.extend(found);
            found.is_none()
        });
        if !missing.is_empty() && !given.allow_missing {
            let message = format!(
                "gateway bridge {gateway_bridge} has no link for VLAN {missing}; nothing was removed\n  \
                 add --allow-missing to remove the others"
            );
            return Err(Failure::NotFound { message });
        }
    }
    Ok(links)
}

/// Selects for deletion the links of the listed VLANs, and each linked bridge that no other object uses.
fn vlans(site: &Topology, lists: &[&str], given: &Delete) -> Result<Deletions, Failure> {
    if lists.is_empty() && given.selector.is_none() {
        return Err(Failure::Usage("expected: sluice delete vlans 100-199".to_owned()));
    }
    let selector = given.selector.clone().unwrap_or_default();
    let mut links = listed_links(site, lists, given)?;
    links.retain(|key, _| selector.selects(site, &ObjectRef::new(Kind::VlanLink, key)));
    let mut deletions = Deletions::default();
    for key in links.keys() {
        deletions.add(&ObjectRef::new(Kind::VlanLink, key));
    }
    let bridges: BTreeSet<&Name> = links.values().map(|link| &link.bridge).collect();
    let staying = site.vlan_links.values().filter(|link| !links.contains_key(&link.key));
    let used: BTreeSet<&Name> =
        staying.map(|link| &link.bridge).chain(bridges_in_use(site)).collect();
    for bridge in bridges {
        let object = ObjectRef::new(Kind::Bridge, bridge);
        if used.contains(bridge) {
            deletions.notes.push(format!("{object} stays, because other objects refer to it"));
        } else {
            deletions.add(&object);
        }
    }
    Ok(deletions)
}

/// The bridges that an object other than a VLAN link refers to.
pub(super) fn bridges_in_use(site: &Topology) -> impl Iterator<Item = &Name> {
    (site.access_ports.values().map(|port| &port.bridge))
        .chain(site.static_macs.keys().map(|key| &key.bridge))
        .chain(site.tunnels.values().flat_map(|tunnel| &tunnel.bridges))
}

#[cfg(test)]
mod tests {
    use bridge_model::site;
    use clap::Parser as _;

    use super::*;
    use crate::args::{Arguments, Command};

    fn removed(arguments: &str) -> Result<String, String> {
        let site = "gatewayBridges: [{name: gw}]\nbridges: [{name: a}, {name: b}, {name: c}]\n\
            accessPorts: [{name: p, bridge: b}]\nvlanLinks:\n\
            - {gatewayBridge: gw, vid: 10, bridge: a, labels: {x: y}}\n- {gatewayBridge: gw, vid: 11, bridge: b}\n\
            - {gatewayBridge: gw, vid: 20, bridge: c}\n- {gatewayBridge: gw, vid: 21, bridge: c}";
        let site = site::parse_objects("test", site).unwrap();
        let arguments = Arguments::parse_from(format!("sluice delete {arguments}").split(' '));
        let Command::Delete(given) = arguments.command else { panic!("another command") };
        let deletions = vlans(&site, &given.vlan_lists().unwrap(), &given);
        let names =
            |deletions: Deletions| deletions.objects.into_keys().collect::<Vec<_>>().join(" ");
        deletions.map(names).map_err(|failure| failure.to_string())
    }

    #[test]
    fn deleting_vlan_removes_its_bridge_unless_still_used() {
        for (arguments, expected) in [
            ("vlans 10-11", "bridges/a vlanLinks/gw/10 vlanLinks/gw/11"),
            ("vlans -l x", "bridges/a vlanLinks/gw/10"),
            ("vlans 10-11 -l !x", "vlanLinks/gw/11"),
            ("vlan gw/20", "vlanLinks/gw/20"),
            ("vlans/20 21 21", "bridges/c vlanLinks/gw/20 vlanLinks/gw/21"),
            ("vlans 11-19 --allow-missing", "vlanLinks/gw/11"),
        ] {
            assert_eq!(removed(arguments).as_deref(), Ok(expected));
        }
        assert!(removed("vlans 10-22").unwrap_err().contains("no link for VLAN 12-19,22"));
        assert!(removed("vlans all").unwrap_err().contains("expected VIDs"));
    }
}
