//! Files that hold objects of a site.

mod resources;

use std::path::Path;

use bridge_model::replicated::Object;
use bridge_model::site;

use super::Document;
use super::check::format_errors;
use crate::failure::Failure;

impl Document {
    /// Reads a site document, or converts the output of `sluice get -o yaml` into one.
    pub(super) fn read_site(path: &Path) -> Result<Self, Failure> {
        let Self { name, text } = Self::read(path)?;
        match resources::to_site(&text) {
            None => Ok(Self { name, text }),
            Some(Ok(text)) => Ok(Self { name: format!("{name} (as a site document)"), text }),
            Some(Err(why)) => Err(Failure::Site(format!(
                "{name}: {why}\n  the file has the fields of the API, as `sluice get -o yaml` prints \
                 them; `sluice get --export` prints the keys of the site file"
            ))),
        }
    }

    /// Parses the document's objects. Fails if there are none.
    pub(super) fn objects(&self) -> Result<Vec<Object>, Failure> {
        let site = site::parse_objects(&self.name, &self.text);
        let objects = site.map_err(|errors| Failure::Site(format_errors(&errors)))?.all_objects();
        if objects.is_empty() {
            return Err(Failure::Site(format!("{} holds no object", self.name)));
        }
        Ok(objects)
    }
}
