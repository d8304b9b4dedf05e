//! Commands for join tokens, API tokens and client certificates.

mod files;

use std::io::{Read as _, Write};
use std::time::Duration;

use proto::v1::create_token_request::Purpose;
use proto::v1::{
    self, ApiRole, CreateTokenRequest, IssueCertificateRequest, ListTokensRequest, MemberRole,
    RevokeTokenRequest, TokenInfo, token_info,
};

use self::files::ClientFiles;
use super::super::request::require_owners;
use crate::args::{ClusterCertificate, ClusterToken, CredentialScope};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report, Table, enum_word, utc_time};

fn to_api_duration(span: Duration) -> pbjson_types::Duration {
    pbjson_types::Duration {
        seconds: i64::try_from(span.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(span.subsec_nanos()).unwrap_or(0),
    }
}

/// Returns the token argument, or reads it from stdin for `-`, since other users on the host can see command lines.
pub(super) fn read_token(token: &str) -> Result<String, Failure> {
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

/// Returns the `scope` field of a request.
async fn scope(
    client: &Client,
    given: &CredentialScope,
) -> Result<Option<v1::CredentialScope>, Failure> {
    let scope = given.to_api();
    if scope.is_some() {
        require_owners(client).await?;
    }
    Ok(scope)
}

/// Creates a token and prints it. The token cannot be shown again.
pub(super) async fn token<W: Write>(
    client: &Client,
    given: &ClusterToken,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let purpose = match (given.join, given.api) {
        (Some(role), None) => Purpose::Join(role.to_api().into()),
        (_, Some(role)) => Purpose::Api(role.to_api().into()),
        (None, None) => {
            return Err(Failure::Usage("say what the token is for: --join or --api".to_owned()));
        }
    };
    let request = CreateTokenRequest {
        purpose: Some(purpose),
        lifetime: given.lifetime.map(to_api_duration),
        name: given.name.clone().unwrap_or_default(),
        scope: scope(client, &given.scope).await?,
    };
    let mut service = client.cluster();
    let answer = client.call("create a token", service.create_token(request)).await?;
    // Print the token alone, so that scripts can capture it.
    let text = format!("{}\n", answer.token);
    out.report(&Report { value: &answer, names: vec![answer.name.clone()], text })?;
    Ok(Exit::Ok)
}

/// Lists the tokens.
pub(super) async fn tokens<W: Write>(
    client: &Client,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.tokens();
    let answer = client.call("list the tokens", service.list_tokens(ListTokensRequest {})).await?;
    let mut table = Table::new(&["NAME", "FOR", "ROLE", "EXPIRES", "SCOPE"]);
    for token in &answer.tokens {
        table.row(cells(token));
    }
    let names = answer.tokens.iter().map(|token| token.name.clone()).collect();
    out.report(&Report { value: &answer, names, text: table.text() })?;
    Ok(Exit::Ok)
}

fn cells(token: &TokenInfo) -> [String; 5] {
    let (purpose, role) = match token.purpose {
        Some(token_info::Purpose::Join(raw)) => {
            let role = MemberRole::try_from(raw).unwrap_or_default();
            ("join", enum_word(role.as_str_name(), "MEMBER_ROLE_"))
        }
        Some(token_info::Purpose::Api(raw)) => (
            "api",
            enum_word(ApiRole::try_from(raw).unwrap_or_default().as_str_name(), "API_ROLE_"),
        ),
        None => ("", String::new()),
    };
    let end = token.expire_time.as_ref().map_or_default(utc_time);
    let end = if token.expired { format!("{end} (expired)") } else { end };
    let scope = proto::replicated::scope("scope", token.scope.as_ref());
    let scope = scope.map_or_else(|_| "see -o yaml".to_owned(), |scope| scope.to_string());
    [token.name.clone(), purpose.to_owned(), role, end, scope]
}

/// Revokes a token.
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
    // Refuse to overwrite an existing key or certificate without `--replace`: it could not be recovered.
    let existing = [key, certificate].into_iter().find(|path| path.exists());
    if let (Some(path), false) = (existing, given.replace) {
        return Err(Failure::Exists { path: path.clone() });
    }
    let request = IssueCertificateRequest {
        name: given.name.clone(),
        role: given.role.to_api().into(),
        lifetime: given.lifetime.map(to_api_duration),
        scope: scope(client, &given.scope).await?,
    };
    let mut service = client.cluster();
    let answer = client.call("issue a certificate", service.issue_certificate(request)).await?;
    let is_other_cluster = std::fs::read_to_string(ca)
        .is_ok_and(|existing| !share_a_certificate(&existing, &answer.ca));
    if is_other_cluster && !given.replace {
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

/// Whether two CA files belong to the same cluster. During a rotation one of them has a second CA.
fn share_a_certificate(existing: &str, new: &str) -> bool {
    let mut certificates = new.split_inclusive("-----END CERTIFICATE-----").map(str::trim);
    certificates.any(|certificate| !certificate.is_empty() && existing.contains(certificate))
}
