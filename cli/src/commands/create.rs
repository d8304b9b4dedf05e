//! `sluice create`: creates objects from the command line or a site document. Existing objects are never changed.

use std::collections::BTreeMap;
use std::io::Write;

use bridge_model::replicated::Object;
use bridge_model::text::{Escaped, Quoted};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use proto::v1::batch_change_request::step::Step;
use proto::v1::{CreateResourceRequest, ErrorReason};
use serde_json::json;

use super::assignment::{self, Assignment, for_vid};
use super::change::Change;
use super::vlan_range::VlanRange;
use super::{Document, get, import};
use crate::args::{Create, Listed, Subject, Target};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::resource_name;
use crate::output::Output;

/// Creates the objects, all or none.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Create,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    match given.object.as_ref().filter(|_| !given.file.is_empty()).map(|it| &it.listed) {
        Some(Ok(Listed::Vlans(None))) => return Box::pin(import::run(client, given, out)).await,
        Some(_) => {
            return Err(Failure::Usage(
                "only `vlans` goes with -f; for a site document, write `sluice create -f FILE`"
                    .to_owned(),
            ));
        }
        None => {}
    }
    let document = Document::read_sites_if_any(client, &given.file).await?;
    let mut command = vec!["create"];
    command.extend(document.iter().map(|document| document.text.as_str()));
    command.extend(given.object.iter().map(|subject| subject.word.as_str()));
    command.extend(given.assignments.iter().map(String::as_str));
    let change = Change::new(client, &given.change, &command).await?;
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let objects = match (&document, &given.object) {
        (Some(document), _) => document.objects()?,
        (None, Some(subject)) => of_arguments(client, subject, &given.assignments).await?,
        (None, None) => Vec::new(),
    };
    let answer = change.submit("create", objects.iter().map(step).collect()).await;
    let answer = answer.map_err(|failure| match failure.reason() {
        Some(ErrorReason::ResourceExists) if failure.metadata("owner").is_none() => failure.advise(
            "nothing was created; `sluice set` and `sluice edit` change an existing object",
        ),
        _ => failure,
    })?;
    change.report(&answer, out)
}

/// The step that creates `object`.
pub(super) fn step(object: &Object) -> Step {
    Step::Create(CreateResourceRequest { resource: Some(object.into()), ..Default::default() })
}

/// Builds the objects that the command line describes.
async fn of_arguments(
    client: &Client,
    subject: &Subject,
    arguments: &[String],
) -> Result<Vec<Object>, Failure> {
    let usage = |why: &str| Failure::Usage(why.to_owned());
    match &subject.listed {
        Ok(Listed::Objects(Target { kind, name })) => {
            let (name, texts) = assignment::split_name(name.as_deref(), arguments);
            of_kind(*kind, name, texts)
        }
        Ok(Listed::Vlans(list)) => {
            let (list, texts) = assignment::split_name(list.as_deref(), arguments);
            let list = list.ok_or_else(|| usage("expected: sluice create vlans 100-199"))?;
            let site = get::whole_site(client).await?.topology;
            vlans(&site, &VlanRange::in_site(list, &site)?, texts)
        }
        Ok(Listed::Interfaces(_)) => {
            Err(usage("an interface is no object of the site: use `sluice interface add`"))
        }
        Ok(Listed::Kinds(_)) => Err(usage("name one kind, or create several from a file with -f")),
        Err(why) => Err(Failure::Usage(format!("{}: {why}", Quoted(&subject.word)))),
    }
}

/// Builds one object of `kind`, or one VLAN link per VID if `name` is a VLAN range.
fn of_kind(kind: Kind, name: Option<&str>, texts: &[String]) -> Result<Vec<Object>, Failure> {
    let range = name.filter(|_| kind == Kind::VlanLink).and_then(VlanRange::of_links);
    let Some(range) = range.transpose()? else {
        let assignments: Vec<_> =
            texts.iter().map(|text| Assignment::parse(text)).collect::<Result<_, _>>()?;
        return Ok(vec![build(kind, name, &assignments)?]);
    };
    let link = |vid| build(kind, Some(&range.link(vid).to_string()), &for_vid(texts, vid)?);
    range.vids.iter().map(link).collect()
}

/// Builds a VLAN link for each VID in `range`, and those of their bridges that the site does not have yet.
fn vlans(site: &Topology, range: &VlanRange, texts: &[String]) -> Result<Vec<Object>, Failure> {
    let mut bridges = BTreeMap::new();
    let mut links = Vec::new();
    for vid in range.vids.iter() {
        let (mut of_link, mut of_bridge): (Vec<_>, Vec<_>) =
            for_vid(texts, vid)?.into_iter().partition(Assignment::is_of_link);
        if let Some(given) = of_bridge.iter().find(|it| it.key() == "name") {
            let name = Escaped(given.text().unwrap_or("NAME"));
            return Err(Failure::Usage(format!(
                "a VLAN has no key `name`; to name its bridge, write bridge={name}"
            )));
        }
        let named = of_link.iter().rev().find(|it| it.key() == "bridge").and_then(Assignment::text);
        let name = named.map_or_else(|| format!("vlan{vid}"), str::to_owned);
        of_link.push(Assignment::new("bridge", &name));
        of_link.extend(of_bridge.iter().filter(|it| it.is_metadata()).cloned());
        links.push(build(Kind::VlanLink, Some(&range.link(vid).to_string()), &of_link)?);

        // Reuse an existing bridge, unless the arguments specify different settings.
        let existing = site.object(&ObjectRef::new(Kind::Bridge, &name));
        if existing.is_some() {
            of_bridge.retain(|it| !it.is_metadata());
        }
        let bridge = build(Kind::Bridge, Some(&name), &of_bridge)?;
        let is_new = existing.is_none_or(|it| !of_bridge.is_empty() && *it.bare() != bridge);
        if is_new && bridges.insert(name.clone(), bridge.clone()).is_some_and(|it| it != bridge) {
            return Err(Failure::Usage(format!(
                "the VLANs share bridges/{name}, but {{vid}} gives it different keys for each"
            )));
        }
    }
    Ok(bridges.into_values().chain(links).collect())
}

/// Builds an object from its name and assignments. Without a name, the assignments must identify it.
fn build(kind: Kind, name: Option<&str>, assignments: &[Assignment]) -> Result<Object, Failure> {
    let shown = name.map_or_else(|| kind.collection().to_owned(), |name| resource_name(kind, name));
    let mut all = name.map(|name| identity(kind, name)).transpose()?.unwrap_or_default();
    if let Some(twice) = assignments.iter().find(|it| all.iter().any(|own| own.key() == it.key())) {
        let key = twice.key();
        return Err(Failure::Usage(format!("{shown}: the name gives `{key}`; leave out {key}=")));
    }
    all.extend_from_slice(assignments);
    let object = assignment::object(kind, json!({}), &all);
    let object = object.map_err(|errors| assignment::validation_failure(&shown, &errors))?;
    object.ok_or_else(|| Failure::Usage(format!("expected: sluice create {shown} KEY=VALUE...")))
}

/// Expands a resource name into the assignments of its identifying keys.
fn identity(kind: Kind, name: &str) -> Result<Vec<Assignment>, Failure> {
    let expected = |form: &str| {
        Failure::Usage(format!("{} is not the name of a {}: {form}", Quoted(name), kind.noun()))
    };
    let (keys, values): (&[&str], Vec<&str>) = match (kind, name.split_once('/')) {
        (Kind::VlanLink, Some((gateway, vids))) => (
            &["gatewayBridge", "vid", "innerVid"],
            std::iter::once(gateway).chain(vids.splitn(2, '.')).collect(),
        ),
        (Kind::VlanLink, None) => {
            return Err(expected("expected GATEWAY_BRIDGE/VID, as in gw/100"));
        }
        (Kind::StaticMac, Some(_)) => {
            (&["bridge", "mac", "payloadVid"], name.splitn(3, '/').collect())
        }
        (Kind::StaticMac, None) => return Err(expected("expected BRIDGE/MAC")),
        (Kind::Failover, _) if name == "site" => (&[], Vec::new()),
        (Kind::Failover, _) => return Err(expected("the only one is failover/site")),
        _ => (&["name"], vec![name]),
    };
    Ok(keys.iter().zip(values).map(|(key, value)| Assignment::new(key, value)).collect())
}

#[cfg(test)]
mod tests;
