//! Parser for callgrind profiles, in which cost lines follow their file and function.
//!
//! Format: "Callgrind Format Specification" in the manual of valgrind, here with addresses, and with neither strings
//! nor positions compressed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// A kind of event that callgrind counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Event {
    Instructions,
    /// Reads and writes that miss a simulated first-level data cache. The simulation ignores prefetches.
    Misses,
    /// Branches that a simple simulated predictor gets wrong.
    Mispredictions,
}

impl Event {
    pub(super) const fn option(self) -> Option<&'static str> {
        match self {
            Self::Instructions => None,
            Self::Misses => Some("--cache-sim=yes"),
            Self::Mispredictions => Some("--branch-sim=yes"),
        }
    }

    /// The columns of a profile whose sum is this event's count.
    const fn columns(self) -> &'static [&'static str] {
        match self {
            Self::Instructions => &["Ir"],
            Self::Misses => &["D1mr", "D1mw"],
            Self::Mispredictions => &["Bcm", "Bim"],
        }
    }
}

/// The event count and source location of one instruction.
#[derive(Clone, Debug, PartialEq, Eq)]
struct InstructionCost {
    file: String,
    number: u32,
    /// The compiled function, into which others may have been inlined.
    symbol: String,
    cost: u64,
}

/// Instruction costs, by whether they are in a shared library and by address within their object. Inlined functions
/// keep their own source lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Costs(BTreeMap<(bool, u64), InstructionCost>);

/// The instructions attributed to one source function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FunctionCost {
    /// Source path, relative to the repository root if the file is inside it.
    pub file: String,
    pub function: String,
    /// Number of events.
    pub cost: u64,
}

impl Costs {
    /// Parses the text of a callgrind profile.
    pub fn parse(profile: &str, event: Event) -> Self {
        let names =
            profile.lines().find_map(|line| line.strip_prefix("events:")).unwrap_or_default();
        let wanted: Vec<bool> =
            names.split_whitespace().map(|name| event.columns().contains(&name)).collect();
        let mut costs: BTreeMap<_, InstructionCost> = BTreeMap::new();
        let (mut file, mut symbol, mut is_library) = ("", "", false);
        // The line after a call holds the callee's inclusive cost. Skip it, since the callee's own lines count it too.
        let mut is_call = false;
        for line in profile.lines() {
            if let Some((key, value)) = line.split_once('=') {
                match key {
                    "fl" | "fi" | "fe" => file = value,
                    "fn" => symbol = value,
                    "ob" => {
                        is_library =
                            value.rsplit('/').next().is_some_and(|name| name.contains(".so"));
                    }
                    "calls" => is_call = true,
                    _ => {}
                }
                continue;
            }
            let Some((address, number, cost)) = cost_line(line, &wanted) else { continue };
            if std::mem::take(&mut is_call) {
                continue;
            }
            let spent = costs.entry((is_library, address)).or_insert_with(|| InstructionCost {
                file: file.to_owned(),
                number,
                symbol: symbol.to_owned(),
                cost: 0,
            });
            spent.cost += cost;
        }
        Self(costs)
    }

    /// Leaves only the costs of the program's own code.
    pub fn remove_libraries(&mut self) {
        self.0.retain(|(is_library, _), _| !is_library);
    }

    /// Returns the total number of events.
    pub fn total(&self) -> u64 {
        self.0.values().map(|spent| spent.cost).sum()
    }

    /// Returns the costs by source function, highest first. Sources are read below `root`. Inlined standard library
    /// code counts for its caller.
    pub fn by_function(&self, root: &Path) -> Vec<FunctionCost> {
        let mut functions: BTreeMap<(String, String), u64> = BTreeMap::new();
        let mut sources: BTreeMap<&str, Option<String>> = BTreeMap::new();
        let mut last: Option<(&str, (String, String))> = None;
        for InstructionCost { file, number, symbol, cost } in self.0.values() {
            let source =
                sources.entry(file).or_insert_with(|| fs::read_to_string(root.join(file)).ok());
            let key = match (source, &last) {
                (Some(source), _) => {
                    let function = enclosing(source, *number).unwrap_or(symbol);
                    let inside = Path::new(file).strip_prefix(root).unwrap_or(Path::new(file));
                    let key = (inside.display().to_string(), function.to_owned());
                    last = Some((symbol, key.clone()));
                    key
                }
                (None, Some((before, key))) if before == symbol => key.clone(),
                (None, _) => (file.clone(), symbol.clone()),
            };
            *functions.entry(key).or_insert(0) += cost;
        }
        let entry = |((file, function), cost)| FunctionCost { file, function, cost };
        let mut functions: Vec<FunctionCost> = functions.into_iter().map(entry).collect();
        functions.sort_by_key(|entry| std::cmp::Reverse(entry.cost));
        functions
    }
}

/// Parses a cost line into address, source line and the sum of the `wanted` columns. Trailing zeros are left out.
fn cost_line(line: &str, wanted: &[bool]) -> Option<(u64, u32, u64)> {
    let mut words = line.split_whitespace();
    let address = u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()?;
    let number = words.next()?.parse().ok()?;
    let costs = words.zip(wanted).filter(|(_, is_wanted)| **is_wanted);
    Some((address, number, costs.map(|(cost, _)| cost.parse::<u64>().ok()).sum::<Option<_>>()?))
}

/// Returns the last function that begins at or before the 1-based line `number`.
fn enclosing(source: &str, number: u32) -> Option<&str> {
    let number = usize::try_from(number).unwrap_or(usize::MAX);
    source.lines().take(number).filter_map(declared).last()
}

/// The name of the function that a line declares.
fn declared(line: &str) -> Option<&str> {
    let code = line.split("//").next()?;
    let (before, rest) = code.split_once("fn ")?;
    let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_')?;
    (end > 0 && (before.is_empty() || before.ends_with(' '))).then(|| rest.get(..end))?
}
