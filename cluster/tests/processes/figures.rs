//! Statistics for measurements, and a description of the machine that they ran on.

use std::fmt;
use std::fs;
use std::time::Duration;

/// Sorted duration samples.
#[derive(Clone, Debug)]
pub(crate) struct Spread(Vec<Duration>);

impl Spread {
    pub(crate) fn of(samples: impl IntoIterator<Item = Duration>) -> Self {
        let mut samples: Vec<_> = samples.into_iter().collect();
        samples.sort_unstable();
        Self(samples)
    }

    /// Returns the sample at the given rank in thousandths: 500 is the median.
    pub(crate) fn at(&self, per_mille: usize) -> Duration {
        let rank = (self.0.len() * per_mille).div_ceil(1000).max(1) - 1;
        self.0.get(rank).copied().unwrap_or_default()
    }

    /// The samples in milliseconds, for [`note`].
    pub(crate) fn samples(&self) -> Vec<f64> {
        self.0.iter().map(|sample| sample.as_secs_f64() * 1000.0).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p90, p99, most] = [500, 900, 990, 1000].map(|at| ms(self.at(at)));
        write!(f, "p50 {p50} ms, p90 {p90} ms, p99 {p99} ms, max {most} ms (n {})", self.len())
    }
}

/// Formats a duration as milliseconds.
pub(crate) fn ms(time: Duration) -> String {
    format!("{:.1}", time.as_secs_f64() * 1000.0)
}

/// Appends a figure to the file named by `SLUICE_FIGURES`, in the format that `./scripts/bench all` reads. `key` is the
/// row, the series and the conditions; `unit` is one of `perf`'s units.
pub(crate) fn note(key: [&str; 3], unit: &str, samples: &[f64], target: Option<f64>) {
    let Some(file) = std::env::var_os("SLUICE_FIGURES") else { return };
    let [row, series, at] = key;
    let line = serde_json::json!({
        "row": row, "series": series, "at": at, "unit": unit, "samples": samples, "target": target,
    });
    let mut file = fs::File::options().create(true).append(true).open(file).unwrap();
    std::io::Write::write_all(&mut file, format!("{line}\n").as_bytes()).unwrap();
}

/// Prints the ratio of two figures of one run, and whether it meets the `target` maximum.
pub(crate) fn print_ratio(what: &str, ratio: f64, target: f64) {
    let verdict = match ratio {
        _ if !ratio.is_normal() => "NOT MEASURED",
        _ if ratio <= target => "met",
        _ => "MISSED",
    };
    println!("{what}: {ratio:.2} (target: at most {target}, {verdict})");
}

/// The CPU time that all threads of a process have used.
pub(crate) fn cpu_time(process: nix::unistd::Pid) -> Duration {
    nix::time::clock_getcpuclockid(process).unwrap().now().unwrap().into()
}

/// Whether `SLUICE_BENCH_SIZE` asks for a shortened run.
pub(crate) fn is_quick() -> bool {
    std::env::var("SLUICE_BENCH_SIZE").is_ok_and(|size| size != "full")
}

/// The machine's load: 1, 5 and 15 minutes.
pub(crate) fn load() -> String {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_whitespace().take(3).collect::<Vec<_>>().join(" ")
}

/// Describes the machine, for the first line of every report.
pub(crate) fn machine() -> String {
    let info = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split(": ").nth(1));
    let cpus = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let build = if cfg!(debug_assertions) { "debug" } else { "optimised" };
    let disk = disk_of(&std::env::temp_dir());
    format!(
        "{} ({cpus} CPUs), {build} build, load {}; stores on {disk}, all members and clients on this machine",
        model.unwrap_or("unknown CPU"),
        load()
    )
}

/// The file system that a folder is on, and what one fdatasync costs there.
fn disk_of(folder: &std::path::Path) -> String {
    let kind = nix::sys::statfs::statfs(folder).map(|found| found.filesystem_type());
    let kind = match kind {
        Ok(nix::sys::statfs::EXT4_SUPER_MAGIC) => "ext4".to_owned(),
        Ok(nix::sys::statfs::TMPFS_MAGIC) => "tmpfs (no disk!)".to_owned(),
        Ok(nix::sys::statfs::OVERLAYFS_SUPER_MAGIC) => "overlayfs".to_owned(),
        Ok(other) => format!("{other:?}"),
        Err(_) => "an unknown file system".to_owned(),
    };
    let mut file = tempfile::tempfile_in(folder).unwrap();
    let syncs = (0..50).map(|_| {
        use std::io::Write as _;
        let begin = std::time::Instant::now();
        file.write_all(&[7; 4096]).unwrap();
        file.sync_data().unwrap();
        begin.elapsed()
    });
    let syncs = Spread::of(syncs);
    format!("{kind}, fdatasync of 4 KiB p50 {} ms, p99 {} ms", ms(syncs.at(500)), ms(syncs.at(990)))
}

#[test]
fn percentiles_use_the_nearest_rank() {
    let spread = Spread::of((1..=100).rev().map(Duration::from_millis));
    assert_eq!([500, 990, 1000].map(|at| spread.at(at).as_millis()), [50, 99, 100]);
    assert_eq!(Spread::of([]).at(500), Duration::ZERO);
}
