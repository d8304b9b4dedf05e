//! What to send where: a TOML text of interfaces and streams.
//!
//! Interfaces are written as in a gateway's node file and read by the same code. Flags of the
//! command line are turned into the same text, so that there is one reader and one set of errors.

mod stream;
#[cfg(test)]
mod tests;
mod tunnel;

use std::path::Path;

use pmd_config::node::{Interface, Kind, NodeErrors, NodeFile, Role};
use serde::Deserialize;
use toml::{Table, Value};

pub use self::stream::Stream;

/// The most streams: each has a window and a histogram that should stay in the cache.
pub const STREAMS_MAX: usize = 16;

/// Interfaces and streams.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The devices.
    pub node: NodeFile,
    /// At least one.
    pub streams: Vec<Stream>,
}

/// Why a profile cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// Not TOML, or a key that does not exist.
    #[error("the profile cannot be read: {0}")]
    Syntax(#[from] toml::de::Error),
    /// An interface that the node file's reader refuses.
    #[error("{}", by_key(.0))]
    Interfaces(#[from] NodeErrors),
    /// A value that makes no sense.
    #[error("{object}: {problem}; {remedy}")]
    Value {
        /// Where it stands, such as `streams.up.vlan`.
        object: String,
        /// What is wrong with it.
        problem: String,
        /// What to write instead.
        remedy: String,
    },
    /// A flag that is no section.
    #[error("--{flag} {value:?} is not NAME:key=value,...; write for example --{flag} {example}")]
    Flag {
        /// The flag's name.
        flag: &'static str,
        /// What was given.
        value: String,
        /// What it should look like.
        example: &'static str,
    },
}

/// Without lines and excerpts: they are those of a node file that the user has never seen.
fn by_key(errors: &NodeErrors) -> String {
    let lines = errors.iter().map(|error| format!("{}; {}", error.message, error.help));
    lines.collect::<Vec<_>>().join("\n")
}

impl ProfileError {
    fn value(
        object: impl Into<String>,
        problem: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self::Value { object: object.into(), problem: problem.into(), remedy: remedy.into() }
    }
}

/// The text's sections.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Sections {
    #[serde(default)]
    interfaces: Table,
    #[serde(default)]
    tunnels: Table,
    #[serde(default)]
    streams: Table,
}

impl Profile {
    /// Reads a profile. `folder` is for the lock files of the devices' owner; `cores` are the CPUs that
    /// the generator may poll on, as a node file writes them.
    pub fn parse(text: &str, folder: &Path, cores: &str) -> Result<Self, ProfileError> {
        let Sections { interfaces, tunnels, streams } = toml::from_str(text)?;
        let mut node = node(interfaces, folder, cores)?;
        node.interfaces.sort_by_key(is_memif_client);
        if streams.is_empty() {
            let remedy = "add a section such as [streams.up], or --stream up:from=A,to=B";
            return Err(ProfileError::value("streams", "there is none", remedy));
        }
        if streams.len() > STREAMS_MAX {
            let problem = format!("{} are too many", streams.len());
            let remedy = format!("write at most {STREAMS_MAX}: one stream can have many MACs");
            return Err(ProfileError::value("streams", problem, remedy));
        }
        let tunnels = tunnel::read(tunnels, &node.interfaces)?;
        let ends = (node.interfaces.as_slice(), tunnels.as_slice());
        let read = |(name, value): (String, _)| stream::read(&name, value, ends);
        let streams: Result<Vec<Stream>, ProfileError> = streams.into_iter().map(read).collect();
        Ok(Self { streams: streams?, node })
    }
}

const fn is_memif_client(interface: &Interface) -> bool {
    matches!(interface.kind, Kind::Memif { role: Role::Client, .. })
}

/// The number of an interface in default MACs. Devices may have those as static entries, so they stay as in
/// release 0.1.0, which counted loop-back interfaces of these names too.
fn mac_number(interfaces: &[Interface], index: usize) -> u64 {
    let has_memif = interfaces.iter().any(|one| matches!(one.kind, Kind::Memif { .. }));
    let reserved: &[_] = if has_memif {
        &[(false, "loop-back.server"), (true, "loop-back.client")]
    } else {
        &[(false, "loop-back.ring")]
    };
    let place = interfaces.get(index).map(|one| (is_memif_client(one), one.name.as_str()));
    (index + reserved.iter().filter(|reserved| Some(**reserved) < place).count()) as u64
}

/// The node file of a generator: nothing but devices.
fn node(interfaces: Table, folder: &Path, cores: &str) -> Result<NodeFile, ProfileError> {
    let folder = folder.display();
    let control = Table::from_iter([("socket".to_owned(), format!("{folder}/socket").into())]);
    let node = Table::from_iter([
        ("name".to_owned(), "generator".into()),
        ("cores".to_owned(), cores.into()),
        ("state".to_owned(), format!("{folder}/state").into()),
        ("control".to_owned(), control.into()),
        ("interfaces".to_owned(), interfaces.into()),
    ]);
    Ok(NodeFile::parse("profile", &node.to_string())?)
}

/// The section that a flag such as `--stream up:from=a,to=b` stands for.
pub fn section(
    flag: &'static str,
    example: &'static str,
    value: &str,
) -> Result<String, ProfileError> {
    let refused = || ProfileError::Flag { flag, value: value.to_owned(), example };
    let (name, pairs) = value.split_once(':').ok_or_else(refused)?;
    let pairs = pairs.split(',').map(|pair| {
        let (key, value) = pair.split_once('=')?;
        let number = value.parse::<i64>().map(Value::from);
        let number = number.or_else(|_| value.parse::<f64>().map(Value::from));
        Some((key.to_owned(), number.unwrap_or_else(|_| value.into())))
    });
    let table: Table = pairs.collect::<Option<_>>().ok_or_else(refused)?;
    let sections = Table::from_iter([(name.to_owned(), table.into())]);
    Ok(Table::from_iter([(format!("{flag}s"), sections.into())]).to_string())
}
