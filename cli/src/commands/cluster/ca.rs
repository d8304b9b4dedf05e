//! The cluster's CAs and a member's certificates: `credentials`, `ca`, `rotate-ca`.

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::text::Escaped;
use proto::v1::rotate_ca_request::Step;
use proto::v1::{GetCredentialsRequest, GetCredentialsResponse, RotateCaRequest};

use super::super::confirm::confirm;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report, Table, utc_time};

const NO_KEYS: &str = "this host has no certificates yet: `sluice cluster init` creates them";

async fn read(client: &Client) -> Result<GetCredentialsResponse, Failure> {
    let mut service = client.credentials();
    client.call("read the certificates", service.get_credentials(GetCredentialsRequest {})).await
}

/// Lists the member's certificates; exit code 12 if one expires soon.
pub(super) async fn credentials<W: Write>(
    client: &Client,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let answer = read(client).await?;
    let names = answer.certificates.iter().map(|held| held.usage.clone()).collect();
    out.report(&Report { value: &answer, names, text: listing(&answer) })?;
    Ok(if answer.warnings.is_empty() { Exit::Ok } else { Exit::Problems })
}

fn listing(answer: &GetCredentialsResponse) -> String {
    if answer.certificates.is_empty() {
        return format!("{NO_KEYS}\n");
    }
    let mut table = Table::new(&["USAGE", "EXPIRES", "SHA-256", "SUBJECT"]);
    for held in &answer.certificates {
        table.row(vec![
            held.usage.clone(),
            held.expire_time.as_ref().map_or_default(utc_time),
            held.sha256.chars().take(16).collect(),
            Escaped(&held.subject).to_string(),
        ]);
    }
    let mut text = table.text();
    for warning in &answer.warnings {
        _ = writeln!(text, "warning: {}", Escaped(warning));
    }
    if let Some(rotation) = &answer.rotation {
        _ = writeln!(text, "CA rotation: {}", rotation.message);
    }
    text
}

/// Prints the CAs that a client should trust, as PEM.
pub(super) async fn ca<W: Write>(client: &Client, out: &mut Output<W>) -> Result<Exit, Failure> {
    let ca = read(client).await?.ca;
    if ca.is_empty() {
        return Err(Failure::Usage(NO_KEYS.to_owned()));
    }
    let value = serde_json::json!({ "ca": ca });
    out.report(&Report { value: &value, names: vec!["client-ca".to_owned()], text: ca })?;
    Ok(Exit::Ok)
}

/// Asks for confirmation before the `finish` step of a CA rotation, which can lock API clients out.
pub(super) fn confirm_step(step: Step) -> Result<(), Failure> {
    if step != Step::Finish {
        return Ok(());
    }
    confirm(
        "Retire the old CAs? API clients that still have the old ca.crt, or a certificate from before the rotation, are locked out.",
    )
}

/// Runs one step of a CA rotation; exit code 12 if it still waits for members.
pub(super) async fn rotate<W: Write>(
    client: &Client,
    step: Step,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.credentials();
    let answer = client
        .call("rotate the CAs", service.rotate_ca(RotateCaRequest { step: step.into() }))
        .await?;
    let text = match (&answer.rotation, step) {
        (Some(rotation), _) => format!("{}\n", rotation.message),
        (None, Step::Finish) => "the old CAs are retired on all members\n".to_owned(),
        (None, _) => "the rotation is aborted; the old CAs stay\n".to_owned(),
    };
    let names = answer.rotation.iter().flat_map(|rotation| rotation.waiting_for.clone());
    let names: Vec<_> = names.collect();
    let exit = if names.is_empty() { Exit::Ok } else { Exit::Problems };
    out.report(&Report { value: &answer, names, text })?;
    Ok(exit)
}
