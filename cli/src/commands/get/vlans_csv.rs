//! `sluice get vlans -o csv`: the table that `sluice create vlans -f` reads.

use std::io::{self, IsTerminal as _, Write};

use bridge_model::site::vlan_table::{Column, csv_line};
use bridge_model::topology::{Topology, VlanLink};

use super::super::vlan_names;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, shows_headings};

pub(super) fn print<W: Write>(
    site: &Topology,
    links: &[&VlanLink],
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let text = text(site, links);
    if io::stdout().is_terminal() {
        out.raw(&text)?;
    } else {
        // Without the byte order mark, Excel takes UTF-8 for a legacy code page.
        let mark = if text.is_ascii() || !shows_headings() { "" } else { "\u{feff}" };
        out.bytes(format!("{mark}{text}").as_bytes())?;
    }
    Ok(Exit::Ok)
}

/// Formats the table. It has more than four columns only if reading it back needs them.
pub(in crate::commands) fn text(site: &Topology, links: &[&VlanLink]) -> String {
    let index = site.index();
    let is_bridge_implied = |link: &&VlanLink| {
        let implied = vlan_names::bridge_names(vlan_names::name(site, link), &link.key).next();
        implied.as_ref() == Some(&link.bridge)
            && index.links_of_bridge(&link.bridge).nth(1).is_none()
    };
    let is_needed = |column: &Column| match column {
        Column::Vid | Column::Name | Column::Vni | Column::Description => true,
        Column::GatewayBridge => site.gateway_bridges.len() > 1,
        Column::InnerVid => links.iter().any(|link| link.key.inner_vid.is_some()),
        Column::Bridge => !links.iter().all(is_bridge_implied),
    };
    let columns: Vec<_> = Column::ALL.into_iter().filter(is_needed).collect();
    let header = shows_headings().then(|| csv_line(columns.iter().map(|it| it.heading())));
    let rows = links.iter().map(|link| {
        let cells: Vec<_> = columns.iter().map(|column| cell(site, link, *column)).collect();
        csv_line(cells.iter().map(|cell| cell.as_deref().unwrap_or_default()))
    });
    header.into_iter().chain(rows).collect()
}

pub(in crate::commands) fn cell(
    site: &Topology,
    link: &VlanLink,
    column: Column,
) -> Option<String> {
    Some(match column {
        Column::Vid => link.key.vid.to_string(),
        Column::Name => vlan_names::name(site, link).to_owned(),
        Column::Vni => site.bridges.get(&link.bridge)?.vni?.to_string(),
        Column::Description => vlan_names::description(site, link).to_owned(),
        Column::GatewayBridge => link.key.gateway_bridge.to_string(),
        Column::InnerVid => link.key.inner_vid?.to_string(),
        Column::Bridge => link.bridge.to_string(),
    })
}
