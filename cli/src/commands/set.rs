//! `sluice set`: changes single fields of objects and leaves the others as they are.
//!
//! Each update carries a mask, so concurrent changes to other fields are preserved.

mod relative;
mod vlans;

use std::io::Write;

use bridge_model::lacp::Mode;
use bridge_model::replicated::Object;
use bridge_model::site::{self, SiteError};
use bridge_model::text::Quoted;
use bridge_model::topology::{Failover, Kind, Selector, Topology};
use proto::v1::batch_change_request::step::Step;
use proto::v1::{Resource, UpdateResourceRequest};
use serde_json::Value;

use self::relative::{is_relative, resolve_relative};
use super::assignment::{self, Assignment};
use super::change::Change;
use super::{get, subject};
use crate::args::{Listed, Set, Target};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

/// The assignments to one object.
#[derive(Debug)]
struct Update {
    current: Object,
    /// Refuse the update unless the object still has this etag. An empty one is not checked.
    etag: String,
    assignments: Vec<Assignment>,
}

/// Runs `sluice set`.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Set,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let selector = given.selector.as_ref().map_or_default(ToString::to_string);
    let mut command = vec!["set", selector.as_str(), given.object.word.as_str()];
    command.extend(given.assignments.iter().map(String::as_str));
    let change = Change::new(client, &given.change, &command).await?;
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let updates = updates(client, given).await?;
    let assignments = updates.first().map_or_default(|it| it.assignments.clone());
    let site = if assignments.iter().any(is_relative) {
        get::whole_site(client).await?.topology
    } else {
        Topology::default()
    };
    let task = match updates.as_slice() {
        [only] => format!("change {}", only.current.reference()),
        all => format!("change {} objects", all.len()),
    };
    let note = updates.is_empty().then(|| format!("no object matches {selector}"));
    let steps = updates.into_iter().map(|it| it.into_step(&site)).collect::<Result<_, _>>()?;
    let answer = change.submit(&task, steps).await;
    let mut answer = answer.map_err(|failure| explain_none(failure, &assignments))?;
    answer.notes.splice(..0, note);
    change.report(&answer, out)
}

/// Reads the objects that the command names.
async fn updates(client: &Client, given: &Set) -> Result<Vec<Update>, Failure> {
    let (name, texts) = if given.object.word.contains('/') {
        (None, given.assignments.as_slice())
    } else {
        assignment::split_name(None, &given.assignments)
    };
    if texts.is_empty() {
        return Err(Failure::Usage("expected: sluice set KIND/NAME KEY=VALUE...".to_owned()));
    }
    if let Ok(Listed::Vlans(list)) = &given.object.listed {
        let site = get::whole_site(client).await?.topology;
        return vlans::updates(&site, list.as_deref().or(name), given.selector.as_ref(), texts);
    }
    let assignments: Vec<_> =
        texts.iter().map(|text| Assignment::parse(text)).collect::<Result<_, _>>()?;
    let mut resources = Vec::new();
    if let Some(selector) = &given.selector {
        resources = selected(client, given, name, selector).await?;
    } else {
        for object in subject::resolve(client, "set", &given.object, name).await? {
            resources.push(get::fetch_or_default(client, object.kind, &object.id).await?);
        }
    }
    // A selector, `+=` and `-=` depend on what was just read, which a concurrent change may outdate.
    let is_guarded = given.selector.is_some() || assignments.iter().any(is_relative);
    let update = |read: Resource| {
        let current = get::model(&read)?;
        let etag = if is_guarded { read.etag } else { String::new() };
        Ok(Update { current, etag, assignments: assignments.clone() })
    };
    resources.into_iter().map(update).collect()
}

/// Reads the objects of the named kinds that `selector` matches.
async fn selected(
    client: &Client,
    given: &Set,
    name: Option<&str>,
    selector: &Selector,
) -> Result<Vec<Resource>, Failure> {
    let kinds = match (&given.object.listed, name) {
        (Ok(Listed::Objects(Target { kind, name: None })), None) => std::slice::from_ref(kind),
        (Ok(Listed::Kinds(kinds)), None) => kinds.as_slice(),
        _ => {
            let example = format!("sluice set bridges -l '{selector}' KEY=VALUE");
            return Err(Failure::Usage(format!("with --selector, name only kinds: {example}")));
        }
    };
    let mut resources = Vec::new();
    for kind in kinds {
        resources.extend(get::select(client, *kind, selector).await?.resources);
    }
    Ok(resources)
}

impl Update {
    fn into_step(self, site: &Topology) -> Result<Step, Failure> {
        let Self { current, etag, assignments } = self;
        let assignments = resolve_relative(site, &current, &assignments)?;
        let changed = assign(&current, &assignments)?;
        let paths = update_mask(&assignments, &current, &changed);
        Ok(Step::Update(UpdateResourceRequest {
            resource: Some(Resource { etag, ..(&changed).into() }),
            update_mask: Some(pbjson_types::FieldMask { paths }),
            allow_missing: current.reference() == Failover::reference(),
            ..UpdateResourceRequest::default()
        }))
    }
}

/// Returns the API fields that the assignments change. Release 0.1.0 rejects `noLacp` in a mask, so it is included only
/// for a LAG that is or becomes static.
fn update_mask(assignments: &[Assignment], current: &Object, changed: &Object) -> Vec<String> {
    let is_static = |object: &Object| matches!(object.bare(), Object::Lag(lag) if lag.lacp.mode == Mode::Static);
    let paths = assignments.iter().flat_map(|it| it.mask_paths(current.reference().kind));
    paths.filter(|path| path != "noLacp" || is_static(current) || is_static(changed)).collect()
}

/// Returns `current` with the assignments applied.
pub(super) fn assign(current: &Object, assignments: &[Assignment]) -> Result<Object, Failure> {
    let (reference, keys) = (current.reference(), keys_of(current)?);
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

/// Returns the keys of an object as the site file writes them.
fn keys_of(object: &Object) -> Result<Value, Failure> {
    let mut alone = Topology::default();
    alone.put(object.clone());
    let mut document: Value = serde_saphyr::from_str(&site::to_yaml(&alone))
        .map_err(|error| Failure::Encode { format: "JSON", reason: error.to_string() })?;
    Ok(match document[object.reference().kind.collection()].take() {
        Value::Array(mut objects) => objects.pop().unwrap_or_default(),
        keys => keys,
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
