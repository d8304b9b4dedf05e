//! The load profile: a TOML text of interfaces and streams.
//!
//! Interfaces are written as in a gateway's node file and parsed by the same code. Command-line flags are converted to
//! the same text, so that there is one parser and one set of errors.

mod stream;
#[cfg(test)]
mod tests;
mod tunnel;

use std::path::Path;

use pmd_config::node::{Interface, Kind, NodeErrors, NodeFile, Role};
use serde::Deserialize;
use toml::{Table, Value};

pub use self::stream::Stream;

/// Maximum number of streams. Each has a sequence window and a latency histogram, which should stay in the CPU cache.
pub const STREAMS_MAX: usize = 16;

/// A parsed profile of interfaces and streams.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The interfaces, as a node file.
    pub node: NodeFile,
    /// The streams; at least one.
    pub streams: Vec<Stream>,
}

/// Errors in a profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// The text is not valid TOML, or has an unknown key.
    #[error("the profile cannot be read: {0}")]
    Syntax(#[from] toml::de::Error),
    /// The node file parser rejects an interface.
    #[error("{}", by_key(.0))]
    Interfaces(#[from] NodeErrors),
    /// A value is invalid.
    #[error("{object}: {problem}; {remedy}")]
    Value {
        /// The value's key, such as `streams.up.vlan`.
        object: String,
        /// Description of the error.
        problem: String,
        /// Suggested correction.
        remedy: String,
    },
    /// A flag's value is not of the form `NAME:key=value,...`.
    #[error("--{flag} {value:?} is not NAME:key=value,...; write for example --{flag} {example}")]
    Flag {
        /// The flag's name.
        flag: &'static str,
        /// The flag's value.
        value: String,
        /// An example of a valid value.
        example: &'static str,
    },
}

/// Formats errors without line numbers and excerpts, which refer to a generated node file that the user has never seen.
fn by_key(errors: &NodeErrors) -> String {
    let lines = errors.iter().map(|error| match error.message.strip_prefix("cores:") {
        Some(problem) => format!("--cpu:{problem}; write auto, or a list such as 2,4-7"),
        None => format!("{}; {}", error.message, error.help),
    });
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

/// The top-level sections of a profile.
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
    /// Parses a profile. `folder` holds the instance's lock files; `cores` lists the CPUs that the generator may poll
    /// on, in node file syntax.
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

/// Returns the number from which an interface's default MACs are derived. Devices under test may have those MACs as
/// static entries, so the numbering matches release 0.1.0, which also counted its internal loopback interfaces.
fn mac_number(interfaces: &[Interface], index: usize) -> u64 {
    let has_memif = interfaces.iter().any(|one| matches!(one.kind, Kind::Memif { .. }));
    let reserved: &[_] = if has_memif {
        &[(false, "loop-back.server"), (true, "loop-back.client")]
    } else {
        &[(false, "loop-back.ring")]
    };
    let sort_key = interfaces.get(index).map(|one| (is_memif_client(one), one.name.as_str()));
    (index + reserved.iter().filter(|reserved| Some(**reserved) < sort_key).count()) as u64
}

/// Builds the generator's node file, which has only interfaces.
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

/// Converts a flag such as `--stream up:from=a,to=b` to its TOML section.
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
