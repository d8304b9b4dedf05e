//! Builds the commands that findings suggest. Each can be pasted into a root shell, and its effect persists across
//! reboots.

use std::fmt::Write as _;
use std::path::Path;

use crate::node::NodeFile;

/// The `sluice host setup` command for the node file at `source` and the NICs `nics`.
pub(crate) fn setup(source: &str, nics: &[String]) -> String {
    let mut command = "sluice host setup".to_owned();
    if source != NodeFile::DEFAULT_PATH {
        _ = write!(command, " --config {}", quoted(source));
    }
    for nic in nics {
        _ = write!(command, " --nic {}", quoted(nic));
    }
    command
}

/// A command that loads kernel modules, now and at every boot.
pub(crate) fn modules(names: &[&str]) -> String {
    let (file, names) = (names.join("-"), names.join(" "));
    format!(
        "modprobe -a {names} && printf '%s\\n' {names} > /etc/modules-load.d/sluice-{file}.conf"
    )
}

/// A command that creates a directory owned by `user`. Uses tmpfiles.d under `/run` and `/tmp`, which are empty after a
/// boot.
pub(crate) fn folder(path: &Path, user: u32) -> String {
    let text = path.to_string_lossy();
    if !["/run", "/var/run", "/tmp"].iter().any(|volatile| path.starts_with(volatile)) {
        return format!("install -d -o {user} {}", quoted(&text));
    }
    let name = text.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('%', "%%");
    tmpfiles(name.trim_matches('-'), &format!("d \"{escaped}\" - {user} - -"))
}

/// Returns advice for a directory that the service may not write to. The advice is prose instead of a command, because
/// choosing another directory is usually the better fix.
pub(crate) fn writable_for_service(folder: &Path) -> String {
    format!(
        "choose a place in /run/sluice-vm or /var/lib/sluice, or add ReadWritePaths={} with \
         `systemctl edit sluiced`",
        folder.display()
    )
}

/// A command that applies a line of tmpfiles.d(5), now and at every boot.
pub(crate) fn tmpfiles(name: &str, line: &str) -> String {
    let file = format!("/etc/tmpfiles.d/sluice-{name}.conf");
    format!("printf '%s\\n' {} > {file} && systemd-tmpfiles --create {file}", quoted(line))
}

/// A command that runs `command` and installs a udev rule that repeats it whenever the device appears.
pub(crate) fn udev(name: &str, rule: &str, command: &str) -> String {
    format!("{command} && echo {} > /etc/udev/rules.d/90-sluice-{name}.rules", quoted(rule))
}

/// Quotes `text` as a single shell word.
pub(crate) fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-:".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', "'\\''"))
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_word_back_unchanged() {
        for text in ["/etc/a.toml", "", "two words", "it's", "$(id) `id` \"x\" \\ *", "a;b\nc"] {
            let script = format!("printf %s {}", quoted(text));
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), text);
        }
    }

    #[test]
    fn directory_under_run_is_recreated_by_tmpfiles() {
        assert_eq!(folder(Path::new("/srv/my vms"), 0), "install -d -o 0 '/srv/my vms'");
        assert_eq!(
            folder(Path::new("/run/vms"), 107),
            "printf '%s\\n' 'd \"/run/vms\" - 107 - -' > /etc/tmpfiles.d/sluice-run-vms.conf && \
             systemd-tmpfiles --create /etc/tmpfiles.d/sluice-run-vms.conf"
        );
    }
}
