//! Forwards DPDK's captured log to the daemon's log, so that driver warnings are visible.

use rte_rs::{Eal, LogLevel, LogLine};

/// Forwards DPDK's log lines to `tracing`.
#[derive(Debug)]
pub struct DpdkLog {
    eal: Eal,
    lost: u64,
}

impl DpdkLog {
    pub const fn new(eal: Eal) -> Self {
        Self { eal, lost: 0 }
    }

    /// Forwards the lines logged since the last call. Warnings and errors become warnings (an error that affects an
    /// interface also raises a condition); the rest are logged at debug level.
    pub fn forward(&mut self) {
        for (line, times) in deduplicate(self.eal.take_log()) {
            let text = line.text;
            match line.level {
                // Harmless: DPDK warns about each hugepage size that has no free pages, but the memory plan has already
                // found enough pages of another size.
                LogLevel::Warning if text.contains("No free") && text.contains("hugepages") => {
                    tracing::debug!(text, times, "DPDK");
                }
                LogLevel::Error | LogLevel::Warning => tracing::warn!(text, times, "DPDK"),
                LogLevel::Notice | LogLevel::Info => tracing::debug!(text, times, "DPDK"),
            }
        }
        let lost = self.eal.log_lines_lost();
        if lost > self.lost {
            tracing::warn!(lines = lost - self.lost, "DPDK logged more than was kept");
            self.lost = lost;
        }
    }
}

/// Deduplicates lines in order of first occurrence, with a count for each. A driver may log the same line for every
/// frame.
fn deduplicate(lines: Vec<LogLine>) -> Vec<(LogLine, usize)> {
    let mut unique: Vec<(LogLine, usize)> = Vec::new();
    for line in lines {
        match unique.iter_mut().find(|(seen, _)| *seen == line) {
            Some((_, times)) => *times += 1,
            None => unique.push((line, 1)),
        }
    }
    unique
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(level: LogLevel, text: &str) -> LogLine {
        LogLine { level, text: text.to_owned() }
    }

    #[test]
    fn repeated_log_line_is_reported_once_with_a_count() {
        let full = line(LogLevel::Warning, "PMD: ring full");
        let notice = line(LogLevel::Notice, "PMD: ring full");
        let gone = line(LogLevel::Error, "PMD: gone");

        let lines = [&full, &gone, &full, &notice, &full].map(Clone::clone).to_vec();

        assert_eq!(deduplicate(lines), [(full, 3), (gone, 1), (notice, 1)]);
    }
}
