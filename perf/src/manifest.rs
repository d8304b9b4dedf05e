//! Describes the machine and build on which a benchmark ran.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

/// The machine and build of a benchmark run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The model name from `/proc/cpuinfo`.
    pub cpu_model: String,
    /// Processors online.
    pub cpus: usize,
    /// The CPU flags that affect the benchmarks, as the kernel lists them.
    pub cpu_flags: Vec<String>,
    /// Whether the machine runs under a hypervisor.
    pub virtual_machine: bool,
    /// Base page size in bytes; 0 if unknown.
    pub page_octets: u64,
    /// Transparent huge pages: the kernel's setting for ordinary memory.
    pub transparent_hugepages: String,
    /// Free hugepages. Without any, the devices under test use ordinary pages.
    pub free_hugepages: u64,
    /// The source revision, with `-dirty` if the tree had changes; empty if unknown.
    pub revision: String,
    /// The build profile of the benchmarks that run in process: `debug`, `demo` or `release`.
    pub profile: String,
    /// The folder and name of the measured daemon, such as `release/sluiced`; empty if there is none.
    #[serde(default)]
    pub sluiced: String,
    /// One-minute load average at the start of the run, since other work distorts the results.
    pub load: String,
}

const FLAGS: [&str; 8] =
    ["avx2", "bmi2", "avx512f", "avx512bw", "avx512dq", "avx512vl", "avx512_vbmi2", "constant_tsc"];

/// Of the optimised profiles, only `demo` unwinds.
const PROFILE: &str = match (cfg!(debug_assertions), cfg!(panic = "unwind")) {
    (true, _) => "debug",
    (false, true) => "demo",
    (false, false) => "release",
};

impl Manifest {
    /// Describes this machine. Fields that cannot be read stay empty.
    pub fn collect(sluiced: Option<&Path>) -> Self {
        let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let field = |name: &str| {
            let line = cpuinfo.lines().find(|line| line.starts_with(name));
            line.and_then(|line| line.split_once(':')).map(|(_, value)| value.trim().to_owned())
        };
        let flags = field("flags").unwrap_or_default();
        let flags: Vec<&str> = flags.split_whitespace().collect();
        let hugepages = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
        let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        Self {
            cpu_model: field("model name").unwrap_or_default(),
            cpus: cpuinfo.lines().filter(|line| line.starts_with("processor")).count(),
            cpu_flags: FLAGS
                .iter()
                .filter(|f| flags.contains(f))
                .map(ToString::to_string)
                .collect(),
            virtual_machine: flags.contains(&"hypervisor"),
            page_octets: page_bytes(&fs::read_to_string("/proc/self/smaps").unwrap_or_default()),
            transparent_hugepages: hugepages.map_or_default(|text| chosen(&text)),
            free_hugepages: free_hugepages().unwrap_or_default(),
            revision: revision().unwrap_or_default(),
            profile: PROFILE.to_owned(),
            sluiced: sluiced.map_or_default(folder_and_name),
            load: load.split_whitespace().next().unwrap_or_default().to_owned(),
        }
    }

    /// Whether figures of both runs may stand in one result: they measure the same code on the same kind of processor.
    pub fn is_comparable(&self, other: &Self) -> bool {
        (&self.revision, &self.profile, &self.sluiced, &self.cpu_model)
            == (&other.revision, &other.profile, &other.sluiced, &other.cpu_model)
    }

    /// Formats the manifest and the TSC frequency as one line.
    pub fn line(&self, ticks_per_second: f64) -> String {
        let Self {
            cpu_model,
            cpus,
            transparent_hugepages,
            free_hugepages,
            revision,
            profile,
            sluiced,
            load,
            ..
        } = self;
        let daemon = if sluiced.is_empty() { String::new() } else { format!(" and {sluiced}") };
        format!(
            "{cpu_model} ({cpus} CPUs, THP {transparent_hugepages}, {free_hugepages} free hugepages), revision {revision}, \
             {profile} build{daemon}, load {load}, TSC {:.2} GHz",
            ticks_per_second / 1e9
        )
    }
}

fn folder_and_name(program: &Path) -> String {
    let outer = program.ancestors().nth(2).unwrap_or_else(|| Path::new(""));
    program.strip_prefix(outer).unwrap_or(program).display().to_string()
}

fn free_hugepages() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    text.lines().find_map(|line| line.strip_prefix("HugePages_Free:"))?.trim().parse().ok()
}

/// The page size of the first mapping in the text of `/proc/self/smaps`, which is in KiB.
fn page_bytes(smaps: &str) -> u64 {
    let line = smaps.lines().find_map(|line| line.strip_prefix("KernelPageSize:"));
    let kib = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) * 1024
}

/// Returns the bracketed choice in a setting such as `always [madvise] never`.
fn chosen(text: &str) -> String {
    let inside = text.split_once('[').and_then(|(_, rest)| rest.split_once(']'));
    inside.map_or_else(String::new, |(word, _)| word.to_owned())
}

fn revision() -> Option<String> {
    let folder = env!("CARGO_MANIFEST_DIR");
    let arguments = ["-C", folder, "describe", "--always", "--dirty", "--abbrev=12"];
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_size_is_parsed_from_kib() {
        assert_eq!(page_bytes("Size: 4 kB\nKernelPageSize:       16 kB\n"), 16_384);
        assert_eq!(page_bytes(""), 0);
    }

    #[test]
    fn daemon_is_named_by_its_last_folder() {
        for path in ["/src/target/release/sluiced", "release/sluiced"] {
            assert_eq!(folder_and_name(Path::new(path)), "release/sluiced");
        }
        assert_eq!(folder_and_name(Path::new("sluiced")), "sluiced");
    }

    #[test]
    fn thp_setting_is_parsed_from_brackets() {
        assert_eq!(chosen("always [madvise] never\n"), "madvise");
        assert_eq!(chosen(""), "");
    }
}
