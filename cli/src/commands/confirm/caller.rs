//! Tells a command that a person has typed from one that a script runs, when both have a terminal.
//!
//! An interactive shell makes each command a job, with a process group of its own, and `ssh -t` or `tmux` give it a
//! terminal of its own. A script does neither.

use std::fs;
use std::path::PathBuf;

/// The facts about a process that /proc has.
#[derive(Clone, Debug)]
struct Process {
    parent: u32,
    group: i64,
    /// The process group that may read from its controlling terminal; negative without one.
    foreground_group: i64,
    /// `None` if the process is another user's.
    stdin: Option<PathBuf>,
    /// The command line after the program's name, each word followed by a NUL.
    arguments: Vec<u8>,
}

impl Process {
    fn read(pid: u32) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        let [_, parent, group, _, _, foreground, ..] =
            *after_name.split_whitespace().collect::<Vec<_>>()
        else {
            return None;
        };
        let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        Some(Self {
            parent: parent.parse().ok()?,
            group: group.parse().ok()?,
            foreground_group: foreground.parse().ok()?,
            stdin: fs::read_link(format!("/proc/{pid}/fd/0")).ok(),
            arguments: line.splitn(2, |byte| *byte == 0).nth(1)?.to_vec(),
        })
    }
}

/// Whether a script has started this process. False if that cannot be found out.
pub(super) fn is_script() -> bool {
    let own = Process::read(std::process::id());
    has_script(std::iter::successors(own, |child| Process::read(child.parent)))
}

/// Judges a process by its ancestors, which follow it.
fn has_script(mut line: impl Iterator<Item = Process>) -> bool {
    let Some(own) = line.next() else { return false };
    let mut command = own.clone();
    for parent in line {
        // A wrapper such as `sudo` or `timeout` is a part of the command.
        if parent.arguments.ends_with(&own.arguments) {
            command = parent;
            continue;
        }
        let has_own_terminal = parent.stdin.is_some() && parent.stdin != command.stdin;
        // `timeout` leaves the group of its script, but does not get the terminal.
        let is_job = parent.group != command.group && parent.group != command.foreground_group;
        return !has_own_terminal && !is_job;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads processes as `GROUP TERMINAL ARGUMENTS`, the command first. Group 2 is in the foreground.
    fn is_script(line: &str) -> bool {
        has_script(line.split(", ").map(|process| {
            let [group, terminal, arguments] = process.split(' ').collect::<Vec<_>>()[..] else {
                panic!()
            };
            let (group, stdin) =
                (group.parse().unwrap(), (terminal != "?").then(|| terminal.into()));
            Process { parent: 0, group, foreground_group: 2, stdin, arguments: arguments.into() }
        }))
    }

    #[test]
    fn script_is_told_from_a_person_also_through_wrappers() {
        for (case, line, expected) in [
            ("typed", "2 a undo, 1 a -i", false),
            ("script", "2 a undo, 2 a run.sh, 1 a -i", true),
            ("ssh -t", "2 a undo, 1 null -D", false),
            ("typed with sudo", "4 b undo, 3 b sluice_undo, 2 a sluice_undo, 1 ? -i", false),
            ("script with sudo", "4 b undo, 3 b sluice_undo, 2 a sluice_undo, 2 ? run.sh", true),
            ("script with timeout", "3 a undo, 3 a 9_sluice_undo, 2 a run.sh", true),
            ("the first process of a container", "2 a undo", false),
        ] {
            assert_eq!(is_script(line), expected, "{case}");
        }
    }
}
