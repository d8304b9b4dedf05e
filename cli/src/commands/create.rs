//! `sluice create`: creates objects from the command line or a file. Existing objects are never changed.

use std::collections::BTreeMap;
use std::io::Write;

use bridge_model::replicated::Object;
use bridge_model::text::{Escaped, Quoted};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::VlanId;
use proto::v1::ErrorReason;
use serde_json::json;

use super::assignment::{self, Assignment};
use super::batch::{self, Batch};
use super::vlan_range::VlanRange;
use super::{Document, get};
use crate::args::{Create, Listed, Target};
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
    let objects = match (&given.file, &given.object) {
        (Some(path), _) => Document::read_site(path)?.objects()?,
        (None, Some(Listed::Objects(Target { kind, name }))) => {
            let (name, texts) = assignment::split_name(name.as_deref(), &given.assignments);
            of_kind(*kind, name, texts)?
        }
        (None, Some(Listed::Vlans(list))) => {
            let (list, texts) = assignment::split_name(list.as_deref(), &given.assignments);
            let usage = || Failure::Usage("expected: sluice create vlans 100-199".to_owned());
            let list = list.ok_or_else(usage)?;
            let site = get::whole_site(client).await?.topology;
            vlans(&site, &VlanRange::in_site(list, &site)?, texts)?
        }
        (None, Some(Listed::Interfaces(_)) | None) => {
            let why = "an interface is no object of the site: use `sluice interface add`";
            return Err(Failure::Usage(why.to_owned()));
        }
    };
    let batch = Batch {
        task: "create",
        steps: objects.iter().map(batch::create).collect(),
        notes: Vec::new(),
        request: &given.request,
        ownership: &given.ownership,
        dry_run: given.dry_run,
    };
    batch.run(client, out).await.map_err(|failure| match failure.reason() {
        Some(ErrorReason::ResourceExists) if failure.metadata("owner").is_none() => failure.advise(
            "nothing was created; `sluice set` and `sluice edit` change an existing object",
        ),
        _ => failure,
    })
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
        let (mut of_link, mut of_bridge): (Vec<_>, Vec<_>) = for_vid(texts, vid)?
            .into_iter()
            .partition(|it| matches!(it.key(), "bridge" | "join" | "innerVid" | "rateLimit"));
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

/// Parses the assignments for one VID of a range, replacing `{vid}` with that VID and `{vid+N}` with the VID plus N.
fn for_vid(texts: &[String], vid: VlanId) -> Result<Vec<Assignment>, Failure> {
    let filled = |text: &String| {
        let mut parts = text.split("{vid");
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let read = part.split_once('}').and_then(|(sum, rest)| match sum {
                "" => Some((0, rest)),
                sum => Some((sum.strip_prefix('+')?.parse::<u32>().ok()?, rest)),
            });
            let (offset, rest) = read.ok_or_else(|| {
                Failure::Usage(format!("{}: expected {{vid}} or {{vid+NUMBER}}", Quoted(text)))
            })?;
            filled.push_str(&(u64::from(vid.get()) + u64::from(offset)).to_string());
            filled.push_str(rest);
        }
        Assignment::parse(&filled)
    };
    texts.iter().map(filled).collect()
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
