//! This host's interface definitions, from the node file and the added-interfaces file, and errors in those files.

use std::path::{Path, PathBuf};

use pmd_config::interface_list::InterfaceList;
use pmd_config::node::{NodeFile, NodeText};
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::errors::needs_restart;
use crate::drivers::interface_files::{AddedFile, read_text};
use crate::state::conditions::{Condition, Reason};
use crate::status::HOST;

/// The node file in force, and the interfaces that were added to it.
#[derive(Clone, Debug)]
pub struct Configured {
    node_path: PathBuf,
    /// The node file as read at daemon startup.
    pub(super) started: NodeFile,
    /// The node file as it was last applied.
    pub(super) node: NodeText,
    pub(super) list: InterfaceList,
    pub(super) added_file: AddedFile,
    /// Error from reading the added-interfaces file. The file is not written while this is set.
    pub(super) damage: Option<String>,
    /// Error of the last reload, if it was refused.
    pub(super) refused: Option<Failure>,
}

impl Configured {
    /// Builds the startup configuration from `node`, the node file at `node_path`, and from the added-interfaces file.
    pub fn at_start(node_path: &Path, node: NodeText) -> Self {
        let mut configured = Self {
            node_path: node_path.to_owned(),
            started: node.file.clone(),
            list: InterfaceList::default().with_node_file(&node.definitions),
            added_file: AddedFile::in_folder(&node.file.state),
            node,
            damage: None,
            refused: None,
        };
        configured.read_added();
        configured
    }

    /// The node file, with the added interfaces after its own.
    pub fn merged(&self) -> NodeFile {
        NodeFile { interfaces: self.list.interfaces(), ..self.node.file.clone() }
    }

    /// Index of the first added interface in [`merged`](Self::merged).
    pub fn first_added(&self) -> usize {
        self.node.definitions.len()
    }

    /// Returns the error from reading the added-interfaces file, if any.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    fn read_added(&mut self) {
        match self.added_file.read_into(&self.list) {
            Ok(list) => (self.list, self.damage) = (list, None),
            Err(why) => self.damage = Some(why),
        }
    }

    /// Rereads the node file, and the added-interfaces file if it was damaged.
    pub(super) fn reloaded(mut self) -> Result<Self, Failure> {
        let path = self.node_path.display().to_string();
        let invalid = |message| Failure::new(ErrorReason::NodeFileInvalid, message);
        let text = read_text(&self.node_path)
            .map_err(|error| invalid(format!("{path}: cannot read the node file: {error}")))?;
        let node = NodeText::parse(&path, text).map_err(|errors| invalid(errors.to_string()))?;
        node.check_complete(&self.node)
            .map_err(|accident| invalid(format!("{path} {accident}")))?;
        self.list = self.list.with_node_file(&node.definitions);
        self.node = node;
        self.refused = None;
        if self.damage.is_some() {
            self.read_added();
        }
        Ok(self)
    }

    pub(super) fn restart_keys(&self) -> Vec<&'static str> {
        self.node.file.restart_keys(&self.started)
    }

    pub(super) fn conditions(&self) -> Vec<Condition> {
        let keys = self.restart_keys();
        let restart = (!keys.is_empty())
            .then(|| format!("{} has changed: {}", self.node_path.display(), keys.join(", ")));
        let refused = self.refused.iter().map(|why| Condition {
            remedy: needs_restart(why).then(|| Reason::RestartNeeded.remedy().to_owned()),
            ..Condition::new(Reason::NodeFileRefused, HOST, why.to_string())
        });
        let of_host = [
            (Reason::AddedInterfacesDamaged, self.damage.clone()),
            (Reason::RestartNeeded, restart),
        ];
        let of_host = of_host
            .into_iter()
            .filter_map(|(reason, message)| Some(Condition::new(reason, HOST, message?)));
        let overridden = self.list.overridden().iter().map(|one| {
            let message = format!("the added interface is not in use: {}", one.why);
            Condition::new(Reason::InterfaceOverridden, format!("interfaces/{}", one.name), message)
        });
        refused.chain(of_host).chain(overridden).collect()
    }
}
