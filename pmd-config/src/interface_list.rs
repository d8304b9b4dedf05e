//! The interfaces of a host: those of its node file, and those that were added through the API.
//!
//! If the two conflict, the node file wins; the added interface is then kept but not used. A change creates a new list,
//! so that the old one stays valid until the new one is stored and running.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::hotplug::check_counts;
use crate::node::{Definition, Interface, NodeErrors, NodeFile, ObjectName};

const HEADER: &str = "# The interfaces of `sluice interface add`. sluiced rewrites this file.\n";
/// Marks the end of the stored file, because TOML that is truncated between two lines still parses.
const END_MARKER: &str = "\n# end of interfaces\n";

/// The origin of an interface's definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Defined in the node file.
    NodeFile,
    /// Added through the API.
    Api,
}

/// How to handle an added interface that already exists with other settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Refuse the request.
    Keep,
    /// Replace its settings.
    Replace,
}

/// An added interface that is not in use, because of a conflict or a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overridden {
    pub name: ObjectName,
    /// The reason why the interface is not in use.
    pub why: String,
}

/// Reasons for rejecting a change of the interface list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The interface is defined in the node file, and can only be changed there.
    #[error(
        "interface {0} is defined in the node file: change or remove it there, and run `sluice \
         interface reload`"
    )]
    InNodeFile(ObjectName),
    /// The interface was already added with other settings.
    #[error("interface {name} exists with other settings ({settings}): add --replace to change it")]
    Exists {
        name: ObjectName,
        /// The interface's current settings.
        settings: String,
    },
    /// Another interface uses the same device or socket.
    #[error(
        "interface {name} needs {what}, which interface {holder} already has: give {name} another \
         one, or remove {holder}"
    )]
    Taken {
        name: ObjectName,
        /// The device or socket.
        what: String,
        /// The other interface.
        holder: ObjectName,
    },
    /// The change would exceed a limit.
    #[error("{0}")]
    Limit(String),
}

/// Errors in the stored text of the added interfaces.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoredError {
    /// The text is not a valid list of interfaces.
    #[error(transparent)]
    Invalid(#[from] NodeErrors),
    /// The text is truncated.
    #[error("{0} is cut off: its last line is not \"{marker}\"", marker = END_MARKER.trim())]
    CutOff(String),
}

/// The interfaces of a host.
#[derive(Clone, Debug, Default)]
pub struct InterfaceList {
    node: Vec<Arc<Definition>>,
    /// Interfaces added through the API, oldest first. They never conflict with each other, even when not in use, so
    /// their stored text always parses.
    added: Vec<Arc<Definition>>,
    overridden: Vec<Overridden>,
}

fn shared(definitions: &[Definition]) -> Vec<Arc<Definition>> {
    definitions.iter().cloned().map(Arc::new).collect()
}

/// Maps each device and socket to the interface that uses it.
fn holders<'a>(
    definitions: impl Iterator<Item = &'a Arc<Definition>>,
) -> BTreeMap<&'a str, &'a ObjectName> {
    let claims = |one: &'a Arc<Definition>| one.claims.iter().map(|what| (&**what, one.name()));
    definitions.flat_map(claims).collect()
}

fn interfaces<'a>(definitions: impl IntoIterator<Item = &'a Arc<Definition>>) -> Vec<Interface> {
    definitions.into_iter().map(|one| one.interface.clone()).collect()
}

impl InterfaceList {
    /// Returns a copy with the node file's interfaces replaced by `definitions`.
    #[must_use]
    pub fn with_node_file(&self, definitions: &[Definition]) -> Self {
        Self::resolve(shared(definitions), self.added.clone())
    }

    /// Returns a copy with the added interfaces parsed from `text`, which [`Self::stored_text`] produced.
    ///
    /// # Errors
    /// Fails if the text is invalid or truncated.
    pub fn with_stored(&self, source_name: &str, text: &str) -> Result<Self, StoredError> {
        let added = Definition::parse_all(source_name, text)?;
        if !text.trim_end().ends_with(END_MARKER.trim()) {
            return Err(StoredError::CutOff(source_name.to_owned()));
        }
        Ok(Self::resolve(self.node.clone(), shared(&added)))
    }

    fn resolve(node: Vec<Arc<Definition>>, added: Vec<Arc<Definition>>) -> Self {
        let names: BTreeSet<_> = node.iter().map(|one| one.name()).collect();
        let holders = holders(node.iter());
        let (mut fitting, mut overridden) = (interfaces(&node), Vec::new());
        for one in &added {
            let taken = one.claims.iter().find_map(|what| holders.get_key_value(&**what));
            let why = if names.contains(one.name()) {
                "the node file has an interface of the same name".to_owned()
            } else if let Some((what, holder)) = taken {
                format!("interface {holder} of the node file has {what}")
            } else {
                fitting.push(one.interface.clone());
                continue;
            };
            overridden.push(Overridden { name: one.name().clone(), why });
        }
        if exceeded_limit(&fitting).is_some() {
            for one in fitting.split_off(node.len()) {
                let name = one.name.clone();
                fitting.push(one);
                if let Some(why) = exceeded_limit(&fitting) {
                    fitting.pop();
                    overridden.push(Overridden { name, why });
                }
            }
        }
        Self { node, added, overridden }
    }

    /// Returns a copy with `wanted` added, which must come from one document. An interface that already exists with the
    /// same settings is left unchanged.
    ///
    /// # Errors
    /// Names the first interface that cannot be added.
    pub fn add(&self, wanted: &[Definition], existing: Existing) -> Result<Self, Refusal> {
        let names: BTreeSet<_> = wanted.iter().map(Definition::name).collect();
        let others = self.added.iter().filter(|one| !names.contains(one.name()));
        let holders = holders(others.chain(&self.node));
        let mut added = self.added.clone();
        for new in wanted {
            let name = new.name().clone();
            match self.node.iter().find(|one| *one.name() == name) {
                Some(one) if one.interface == new.interface => continue,
                Some(_) => return Err(Refusal::InNodeFile(name)),
                None => {}
            }
            if let Some((what, holder)) =
                new.claims.iter().find_map(|w| holders.get_key_value(&**w))
            {
                let (what, holder) = ((*what).to_owned(), (*holder).clone());
                return Err(Refusal::Taken { name, what, holder });
            }
            match added.iter_mut().find(|one| *one.name() == name) {
                None => added.push(Arc::new(new.clone())),
                Some(old) if old.interface == new.interface => {}
                Some(old) if existing == Existing::Replace => *old = Arc::new(new.clone()),
                Some(old) => {
                    let settings = old.settings.iter().map(|(key, value)| format!("{key}={value}"));
                    let settings = settings.collect::<Vec<_>>().join(" ");
                    return Err(Refusal::Exists { name, settings });
                }
            }
        }
        let list = Self::resolve(self.node.clone(), added);
        if !list.has_same_added(self) {
            list.check_limits()?;
        }
        Ok(list)
    }

    fn check_limits(&self) -> Result<(), Refusal> {
        if let Some(why) = exceeded_limit(&interfaces(self.node.iter().chain(&self.added))) {
            return Err(Refusal::Limit(why));
        }
        if self.stored_text().len() > NodeFile::MAX_BYTES {
            let limit = NodeFile::MAX_BYTES >> 10;
            return Err(Refusal::Limit(format!(
                "the added interfaces take more than {limit} KiB; remove some first"
            )));
        }
        Ok(())
    }

    /// Returns a copy without the added interfaces in `names`. Unknown names are ignored.
    ///
    /// # Errors
    /// Fails if a name is defined only in the node file.
    pub fn remove(&self, names: &BTreeSet<ObjectName>) -> Result<Self, Refusal> {
        let mut in_node_file = self.node.iter().map(|one| one.name());
        if let Some(name) = in_node_file.find(|name| names.contains(name) && !self.was_added(name))
        {
            return Err(Refusal::InNodeFile(name.clone()));
        }
        let added = self.added.iter().filter(|one| !names.contains(one.name()));
        Ok(Self::resolve(self.node.clone(), added.cloned().collect()))
    }

    /// Whether an interface of this name was added, whether or not it is in use.
    pub fn was_added(&self, name: &ObjectName) -> bool {
        self.added.iter().any(|one| one.name() == name)
    }

    /// The interfaces in use: those of the node file in its order, then the added ones.
    pub fn in_use(&self) -> impl Iterator<Item = (Source, &Definition)> {
        let unused: BTreeSet<_> = self.overridden.iter().map(|one| &one.name).collect();
        let added = self.added.iter().filter(move |one| !unused.contains(one.name()));
        let node = self.node.iter().map(|one| (Source::NodeFile, &**one));
        node.chain(added.map(|one| (Source::Api, &**one)))
    }

    /// The interfaces that the host should open.
    pub fn interfaces(&self) -> Vec<Interface> {
        self.in_use().map(|(_, one)| one.interface.clone()).collect()
    }

    /// The added interfaces that are not in use.
    pub fn overridden(&self) -> &[Overridden] {
        &self.overridden
    }

    /// Whether both lists have the same added interfaces.
    pub fn has_same_added(&self, other: &Self) -> bool {
        self.added == other.added
    }

    /// Serializes the added interfaces for [`Self::with_stored`].
    pub fn stored_text(&self) -> String {
        let sections = self.added.iter().flat_map(|one| ["\n", &one.section]);
        [HEADER].into_iter().chain(sections).chain([END_MARKER]).collect()
    }
}

/// Describes the limit that `interfaces` exceed, if any.
fn exceeded_limit(interfaces: &[Interface]) -> Option<String> {
    check_counts(interfaces).err().map(|refusal| refusal.to_string())
}
