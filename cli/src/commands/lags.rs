//! `sluice lags`: each LAG of this host, then each of its links with its LACP partner.

use std::io::Write;

use proto::v1::lag_member_status::State;
use proto::v1::{LacpPort, LagMemberStatus, LagStatus, ListLagsRequest};

use super::hosts::{self, Body, View};
use crate::args::Lags;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Table, enum_word};

/// The letters for a set and an unset bit of the LACP state, from the lowest bit.
const FLAGS: [(&str, &str); 8] =
    [("A", "P"), ("F", "S"), ("G", "I"), ("Y", ""), ("C", ""), ("D", ""), ("d", ""), ("X", "")];

const LEGEND: &str = "\
flags: A active, P passive, F fast, S slow, G aggregatable, I individual,
       Y in sync, C collecting, D distributing, d defaulted, X expired
";

/// Shows all LAGs, or one.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Lags,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let (request, format) = (ListLagsRequest { lag: given.lag.unwrap_or_default() }, out.format);
    let read = async |host: &Client| {
        let value = host.call("list the LAGs", host.lags().list_lags(request.clone())).await?;
        let names = value.lags.iter().map(|lag| lag.name.clone()).collect();
        let body = Body::Text(text(&value.lags, format));
        Ok(View { value, names, body, exit: Exit::Ok })
    };
    hosts::show(client, &given.hosts, out, read).await
}

fn text(lags: &[LagStatus], format: Format) -> String {
    if lags.is_empty() {
        return "no interface of the host is in a LAG\n".to_owned();
    }
    let text = format!("{}\n{}", summary(lags).text(), members(lags, format).text());
    let has_flags = lags.iter().flat_map(|lag| &lag.members).any(|member| member.actor.is_some());
    if has_flags { format!("{text}\n{LEGEND}") } else { text }
}

fn short(lag: &LagStatus) -> String {
    lag.name.strip_prefix("lags/").unwrap_or(&lag.name).to_owned()
}

fn summary(lags: &[LagStatus]) -> Table {
    let headings =
        ["LAG", "TRUNK", "STATE", "LACP", "IN USE", "MIN LINKS", "PARTNER", "ON OTHER HOSTS"];
    let mut table = Table::new(&headings);
    for lag in lags {
        let is_used =
            |it: &&LagMemberStatus| matches!(it.state(), State::Bundled | State::Individual);
        table.row([
            short(lag),
            lag.trunk.clone(),
            if lag.up { "up" } else { "down" }.to_owned(),
            lag.lacp.clone(),
            format!("{}/{}", lag.members.iter().filter(is_used).count(), lag.members.len()),
            lag.min_links.to_string(),
            lag.partner_system_id.clone(),
            lag.other_members.join(","),
        ]);
    }
    table
}

fn members(lags: &[LagStatus], format: Format) -> Table {
    let mut headings = vec![
        "LAG",
        "MEMBER",
        "STATE",
        "FLAGS",
        "PARTNER",
        "PARTNER KEY",
        "PARTNER PORT",
        "PARTNER FLAGS",
    ];
    if format == Format::Wide {
        headings.extend(["SYSTEM", "KEY", "PORT", "LACPDUS RX", "LACPDUS TX", "TIMEOUTS"]);
    }
    headings.push("WHY");
    let identity = |port: Option<&LacpPort>| {
        port.map_or_else(Default::default, |port| {
            let system = format!("{},{}", port.system_priority, port.system_id);
            [system, port.key.to_string(), port.port_number.to_string()]
        })
    };
    let mut table = Table::new(&headings);
    for (lag, member) in lags.iter().flat_map(|lag| lag.members.iter().map(move |it| (lag, it))) {
        let (actor, partner) = (member.actor.as_ref(), member.partner.as_ref());
        let state = enum_word(member.state().as_str_name(), "STATE_");
        let mut cells = vec![short(lag), member.interface.clone(), state, flags(actor)];
        cells.extend(identity(partner));
        cells.push(flags(partner));
        if format == Format::Wide {
            cells.extend(identity(actor));
            let counts = [member.lacpdus_received, member.lacpdus_sent, member.timeouts];
            cells.extend(counts.map(|count| count.to_string()));
        }
        cells.push(member.reason.clone());
        table.row(cells);
    }
    table
}

fn flags(port: Option<&LacpPort>) -> String {
    let Some(port) = port else { return String::new() };
    let bits = FLAGS.into_iter().enumerate();
    bits.map(|(bit, (set, unset))| if port.state & (1 << bit) == 0 { unset } else { set }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lacp_state_is_formatted_as_flag_letters() {
        for (state, expected) in [(0x3f, "AFGYCD"), (0x00, "PSI"), (0xc5, "ASGdX")] {
            assert_eq!(flags(Some(&LacpPort { state, ..LacpPort::default() })), expected);
        }
    }
}
