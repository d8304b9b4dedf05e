//! What the files say about the interfaces of this host, and what is wrong with them.

use std::path::{Path, PathBuf};

use pmd_config::node::{NodeFile, NodeText};
use pmd_config::roster::Roster;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use crate::drivers::interface_files::{AddedFile, read_text};
use crate::state::conditions::{Condition, Reason};
use crate::status::HOST;

/// The node file in force, and the interfaces that were added to it.
#[derive(Clone, Debug)]
pub struct Configured {
    node_path: PathBuf,
    /// The node file as it was at the start.
    pub(super) started: NodeFile,
    /// The node file as it was last applied.
    pub(super) node: NodeText,
    pub(super) roster: Roster,
    pub(super) added_file: AddedFile,
    /// Why the added file could not be read. It is not written meanwhile.
    pub(super) damage: Option<String>,
    /// Why the last reload changed nothing.
    pub(super) refused: Option<String>,
}

impl Configured {
    /// Reads the added interfaces that go with `node`, the node file at `node_path`.
    pub fn at_start(node_path: &Path, node: NodeText) -> Self {
        let mut configured = Self {
            node_path: node_path.to_owned(),
            started: node.file.clone(),
            roster: Roster::default().with_node_file(&node.definitions),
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
        NodeFile { interfaces: self.roster.interfaces(), ..self.node.file.clone() }
    }

    /// Where the added interfaces begin among those of [`merged`](Self::merged).
    pub fn first_added(&self) -> usize {
        self.node.definitions.len()
    }

    /// Why the added interfaces could not be read.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    fn read_added(&mut self) {
        match self.added_file.read_into(&self.roster) {
            Ok(roster) => (self.roster, self.damage) = (roster, None),
            Err(why) => self.damage = Some(why),
        }
    }

    /// The same with the node file as it is now, and with the added file if that was damaged.
    pub(super) fn reloaded(mut self) -> Result<Self, Failure> {
        let path = self.node_path.display().to_string();
        let invalid = |message| Failure::new(ErrorReason::NodeFileInvalid, message);
        let text = read_text(&self.node_path)
            .map_err(|error| invalid(format!("{path}: cannot read the node file: {error}")))?;
        let node = NodeText::parse(&path, text).map_err(|errors| invalid(errors.to_string()))?;
        node.check_whole(&self.node).map_err(|accident| invalid(format!("{path} {accident}")))?;
        self.roster = self.roster.with_node_file(&node.definitions);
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
        let of_host = [
            (Reason::NodeFileRefused, self.refused.clone()),
            (Reason::AddedInterfacesDamaged, self.damage.clone()),
            (Reason::RestartNeeded, restart),
        ];
        let of_host = of_host
            .into_iter()
            .filter_map(|(reason, message)| Some(Condition::new(reason, HOST, message?)));
        let overridden = self.roster.overridden().iter().map(|one| {
            let message = format!("the added interface is not in use: {}", one.why);
            Condition::new(Reason::InterfaceOverridden, format!("interfaces/{}", one.name), message)
        });
        of_host.chain(overridden).collect()
    }
}
