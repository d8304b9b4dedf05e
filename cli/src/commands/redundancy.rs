//! `sluice drain`, `sluice undrain` and `sluice cluster forward-alone`.

use std::fmt::Write as _;
use std::io::Write;

use proto::v1::{DrainHostRequest, ForwardAloneRequest, UndrainHostRequest};

use crate::args::{Drain, Undrain};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report, vid_ranges};

/// Moves a host's VLANs to other hosts; exit code 7 if it still forwards any.
pub(super) async fn drain<W: Write>(
    client: &Client,
    given: Drain,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let task = format!("drain {}", given.host);
    let request = DrainHostRequest { name: given.host, force: given.force };
    let answer = client.call(&task, service.drain_host(request)).await?;
    let name = &answer.name;
    let mut text = match answer.forwarded_vlans {
        0 => format!(
            "{name} is drained: it forwards no VLAN\n  when the maintenance is done: `sluice undrain {name}`\n"
        ),
        1 => format!("{name} still forwards 1 VLAN\n"),
        count => format!("{name} still forwards {count} VLANs\n"),
    };
    for note in &answer.notes {
        _ = writeln!(text, "  {note}");
    }
    out.report(&Report { value: &answer, names: vec![name.clone()], text })?;
    Ok(if answer.forwarded_vlans == 0 { Exit::Ok } else { Exit::Timeout })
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
    let text = if answer.already {
        format!("{name} was not drained\n")
    } else {
        format!(
            "{name} may forward again. It takes VLANs without a forwarder at once, and others when \
             their host fails or is drained: there is no fail-back\n"
        )
    };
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
