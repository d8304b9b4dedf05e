//! The two files that define interfaces: the node file, which is only read, and the file in the state
//! folder that keeps the interfaces that were added through the API.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use bridge_model::text;
use pmd_config::interface_list::InterfaceList;
use pmd_config::node::NodeFile;

use crate::drivers::site_store::{WriteError, durable};

/// Reads a node file as text.
///
/// # Errors
/// The file cannot be read. The kind is `InvalidData` if it is too long or is not text.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(NodeFile::MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    if bytes.len() > NodeFile::MAX_BYTES {
        return Err(invalid(format!("it is longer than {} KiB", NodeFile::MAX_BYTES >> 10)));
    }
    text::decode(&bytes).map_err(|error| invalid(error.to_string()))
}

/// The file that stores interfaces added through the API.
#[derive(Clone, Debug)]
pub struct AddedFile(PathBuf);

impl AddedFile {
    /// The file in the state folder `state`.
    pub fn in_folder(state: &Path) -> Self {
        Self(state.join("interfaces.toml"))
    }

    /// Returns `list` extended with the file's interfaces. A missing file counts as empty.
    ///
    /// # Errors
    /// The file cannot be read or parsed. The message includes its path.
    pub fn read_into(&self, list: &InterfaceList) -> Result<InterfaceList, String> {
        let path = self.0.display().to_string();
        match read_text(&self.0) {
            Ok(text) => list.with_stored(&path, &text).map_err(|damage| damage.to_string()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(list.clone()),
            Err(error) => Err(format!("cannot read {path}: {error}")),
        }
    }

    /// Replaces the file atomically and durably.
    pub fn write(&self, list: &InterfaceList) -> Result<(), WriteError> {
        durable::replace(&self.0, list.stored_text().as_bytes())
    }
}
