//! `sluice drain`, `sluice undrain` and `sluice cluster forward-alone`.

use std::fmt::Write as _;
use std::io::Write;
use std::time::Duration;

use bridge_model::replicated::Object;
use bridge_model::topology::ControlPlane;
use bridge_model::{preflight, site};
use proto::failure::Failure as ApiFailure;
use proto::limits::AWAITED_KEY;
use proto::v1::{
    DrainHostRequest, DrainHostResponse, ExportRequest, ForwardAloneRequest, GetClusterRequest,
    UndrainHostRequest,
};
use tokio::time::Instant;

use super::confirm::is_interactive;
use super::get;
use crate::args::{Drain, Undrain};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::Kind;
use crate::output::{Output, Report, print_note, vid_ranges};

/// The time that an operator at a terminal gets to cancel a drain that loses frames. A prompt would block scripts.
const TIME_TO_CANCEL: Duration = Duration::from_secs(5);

/// How long a drain waits for a backup. On its default timers, IEEE 802.1D opens a port within 50 s.
const BACKUP_WAIT: Duration = Duration::from_secs(60);

/// Moves a host's VLANs to other hosts; exit code 7 if it still forwards any.
pub(super) async fn drain<W: Write>(
    client: &Client,
    given: Drain,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let warning = loss_warning(client, &given.host).await;
    if let Some(warning) = &warning {
        print_note(&format!("warning: {warning}"));
        if is_interactive() {
            let seconds = TIME_TO_CANCEL.as_secs();
            print_note(&format!("  the drain begins in {seconds} s; press Ctrl-C to cancel"));
            tokio::time::sleep(TIME_TO_CANCEL).await;
        }
    }
    let answer =
        request_drain(client, DrainHostRequest { name: given.host, force: given.force }).await?;
    let name = &answer.name;
    let mut text = match answer.forwarded_vlans {
        0 => format!(
            "{name} is drained: it forwards no VLAN\n  when the maintenance is done: `sluice undrain {name}`\n"
        ),
        1 => format!("{name} still forwards 1 VLAN\n"),
        count => format!("{name} still forwards {count} VLANs\n"),
    };
    for note in answer.notes.iter().filter(|note| Some(*note) != warning.as_ref()) {
        _ = writeln!(text, "  {note}");
    }
    out.report(&Report { value: &answer, names: vec![name.clone()], text })?;
    Ok(if answer.forwarded_vlans == 0 { Exit::Ok } else { Exit::Timeout })
}

/// Repeats the request while the daemon says that a backup is on its way. The daemon waits before each refusal.
async fn request_drain(
    client: &Client,
    request: DrainHostRequest,
) -> Result<DrainHostResponse, Failure> {
    let (mut service, task) = (client.cluster(), format!("drain {}", request.name));
    let mut deadline = None;
    loop {
        let answer = client.call(&task, service.drain_host(request.clone())).await;
        let Err(Failure::Api { status, .. }) = &answer else { return answer };
        let awaited =
            ApiFailure::from_status(status).and_then(|mut it| it.metadata.remove(AWAITED_KEY));
        let Some(awaited) = awaited else { return answer };
        let deadline = *deadline.get_or_insert_with(|| {
            let seconds = BACKUP_WAIT.as_secs();
            print_note(&format!(
                "{}\n  waiting up to {seconds} s for {awaited} to change that",
                status.message()
            ));
            Instant::now() + BACKUP_WAIT
        });
        if Instant::now() >= deadline {
            return answer;
        }
    }
}

/// Returns a warning if a drain of `host` would lose frames. A failed read must not prevent the drain, whose response
/// has the warning too.
async fn loss_warning(client: &Client, host: &str) -> Option<String> {
    // Look at the zones first, because the export of a large site is slow.
    let zones = get::list(client, Kind::TunnelZone).await.ok()?.resources;
    let is_controlled = |one: &Object| matches!(one.bare(), Object::TunnelZone(zone) if zone.control_plane != ControlPlane::None);
    zones.iter().filter_map(|zone| get::model(zone).ok()).find(is_controlled)?;
    let (mut service, mut config) = (client.cluster(), client.config());
    let cluster = client.call("read the cluster", service.get_cluster(GetClusterRequest {})).await;
    let members = cluster.ok()?.members;
    members
        .iter()
        .find(|member| member.name == host)?
        .forwarded_vlans
        .filter(|count| *count > 0)?;
    let export = client.call("export the site", config.export(ExportRequest {})).await.ok()?;
    let site = site::parse_objects("the site", &export.document).ok()?;
    preflight::drain::warning(&site, &host.parse().ok()?)
}

/// Lets a host forward again.
pub(super) async fn undrain<W: Write>(
    client: &Client,
    given: Undrain,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let task = format!("undrain {}", given.host.as_deref().unwrap_or("the host"));
    let request = UndrainHostRequest { name: given.host.unwrap_or_default() };
    let answer = client.call(&task, service.undrain_host(request)).await?;
    let name = &answer.name;
    let mut text = if answer.already {
        format!("{name} was not drained\n")
    } else {
        format!(
            "{name} may forward again. It takes VLANs without a forwarder at once, and others when \
             their host fails or is drained, or when you run `sluice rebalance`\n"
        )
    };
    for note in &answer.notes {
        _ = writeln!(text, "  {note}");
    }
    out.report(&Report { value: &answer, names: vec![name.clone()], text })?;
    Ok(Exit::Ok)
}

/// Lets the connected host forward without the other members, or undoes that; exit code 7 if some VLAN is not forwarded
/// yet.
pub(super) async fn forward_alone<W: Write>(
    client: &Client,
    undo: bool,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.recovery();
    let task = if undo { "stop forwarding alone" } else { "forward alone" };
    let answer = client.call(task, service.forward_alone(ForwardAloneRequest { undo })).await?;
    let host = &answer.host;
    let mut text = if undo {
        format!("{host} no longer forwards alone\n")
    } else {
        format!(
            "{host} forwards alone until the other members are back, which may start at any time\n"
        )
    };
    for vlans in &answer.vlans {
        let vids = vid_ranges(&vlans.vids);
        _ = writeln!(text, "  VLANs of {} that it has taken over: {vids}", vlans.gateway_bridge);
    }
    for note in &answer.notes {
        _ = writeln!(text, "  {note}");
    }
    if !undo {
        text.push_str("  to end it earlier: `sluice cluster forward-alone --undo`\n");
    }
    out.report(&Report { value: &answer, names: vec![host.clone()], text })?;
    Ok(if answer.incomplete { Exit::Timeout } else { Exit::Ok })
}
