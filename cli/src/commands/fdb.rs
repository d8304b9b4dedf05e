//! `sluice fdb`: the MAC tables.

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::types::VlanId;
use proto::v1::flush_macs_request::{AllScope, GatewayBridgeScope, Scope};
use proto::v1::mac::Origin;
use proto::v1::{
    AddMacRequest, DeleteMacRequest, DeleteMacResponse, FlushMacsRequest, ListMacsRequest,
    ListMacsResponse, Mac, StaticMac,
};

use super::change::repeated_text;
use super::get;
use super::hosts::{self, Body, View};
use super::request::Identity;
use crate::args::{Fdb, FdbAdd, FdbDel, FdbFlush, FdbShow};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Progress, Report, Table, grouped, span, yes_no};

/// Without this, `<50s` for a MAC that is sending now looks like a fault.
const IDLE_LEGEND: &str =
    "IDLE counts in sixths of `ageing`: the lowest value includes active MACs";

/// Shows or changes the MAC tables.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Fdb,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    match given {
        Fdb::Show(given) => show(client, given, out).await,
        Fdb::History(given) => super::events::mac_history::run(client, given, out).await,
        Fdb::Add(given) => add(client, given, out).await,
        Fdb::Del(given) => delete(client, given, out).await,
        Fdb::Flush(given) => flush(client, given, out).await,
    }
}

fn number(vid: Option<VlanId>) -> Option<u32> {
    vid.map(|vid| vid.get().into())
}

async fn show<W: Write>(
    client: &Client,
    given: FdbShow,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let origin = match (given.only_static, given.learned) {
        (true, _) => Origin::Static,
        (false, true) => Origin::Learned,
        (false, false) => Origin::Unspecified,
    };
    let filter = ListMacsRequest {
        bridge: given.bridge.unwrap_or_default(),
        port: given.port.unwrap_or_default(),
        vid: number(given.vid),
        mac: given.mac.or(given.address).map_or_default(|mac| mac.to_string()),
        origin: origin.into(),
        ..Default::default()
    };
    let wide = out.format == Format::Wide;
    hosts::show(client, &given.hosts, out, async |host| read(host, &filter, wide).await).await
}

async fn read(
    client: &Client,
    filter: &ListMacsRequest,
    wide: bool,
) -> Result<View<ListMacsResponse>, Failure> {
    let mut state = client.state();
    let mut all = ListMacsResponse::default();
    let progress = Progress::start("read the MAC tables");
    loop {
        let page_token = std::mem::take(&mut all.next_page_token);
        let request = ListMacsRequest { page_token, ..filter.clone() };
        let page = client.call("read the MAC tables", state.list_macs(request)).await?;
        all.macs.extend(page.macs);
        progress.count(all.macs.len(), page.total_size);
        all.revision = page.revision;
        all.total_size = page.total_size;
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            break;
        }
    }
    let names = all.macs.iter().map(|entry| entry.mac.clone()).collect();
    let body = Body::Table(table(&all.macs, wide));
    Ok(View { value: all, names, body, exit: Exit::Ok })
}

fn table(macs: &[Mac], wide: bool) -> Table {
    let mut headings = vec!["MAC", "BRIDGE", "VLAN", "PORT", "IDLE", "STATE"];
    if wide {
        headings.push("PAYLOAD VLAN");
    }
    let vid = |vid: Option<u32>| vid.map_or_else(String::new, |vid| vid.to_string());
    let mut table = Table::new(&headings).right(&[2, 6]).legend(IDLE_LEGEND);
    for entry in macs {
        let state = match entry.origin() {
            Origin::Static => "static",
            Origin::Learned if !entry.controller.is_empty() => entry.controller.as_str(),
            Origin::Learned if entry.restored() => "restored",
            Origin::Learned => "learned",
            Origin::Unspecified => "unknown",
        };
        let idle = entry.idle_max.as_ref().filter(|_| entry.controller.is_empty());
        let mut cells = vec![
            entry.mac.clone(),
            entry.bridge.clone(),
            vid(entry.vid),
            entry.port.clone(),
            idle.map_or_else(String::new, |idle| format!("<{}", span(Some(idle)))),
            state.to_owned(),
        ];
        if wide {
            cells.push(vid(entry.payload_vid));
        }
        table.row(cells);
    }
    table
}

async fn add<W: Write>(
    client: &Client,
    given: FdbAdd,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mac = given.mac.to_string();
    let task = format!("add {mac} to bridge {}", given.bridge);
    let is_seeded = !given.address.is_empty() || given.router.is_some();
    let wanted = StaticMac {
        bridge: given.bridge,
        mac,
        port: given.port,
        vid: number(given.vid),
        inner_vid: number(given.inner_vid),
        payload_vid: number(given.payload_vid),
        addresses: given.address.iter().map(ToString::to_string).collect(),
        router: given.router,
    };
    let fields = serde_json::to_string(&wanted).unwrap_or_default();
    let identity = Identity::new(&given.request, given.dry_run, &["fdb add", &fields])?;
    // For the other formats, the daemon repeats the answer in its usual form.
    if out.format.is_text()
        && let Some(answer) = identity.earlier_answer(client, "").await?
    {
        out.raw(&repeated_text(&answer, out.colour))?;
        return Ok(Exit::Ok);
    }
    let request = identity.request(AddMacRequest {
        mac: Some(wanted),
        request_id: identity.id.clone(),
        validate_only: given.dry_run,
    });
    let mut state = client.state();
    let added = identity.call(client, &task, state.add_mac(request)).await?;
    let entry = added.mac.clone().unwrap_or_default();
    // Release 0.1.0 drops the fields that it does not know.
    if is_seeded && entry.addresses.is_empty() && entry.router.is_none() {
        let status = Box::new(tonic::Status::failed_precondition(
            "this daemon takes the MAC but ignores --address and --router: \
             upgrade it, then repeat the command",
        ));
        return Err(Failure::Api { task, status });
    }
    let verb = match (&added.previous, given.dry_run) {
        (None, false) => "added",
        (None, true) => "would add",
        (Some(previous), _) if *previous == entry => "unchanged:",
        (Some(_), false) => "changed",
        (Some(_), true) => "would change",
    };
    let (location, revision) = (location(&entry), added.revision);
    let mut text = format!(
        "{verb} {} in bridge {} behind {location}   revision {revision}\n",
        entry.mac, entry.bridge
    );
    let replaced = added.previous.iter().flat_map(|previous| replaced(previous, &entry));
    for note in replaced.chain(added.notes.iter().cloned()) {
        _ = writeln!(text, "  note: {note}");
    }
    out.report(&Report { value: &added, names: vec![entry.mac], text })?;
    Ok(Exit::Ok)
}

fn location(entry: &StaticMac) -> String {
    let vid = entry.vid.map_or_else(String::new, |vid| format!(" vlan {vid}"));
    format!("{}{vid}", entry.port)
}

/// Returns notes on the settings of `previous` that its replacement loses.
fn replaced(previous: &StaticMac, entry: &StaticMac) -> Vec<String> {
    let mut notes = Vec::new();
    if location(previous) != location(entry) {
        notes.push(format!("it was behind {}", location(previous)));
    }
    let lost = previous.addresses.iter().filter(|address| !entry.addresses.contains(address));
    let lost: Vec<&str> = lost.map(String::as_str).collect();
    let mut options = Vec::new();
    if !lost.is_empty() {
        options.push(format!("--address {}", lost.join(",")));
    }
    if let Some(router) = previous.router.filter(|_| entry.router.is_none()) {
        options.push(format!("--router {}", yes_no(router)));
    }
    if !options.is_empty() {
        let options = options.join(" ");
        notes.push(format!(
            "the entry is replaced whole and loses seeds; to keep them, add {options}"
        ));
    }
    notes
}

async fn delete<W: Write>(
    client: &Client,
    given: FdbDel,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mac = given.mac.to_string();
    let task = format!("remove {mac} from bridge {}", given.bridge);
    let vid = given.vid.map_or_default(|vid| vid.to_string());
    let identity = Identity::new(&given.request, false, &["fdb del", &mac, &given.bridge, &vid])?;
    if let Some(answer) = identity.earlier_answer(client, "").await? {
        let removed = answer.differences.len() as u64;
        let value = DeleteMacResponse { removed, revision: answer.revision };
        let text = repeated_text(&answer, out.colour);
        out.report(&Report { value: &value, names: vec![mac], text })?;
        return Ok(Exit::Ok);
    }
    let request = identity.request(DeleteMacRequest {
        bridge: given.bridge.clone(),
        mac: mac.clone(),
        vid: number(given.vid),
        allow_missing: given.allow_missing,
        request_id: identity.id.clone(),
    });
    let mut state = client.state();
    let deleted = identity.call(client, &task, state.delete_mac(request)).await?;
    let text = if deleted.removed == 0 {
        format!("no entry {mac} in bridge {}\n", given.bridge)
    } else {
        format!("removed {mac} from bridge {}   revision {}\n", given.bridge, deleted.revision)
    };
    out.report(&Report { value: &deleted, names: vec![mac], text })?;
    Ok(Exit::Ok)
}

async fn flush<W: Write>(
    client: &Client,
    mut given: FdbFlush,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    if given.vid.is_some() && given.gateway_bridge.is_none() {
        let site = get::whole_site(client).await?.topology;
        let names: Vec<_> = site.gateway_bridges.keys().collect();
        let [only] = names.as_slice() else {
            let count = names.len();
            let why =
                format!("the site has {count} gateway bridges: name one with --gateway-bridge");
            return Err(Failure::Usage(why));
        };
        given.gateway_bridge = Some(only.to_string());
    }
    let (scope, what) = scope(given);
    let mut state = client.state();
    let request = FlushMacsRequest { scope: Some(scope) };
    let flushed = client.call(&format!("flush {what}"), state.flush_macs(request)).await?;
    let text = format!("flushed {} learned entries of {what}\n", grouped(flushed.flushed));
    out.report(&Report { value: &flushed, names: Vec::new(), text })?;
    if flushed.programmed { Ok(Exit::Ok) } else { Err(Failure::NotFlushed) }
}

fn scope(given: FdbFlush) -> (Scope, String) {
    match given {
        FdbFlush { bridge: Some(bridge), .. } => {
            (Scope::Bridge(bridge.clone()), format!("bridge {bridge}"))
        }
        FdbFlush { port: Some(port), .. } => (Scope::Port(port.clone()), format!("port {port}")),
        FdbFlush { gateway_bridge: Some(gateway_bridge), vid, .. } => {
            let vlan = vid.map_or_else(String::new, |vid| format!(" vlan {vid}"));
            let what = format!("gateway bridge {gateway_bridge}{vlan}");
            let vid = number(vid);
            (Scope::GatewayBridge(GatewayBridgeScope { gateway_bridge, vid }), what)
        }
        // The argument group leaves `--all` as the only other case.
        FdbFlush { .. } => (Scope::All(AllScope {}), "every bridge".to_owned()),
    }
}
