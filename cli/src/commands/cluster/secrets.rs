//! What lets hosts and clients in: tokens and certificates.

mod files;

use std::io::{Read as _, Write};
use std::time::Duration;

use proto::v1::create_token_request::Purpose;
use proto::v1::{CreateTokenRequest, IssueCertificateRequest, RevokeTokenRequest};

use self::files::ClientFiles;
use crate::args::{ClusterCertificate, ClusterToken};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report};

fn wire(span: Duration) -> pbjson_types::Duration {
    pbjson_types::Duration {
        seconds: i64::try_from(span.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(span.subsec_nanos()).unwrap_or(0),
    }
}

/// A token from the command line, or from stdin for `-`: what stands on a command line can be seen by
/// others on this host.
pub(super) fn given(token: &str) -> Result<String, Failure> {
    if token != "-" {
        return Ok(token.to_owned());
    }
    let mut text = String::new();
    std::io::stdin()
        .lock()
        .take(64 << 10)
        .read_to_string(&mut text)
        .map_err(|source| Failure::Read { path: "-".into(), source })?;
    Ok(text.trim().to_owned())
}

/// Makes a token and prints it: the only time that it is shown.
pub(super) async fn token<W: Write>(
    client: &Client,
    given: &ClusterToken,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let purpose = match (given.join, given.api) {
        (Some(role), None) => Purpose::Join(role.wire().into()),
        (_, Some(role)) => Purpose::Api(role.wire().into()),
        (None, None) => {
            return Err(Failure::Usage("say what the token is for: --join or --api".to_owned()));
        }
    };
    let request = CreateTokenRequest {
        purpose: Some(purpose),
        lifetime: given.lifetime.map(wire),
        name: given.name.clone().unwrap_or_default(),
    };
    let mut service = client.cluster();
    let answer = client.call("create a token", service.create_token(request)).await?;
    // On its own, so that a script can take it.
    let text = format!("{}\n", answer.token);
    out.report(&Report { value: &answer, names: vec![answer.name.clone()], text })?;
    Ok(Exit::Ok)
}

/// Voids a token.
pub(super) async fn revoke<W: Write>(
    client: &Client,
    name: String,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.cluster();
    let request = service.revoke_token(RevokeTokenRequest { name: name.clone() });
    let answer = client.call(&format!("revoke the token {name}"), request).await?;
    let text = format!("the token {name} is revoked\n");
    out.report(&Report { value: &answer, names: vec![name], text })?;
    Ok(Exit::Ok)
}

/// Issues a client's certificate, and writes it beside its key.
pub(super) async fn certificate<W: Write>(
    client: &Client,
    given: &ClusterCertificate,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let files = ClientFiles::lock(&given.directory, &given.name)?;
    let ClientFiles { certificate, key, ca, .. } = &files;
    // Nobody could make them again.
    let there = [key, certificate].into_iter().find(|path| path.exists());
    if let (Some(path), false) = (there, given.replace) {
        return Err(Failure::Exists { path: path.clone() });
    }
    let request = IssueCertificateRequest {
        name: given.name.clone(),
        role: given.role.wire().into(),
        lifetime: given.lifetime.map(wire),
    };
    let mut service = client.cluster();
    let answer = client.call("issue a certificate", service.issue_certificate(request)).await?;
    let is_of_another =
        std::fs::read_to_string(ca).is_ok_and(|there| !share_a_certificate(&there, &answer.ca));
    if is_of_another && !given.replace {
        return Err(Failure::Exists { path: ca.clone() });
    }
    files.write(&answer)?;
    let names = [certificate, key, ca].map(|path| path.display().to_string()).to_vec();
    let text = format!(
        "wrote {}\n  use it with: --endpoints https://HOST:PORT --ca {} --cert {} --key {}\n",
        names.join(", "),
        ca.display(),
        certificate.display(),
        key.display()
    );
    let value = serde_json::json!({ "certificate": names[0], "key": names[1], "ca": names[2] });
    out.report(&Report { value: &value, names, text })?;
    Ok(Exit::Ok)
}

/// Whether two CA files are of the same cluster: during a rotation one of them has a second CA.
fn share_a_certificate(there: &str, new: &str) -> bool {
    let mut certificates = new.split_inclusive("-----END CERTIFICATE-----").map(str::trim);
    certificates.any(|certificate| !certificate.is_empty() && there.contains(certificate))
}
