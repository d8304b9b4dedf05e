//! `sluice get vlans`: each VLAN with its bridge and ports, as a switch lists them.

use std::collections::BTreeMap;
use std::io::Write;

use bridge_model::replicated::Object;
use bridge_model::topology::{Kind, ObjectRef, Topology, TrunkPort, VlanLink, VlanSet};
use bridge_model::types::{Name, VlanId, Vni};
use proto::v1::{LinkReadiness, ListPortsRequest, Port};
use serde::Serialize;

use super::super::{ready, vlan_names, vlan_range};
use super::{Criteria, Site, export, whole_site};
use crate::args::Get;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report, Table};

/// Maximum number of ports listed in a cell without `-o wide`.
const LISTED_MAX: usize = 4;

#[derive(Debug, Serialize)]
struct Vlans {
    vlans: Vec<Vlan>,
    revision: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Vlan {
    /// Resource name of the VLAN link.
    name: String,
    gateway_bridge: String,
    vid: u16,
    inner_vid: Option<u16>,
    /// The name that the VLAN was imported with, or else that of its bridge.
    #[serde(rename = "vlanName")]
    label: String,
    bridge: String,
    vni: Option<u32>,
    status: &'static str,
    /// Trunks that allow the VLAN, on any host.
    trunks: Vec<String>,
    /// Trunks that have the VLAN as their native VLAN.
    native_on: Vec<String>,
    /// The host that forwards the VLAN. Empty if none is known.
    forwarder: String,
    /// Trunks of this host that currently forward the VLAN.
    forwarding_trunks: Vec<String>,
    access_ports: Vec<String>,
    /// The link's description, or else the bridge's.
    description: String,
    /// `None` if the daemon is older than release 0.3.0.
    readiness: Option<LinkReadiness>,
    /// The link's owner.
    owner: String,
}

impl Vlan {
    fn verdict(&self) -> String {
        let Some(link) = &self.readiness else { return String::new() };
        if link.leads_nowhere {
            return format!("{},leads-nowhere", link.verdict);
        }
        let is_assumed = !link.observed && !matches!(&*link.verdict, "" | "unknown");
        format!("{}{}", link.verdict, if is_assumed { ",assumed" } else { "" })
    }

    fn set_readiness(&mut self, readiness: Option<LinkReadiness>) {
        if let Some(link) = &readiness {
            self.forwarder.clone_from(&link.forwarder);
            let is_unforwarded = matches!(&*link.reason, "TRUNK_DOWN" | "NO_FORWARDER" | "BLOCKED");
            let is_down = !link.ready && link.verdict == "down";
            if self.status == "active" && (is_down || link.forwarder.is_empty() && is_unforwarded) {
                self.status = "no-forwarder";
            }
        }
        self.readiness = readiness;
    }
}

/// Shows all VLANs, or those of `list`: `100-199`, `gw` or `gw/100-199`.
pub(super) async fn run<W: Write>(
    client: &Client,
    list: Option<&str>,
    given: &Get,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let Site { topology: site, revision } = whole_site(client).await?;
    let links = select_links(&site, list, &Criteria::of(client, Kind::VlanLink, given).await?)?;
    if out.format == Format::Csv {
        return super::vlans_csv::print(&site, &links, out);
    }
    if given.export {
        let names = links.iter().flat_map(|link| [bridge_of(link), reference(link)]);
        return export(names.filter_map(|name| site.object(&name)), out);
    }
    let mut state = client.state();
    let ports = client.call("list the ports", state.list_ports(ListPortsRequest::default())).await;
    let ports = match ports {
        Ok(answer) => answer.ports,
        // A witness has no ports.
        Err(Failure::Api { status, .. }) if status.code() == tonic::Code::Unimplemented => {
            Vec::new()
        }
        Err(failure) => return Err(failure),
    };
    let resources = super::list(client, Kind::VlanLink).await?.resources.into_iter();
    let mut readiness: BTreeMap<_, _> =
        resources.filter_map(|link| Some((link.name, link.status?.readiness?))).collect();
    let mut vlans = describe(&site, &links, &ports);
    for vlan in &mut vlans {
        vlan.set_readiness(readiness.remove(&vlan.name));
    }
    let value = Vlans { vlans, revision: revision.to_string() };
    let names = value.vlans.iter().map(|vlan| vlan.name.clone()).collect();
    let text = table(&value.vlans, out.format).text();
    out.report(&Report { value: &value, names, text })?;
    Ok(Exit::Ok)
}

fn reference(link: &VlanLink) -> ObjectRef {
    ObjectRef::new(Kind::VlanLink, &link.key)
}

fn bridge_of(link: &VlanLink) -> ObjectRef {
    ObjectRef::new(Kind::Bridge, &link.bridge)
}

fn select_links<'a>(
    site: &'a Topology,
    list: Option<&str>,
    wanted: &Criteria,
) -> Result<Vec<&'a VlanLink>, Failure> {
    let (gateway, vids) = match list.map(|list| (list, list.split_once('/'))) {
        None => (None, None),
        Some((_, Some((gateway, vids)))) => (Some(gateway), Some(vids)),
        Some((name, None)) if name.starts_with(char::is_alphabetic) => (Some(name), None),
        Some((vids, None)) => (None, Some(vids)),
    };
    let gateway = gateway.map(|name| vlan_range::existing(name, site)).transpose()?;
    let vids: Option<VlanSet> = vids.map(vlan_range::vids).transpose()?;
    let mut links: Vec<_> = site
        .vlan_links
        .values()
        .filter(|link| gateway.as_ref().is_none_or(|name| *name == link.key.gateway_bridge))
        .filter(|link| vids.as_ref().is_none_or(|vids| vids.contains(link.key.vid)))
        .collect();
    if let Some(vids) = vids.filter(|_| links.is_empty()) {
        let message = format!("VLAN {vids} has no link to a bridge\n  see `sluice get vlans`");
        return Err(Failure::NotFound { message });
    }
    links.retain(|link| wanted.selector.selects(site, &reference(link)));
    if let Some(owner) = &wanted.owner {
        links.retain(|link| site.owner_of(&reference(link)) == Some(owner));
    }
    links.retain(|link| wanted.filter.matches(site, &Object::VlanLink(VlanLink::clone(link))));
    Ok(links)
}

fn describe(site: &Topology, links: &[&VlanLink], ports: &[Port]) -> Vec<Vlan> {
    let mut access_ports: BTreeMap<&Name, Vec<String>> = BTreeMap::new();
    for port in site.access_ports.values() {
        access_ports.entry(&port.bridge).or_default().push(port.name.to_string());
    }
    let here: BTreeMap<&str, &Port> =
        ports.iter().filter_map(|port| Some((port.name.strip_prefix("trunks/")?, port))).collect();
    let vlan = |link: &&VlanLink| {
        let (key, bridge) = (&link.key, site.bridges.get(&link.bridge));
        let carries =
            |it: &&TrunkPort| it.gateway_bridge == key.gateway_bridge && it.allows(key.vid);
        let trunks: Vec<&TrunkPort> = site.trunks.values().filter(carries).collect();
        let names = |test: &dyn Fn(&TrunkPort) -> bool| -> Vec<String> {
            trunks.iter().filter(|it| test(it)).map(|it| it.name.to_string()).collect()
        };
        let forwards = |trunk: &TrunkPort| {
            let mut ranges =
                here.get(trunk.name.as_str()).into_iter().flat_map(|it| &it.forwarding_vids);
            ranges.any(|range| (range.first..=range.last).contains(&key.vid.get().into()))
        };
        let gateway = site.gateway_bridges.get(&key.gateway_bridge);
        let is_up =
            bridge.is_some_and(|it| it.admin.is_up()) && gateway.is_some_and(|it| it.admin.is_up());
        let has_trunk = trunks.iter().any(|it| it.admin.is_up() && it.attachment.is_some());
        let mut described =
            [reference(link), bridge_of(link)].into_iter().filter_map(|it| site.metadata.get(&it));
        let described = described.find(|it| !it.description.is_empty());
        Vlan {
            name: reference(link).to_string(),
            gateway_bridge: key.gateway_bridge.to_string(),
            vid: key.vid.get(),
            inner_vid: key.inner_vid.map(VlanId::get),
            label: vlan_names::name(site, link).to_owned(),
            bridge: link.bridge.to_string(),
            vni: bridge.and_then(|it| it.vni).map(Vni::get),
            status: match (is_up, has_trunk) {
                (false, _) => "admin-down",
                (true, false) => "no-trunk",
                (true, true) => "active",
            },
            trunks: names(&|_| true),
            native_on: names(&|trunk| trunk.native == Some(key.vid)),
            forwarder: String::new(),
            forwarding_trunks: names(&forwards),
            access_ports: access_ports.get(&link.bridge).cloned().unwrap_or_default(),
            description: described.map_or_default(|it| it.description.clone()),
            readiness: None,
            owner: site.owner_of(&reference(link)).map_or_default(ToString::to_string),
        }
    };
    links.iter().map(vlan).collect()
}

fn table(vlans: &[Vlan], format: Format) -> Table {
    let mut headings = vec![
        "VLAN",
        "GATEWAY BRIDGE",
        "BRIDGE",
        "VNI",
        "STATUS",
        "TRUNKS",
        "FORWARDS HERE",
        "ACCESS PORTS",
        "READY",
        "FORWARDER",
    ];
    let has_owners = vlans.iter().any(|vlan| !vlan.owner.is_empty());
    headings.extend(has_owners.then_some("OWNER"));
    let has_verdicts = vlans.iter().any(|vlan| !vlan.verdict().is_empty());
    headings.extend(has_verdicts.then_some("VERDICT"));
    let has_names = vlans.iter().any(|vlan| vlan.label != vlan.bridge);
    headings.extend(has_names.then_some("NAME"));
    let wide = format == Format::Wide;
    if wide {
        headings.extend(["NATIVE ON", "DESCRIPTION"]);
    }
    let listed = |names: &[String]| match names.split_at_checked(LISTED_MAX) {
        Some((named, rest)) if !wide && !rest.is_empty() => {
            format!("{},+{}", named.join(","), rest.len())
        }
        _ => names.join(","),
    };
    let mut table = Table::new(&headings);
    for vlan in vlans {
        let inner = vlan.inner_vid.map_or_else(String::new, |inner| format!(".{inner}"));
        let [is_ready, _, vni_in_use] = ready::cells(vlan.readiness.as_ref());
        let mut cells = vec![
            format!("{}{inner}", vlan.vid),
            vlan.gateway_bridge.clone(),
            vlan.bridge.clone(),
            vlan.vni.map_or(vni_in_use, |vni| vni.to_string()),
            vlan.status.to_owned(),
            listed(&vlan.trunks),
            listed(&vlan.forwarding_trunks),
            listed(&vlan.access_ports),
            is_ready,
            vlan.forwarder.clone(),
        ];
        cells.extend(has_owners.then(|| vlan.owner.clone()));
        cells.extend(has_verdicts.then(|| vlan.verdict()));
        cells.extend(has_names.then(|| vlan.label.clone()));
        if wide {
            cells.extend([listed(&vlan.native_on), vlan.description.clone()]);
        }
        table.row(cells);
    }
    table
}
