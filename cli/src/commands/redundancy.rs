//! `sluice drain` and `sluice undrain`.

use std::fmt::Write as _;
use std::io::Write;

use proto::v1::{DrainHostRequest, UndrainHostRequest};

use crate::args::{Drain, Undrain};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report};

/// Has other hosts forward instead; exit code 7 if some VLAN is still with the host.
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
