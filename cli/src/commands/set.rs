//! `sluice set`: changes single fields of an object and leaves the others as they are.
//!
//! The request carries an update mask, so concurrent changes to other fields are preserved.

use std::io::Write;

use bridge_model::lacp::Mode;
use bridge_model::replicated::Object;
use bridge_model::site::{self, SiteError};
use bridge_model::text::{AllowedVlans, Quoted};
use bridge_model::topology::{Failover, Kind, Topology};
use proto::v1::{Resource, UpdateResourceRequest};
use serde_json::Value;

use super::assignment::{self, Assignment};
use super::{get, history, request};
use crate::args::Set;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

/// Runs `sluice set`.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Set,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let kind = given.object.kind;
    let (name, texts) = assignment::split_name(given.object.name.as_deref(), &given.assignments);
    let Some(name) = name.filter(|_| !texts.is_empty()) else {
        let kind = kind.collection();
        return Err(Failure::Usage(format!("expected: sluice set {kind}/NAME KEY=VALUE...")));
    };
    let assignments: Vec<_> =
        texts.iter().map(|text| Assignment::parse(text)).collect::<Result<_, _>>()?;
    let read = get::fetch_or_default(client, kind, name).await?;
    let current = get::model(&read)?;
    // `allowed+=` and `allowed-=` modify the list that was just read, so send the etag to avoid overwriting a
    // concurrent change.
    let etag = if assignments.iter().any(is_relative) { read.etag } else { String::new() };
    let assignments = resolve_relative(&current, assignments)?;
    let changed = assign(&current, &assignments)?;
    let id = request::id(&given.request, given.dry_run)?;
    let paths = update_mask(&assignments, &current, &changed);
    let request = UpdateResourceRequest {
        resource: Some(Resource { etag, ..(&changed).into() }),
        update_mask: Some(pbjson_types::FieldMask { paths }),
        allow_missing: current.reference() == Failover::reference(),
        request_id: id.clone(),
        validate_only: given.dry_run,
        owner: request::owner(client, &given.ownership).await?,
        force: given.ownership.force,
    };
    let mut config = client.config();
    let task = format!("change {}", current.reference());
    let answer = client.call(&task, config.update_resource(request)).await;
    let answer = answer.map_err(|failure| explain_none(failure.with_request(id), &assignments))?;
    history::finish(&answer, given.dry_run, out)
}

/// Returns the API fields that the assignments change. Release 0.1.0 rejects `noLacp` in a mask, so it is included only
/// for a LAG that is or becomes static.
fn update_mask(assignments: &[Assignment], current: &Object, changed: &Object) -> Vec<String> {
    let is_static = |object: &Object| matches!(object.bare(), Object::Lag(lag) if lag.lacp.mode == Mode::Static);
    let paths = assignments.iter().flat_map(|it| it.mask_paths(current.reference().kind));
    paths.filter(|path| path != "noLacp" || is_static(current) || is_static(changed)).collect()
}

/// Whether the assignment is `allowed+=LIST` or `allowed-=LIST`.
fn is_relative(assignment: &Assignment) -> bool {
    matches!(assignment.key(), "allowed+" | "allowed-")
}

/// Replaces `allowed+=` and `allowed-=` with assignments of the resulting lists.
fn resolve_relative(
    current: &Object,
    assignments: Vec<Assignment>,
) -> Result<Vec<Assignment>, Failure> {
    let mut done = Vec::new();
    for assignment in assignments {
        if !is_relative(&assignment) {
            done.push(assignment);
            continue;
        }
        let refuse = |why: &str| {
            Failure::Site(format!("{}: {}=: {why}", current.reference(), assignment.key()))
        };
        let vids = match assignment.text().unwrap_or_default().parse::<AllowedVlans>() {
            Ok(AllowedVlans::Only(vids)) => vids,
            Ok(AllowedVlans::Linked) => return Err(refuse("expected VIDs such as 10,20-30")),
            Err(why) => return Err(refuse(&why.to_string())),
        };
        let earlier: Vec<_> = done.iter().filter(|it| it.key() == "allowed").cloned().collect();
        let so_far = assign(current, &earlier)?;
        let Object::Trunk(trunk) = so_far.bare() else {
            return Err(refuse("only a trunk has this key"));
        };
        let mut allowed = trunk.allowed.clone().ok_or_else(|| {
            refuse("the trunk has no list, and allows every linked VLAN; set one with allowed=LIST")
        })?;
        if assignment.key() == "allowed+" {
            allowed.add(&vids);
        } else {
            allowed = allowed.difference(&vids);
        }
        let list = if allowed.is_empty() { "none".to_owned() } else { allowed.to_string() };
        done.push(Assignment::new("allowed", &list));
    }
    Ok(done)
}

/// Returns `current` with the assignments applied.
fn assign(current: &Object, assignments: &[Assignment]) -> Result<Object, Failure> {
    let reference = current.reference();
    let mut alone = Topology::default();
    alone.put(current.clone());
    let mut document: Value = serde_saphyr::from_str(&site::to_yaml(&alone))
        .map_err(|error| Failure::Encode { format: "JSON", reason: error.to_string() })?;
    let keys = match document[reference.kind.collection()].take() {
        Value::Array(mut objects) => objects.pop().unwrap_or_default(),
        keys => keys,
    };
    let changed = assignment::object(reference.kind, keys, assignments).map_err(|errors| {
        let failure = assignment::validation_failure(&reference.to_string(), &errors);
        match errors.iter().find_map(|error| clearing_advice(reference.kind, error)) {
            Some(advice) => failure.advise(advice),
            None => failure,
        }
    })?;
    changed.filter(|changed| changed.reference() == reference).ok_or_else(|| {
        Failure::Usage(format!(
            "`set` cannot change what identifies {reference}: create a new object and delete this one"
        ))
    })
}

/// Returns advice on clearing a key with `KEY=`, for errors whose remedy assumes editing a file.
fn clearing_advice(kind: Kind, error: &SiteError) -> Option<&'static str> {
    let is_about_binding = error.message.contains("interface");
    match kind {
        Kind::Trunk if is_about_binding => {
            Some("`KEY=` clears a key: `host= interface=` clears the interface, `lag=` the LAG")
        }
        Kind::AccessPort if is_about_binding => {
            Some("`KEY=` clears a key: `host= interface=` unbinds the port")
        }
        _ => error.help.starts_with("remove ").then_some("`KEY=` clears a key"),
    }
}

/// Adds a hint to `failure` if `host`, `interface` or `lag` was set to `none`. That is a valid name, so the daemon
/// looks for an object called `none`.
fn explain_none(failure: Failure, assignments: &[Assignment]) -> Failure {
    let is_name = |it: &&Assignment| matches!(it.key(), "host" | "interface" | "lag");
    let nones = assignments.iter().filter(is_name).filter(|it| it.text() == Some("none"));
    let cleared: Vec<_> = nones.map(|it| format!("{}=", it.key())).collect();
    if cleared.is_empty() || failure.exit() != Exit::Invalid {
        return failure;
    }
    let (none, cleared) = (Quoted("none"), cleared.join(" "));
    failure.advise(&format!("{none} is taken as a name here; for no value, write `{cleared}`"))
}

#[cfg(test)]
mod tests;
