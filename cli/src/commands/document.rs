//! Files that hold objects of a site.

mod resources;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bridge_model::preflight::capacity::check_entries;
use bridge_model::preflight::truncation::{self, Truncation};
use bridge_model::replicated::Object;
use bridge_model::site::{self, SiteErrors};
use bridge_model::topology::{Kind, ObjectRef, Topology};

use super::check::format_errors;
use super::{Document, get};
use crate::client::Client;
use crate::failure::Failure;

impl Document {
    /// Reads a site document, or converts the output of `sluice get -o yaml` into one.
    pub(super) fn read_site(path: &Path) -> Result<Self, Failure> {
        let Self { name, text, .. } = Self::read(path)?;
        match resources::to_site(&text) {
            None => Ok(Self::new(name, text)),
            Some(Ok(text)) => Ok(Self::new(format!("{name} (as a site document)"), text)),
            Some(Err(why)) => Err(Failure::Site(format!(
                "{name}: {why}\n  the file has the fields of the API, as `sluice get -o yaml` prints \
                 them; `sluice get --export` prints the keys of the site file"
            ))),
        }
    }

    /// Reads one site document, or merges several into one.
    pub(super) async fn read_sites(client: &Client, paths: &[PathBuf]) -> Result<Self, Failure> {
        let mut parts: Vec<_> =
            paths.iter().map(|path| Self::read_site(path)).collect::<Result<_, _>>()?;
        // A document with too many objects is not parsed here, and the daemon refuses it as quickly.
        let has_vlans = |part: &Self| {
            part.text.contains("vlans") && check_entries(&Topology::default(), &part.text).is_ok()
        };
        if parts.iter().any(has_vlans) {
            let existing = get::list(client, Kind::GatewayBridge).await?.resources;
            let names = existing.iter().filter_map(|it| it.name.split_once('/')?.1.parse().ok());
            let new = parts.iter().flat_map(|part| site::gateway_bridges(&part.text));
            let gateways: Vec<_> = names.chain(new).collect();
            for part in &mut parts {
                part.gateways.clone_from(&gateways);
            }
        }
        match <[Self; 1]>::try_from(parts) {
            Ok([only]) => Ok(only),
            Err(parts) => Self::merge(&parts),
        }
    }

    /// Like [`Self::read_sites`], for a command that does not need a file.
    pub(super) async fn read_sites_if_any(
        client: &Client,
        paths: &[PathBuf],
    ) -> Result<Option<Self>, Failure> {
        if paths.is_empty() { Ok(None) } else { Self::read_sites(client, paths).await.map(Some) }
    }

    /// Refuses a part that is empty or cut off, because the merged text would hide that from the daemon.
    fn merge(parts: &[Self]) -> Result<Self, Failure> {
        let mut merged = Topology::default();
        let mut sources: BTreeMap<ObjectRef, &str> = BTreeMap::new();
        for part in parts {
            let name = part.name.as_str();
            if let Some(found) = Truncation::of(&part.text) {
                let help = if found.is_empty() { "leave it out" } else { found.help() };
                return Err(Failure::Site(format!("{name} {found}; {help}")));
            }
            for object in part.site()?.all_objects() {
                let reference = object.reference();
                if let Some(first) = sources.insert(reference.clone(), name) {
                    let why = format!("{reference} is in both {first} and {name}: remove one");
                    return Err(Failure::Site(why));
                }
                merged.put(object);
            }
        }
        let names: Vec<_> = parts.iter().map(|part| part.name.as_str()).collect();
        let name = format!("{} (merged)", names.join(", "));
        Ok(Self::new(name, truncation::export(&merged)))
    }

    /// Parses the document, without checking references.
    pub(super) fn site(&self) -> Result<Topology, Failure> {
        site::parse_objects_with(&self.name, &self.text, &self.gateways)
            .map_err(|it| self.invalid(&it))
    }

    /// The failure for the document's mistakes.
    pub(super) fn invalid(&self, errors: &SiteErrors) -> Failure {
        let name = &self.name;
        Failure::Site(match site::vlan_table::read(&self.text, &[]) {
            Ok(_) => format!(
                "{name} is a table of VLANs, not a site document\n  import it with `sluice create vlans -f FILE`"
            ),
            Err(_) => format_errors(errors),
        })
    }

    /// Parses the document's objects. Fails if there are none.
    pub(super) fn objects(&self) -> Result<Vec<Object>, Failure> {
        let objects = self.site()?.all_objects();
        if objects.is_empty() {
            return Err(Failure::Site(format!("{} holds no object", self.name)));
        }
        Ok(objects)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(first: &str, second: &str) -> Result<Document, Failure> {
        let part = |name: &str, text: &str| Document::new(name.into(), text.into());
        Document::merge(&[part("a.yaml", first), part("b.yaml", second)])
    }

    #[test]
    fn documents_merge_unless_one_is_damaged_or_repeats_an_object() {
        let web = "bridges: [{name: web}]";
        let both = merged(web, "bridges: [{name: db}]\naccessPorts: [{name: p, bridge: web}]");

        assert_eq!(both.unwrap().objects().unwrap().len(), 3);
        for (second, words) in [
            (web, "bridges/web is in both a.yaml and b.yaml"),
            ("", "b.yaml is empty"),
            ("trunks:", "b.yaml looks cut off"),
            ("bridges: [{nmae: db}]", "b.yaml:1:"),
        ] {
            let error = merged(web, second).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
