//! Collects one part of a support bundle. Time and size are limited, because the system may be broken.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;
use std::{env, thread};

use bridge_model::text::decode;

use super::plan::{Daemon, Source};
use crate::args::Global;
use crate::exit::Exit;
use crate::output::{byte_size, duration};

/// Maximum size of one part.
const PART_BYTES: u64 = 16 << 20;
/// Number of timeouts after which the daemon is no longer queried.
const TIMEOUTS_MAX: usize = 2;
/// Time that a child process gets beyond `--timeout`, so that `sluice` subcommands can report their own timeout.
const GRACE: Duration = Duration::from_secs(5);

/// Result of reading one source.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) text: Option<String>,
    /// The reason why the text is missing or incomplete.
    pub(super) note: String,
}

impl Fetched {
    fn missing(why: impl Into<String>) -> Self {
        Self { text: None, note: why.into() }
    }
}

pub(super) struct Fetcher<'a> {
    global: &'a Global,
    daemon: &'a Daemon,
    timeouts: usize,
}

impl<'a> Fetcher<'a> {
    pub(super) const fn new(global: &'a Global, daemon: &'a Daemon) -> Self {
        Self { global, daemon, timeouts: 0 }
    }

    pub(super) fn fetch(&mut self, source: &Source) -> Fetched {
        let limit = self.global.timeout + GRACE;
        let fetched = match source {
            Source::Query(arguments) => self.query_daemon(arguments),
            Source::HostCheck(node) => self.self_command().and_then(|mut own| {
                Ok(run(own.args(["check", "--host", "--config"]).arg(node), limit)?.fetched)
            }),
            Source::Program(words) | Source::Frr(words) => {
                run(Command::new(&words[0]).args(&words[1..]), limit).map(|ran| ran.fetched)
            }
            Source::File(path) => Ok(file(path)),
            Source::Log(path) => log(path, PART_BYTES),
            Source::Skipped(why) => Ok(Fetched::missing(why)),
        };
        fetched.unwrap_or_else(|error| Fetched::missing(error.to_string()))
    }

    fn query_daemon(&mut self, arguments: &str) -> io::Result<Fetched> {
        if let Some(why) = &self.daemon.connect_error {
            return Ok(Fetched::missing(why));
        }
        if self.timeouts >= TIMEOUTS_MAX {
            return Ok(Fetched::missing("not asked, because the daemon does not answer in time"));
        }
        let ran =
            run(self.self_command()?.args(arguments.split(' ')), self.global.timeout + GRACE)?;
        self.timeouts += usize::from(ran.code == Some(Exit::Timeout.code().into()));
        Ok(ran.fetched)
    }

    /// Returns a command that runs this executable with the same endpoint and credentials.
    fn self_command(&self) -> io::Result<Command> {
        let Global { access, timeout, .. } = self.global;
        let mut command = Command::new(env::current_exe()?);
        command.arg(format!("--endpoints={}", self.daemon.endpoint));
        command.arg(format!("--timeout={}ms", timeout.as_millis().max(1)));
        let files = [
            ("--ca", &access.ca),
            ("--cert", &access.cert),
            ("--key", &access.key),
            ("--token-file", &access.token_file),
        ];
        for (option, path) in files {
            if let Some(path) = path {
                command.arg(option).arg(path);
            }
        }
        Ok(command)
    }
}

/// Output and exit code of a child process.
struct ProcessOutput {
    fetched: Fetched,
    code: Option<i32>,
}

/// Runs a program and keeps its output even on failure: `status` exits nonzero when it has findings.
fn run(command: &mut Command, limit: Duration) -> io::Result<ProcessOutput> {
    command.env("LC_ALL", "C").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            io::Error::other(format!("{} is not installed", command.get_program().display()))
        }
        _ => error,
    })?;
    let (stdout, stderr) = (collect(child.stdout.take()), collect(child.stderr.take()));
    let Ok(output) = stdout.recv_timeout(limit) else {
        // Do not wait: a process stuck in the kernel survives the kill.
        _ = child.kill();
        return Err(io::Error::other(format!("it did not end within {}", duration(limit))));
    };
    let errors = stderr.recv_timeout(GRACE).inspect_err(|_| _ = child.kill()).unwrap_or_default();
    let status = child.wait()?;
    let errors = String::from_utf8_lossy(&errors);
    let message = errors.lines().find(|line| !line.starts_with("note: ")).unwrap_or_default();
    let message = message.trim_start_matches("error: ");
    let fetched = match message {
        "" if output.is_empty() && !status.success() => Fetched::missing(status.to_string()),
        _ if output.is_empty() && !status.success() => Fetched::missing(message),
        _ => {
            let note = truncation_note(&output).unwrap_or_else(|| message.to_owned());
            Fetched { text: Some(String::from_utf8_lossy(&output).into_owned()), note }
        }
    };
    Ok(ProcessOutput { fetched, code: status.code() })
}

/// Reads a pipe on a thread, up to the limit, and closes it.
fn collect(pipe: Option<impl Read + Send + 'static>) -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(pipe) = pipe {
            _ = pipe.take(PART_BYTES).read_to_end(&mut bytes);
        }
        _ = sender.send(bytes);
    });
    receiver
}

fn truncation_note(bytes: &[u8]) -> Option<String> {
    (bytes.len() as u64 == PART_BYTES).then(|| format!("cut after {}", byte_size(PART_BYTES)))
}

/// Opens a regular file only: opening a pipe or reading a device might block forever.
fn open(path: &Path) -> io::Result<File> {
    if path.metadata()?.is_file() {
        File::open(path)
    } else {
        Err(io::Error::other("it is not a regular file"))
    }
}

/// Reads a text file and converts it to UTF-8, because redaction would miss a secret in UTF-16.
pub(super) fn file(path: &Path) -> Fetched {
    let mut bytes = Vec::new();
    match open(path).and_then(|file| file.take(PART_BYTES).read_to_end(&mut bytes)) {
        Ok(_) => text(&bytes, truncation_note(&bytes).unwrap_or_default()),
        Err(error) => Fetched::missing(format!("{}: {error}", path.display())),
    }
}

/// Reads the complete lines within the last `limit` bytes of a file.
fn log(path: &Path, limit: u64) -> io::Result<Fetched> {
    let mut file = open(path)?;
    let start = file.metadata()?.len().saturating_sub(limit);
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(limit).read_to_end(&mut bytes)?;
    if start == 0 {
        return Ok(text(&bytes, String::new()));
    }
    // Skip the partial first line: redaction would not recognise the tail of a token.
    let lines = bytes.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
    Ok(text(lines, format!("only the last {}", byte_size(limit))))
}

/// Decodes text, lossily if it is damaged. Rejects data with NUL bytes near the start, which may be a store or a key.
fn text(bytes: &[u8], note: String) -> Fetched {
    let text = decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    if text.chars().take(8000).any(|c| c == '\0') {
        return Fetched::missing("it is not text");
    }
    Fetched { text: Some(text), note }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(bytes: &[u8]) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        file
    }

    #[test]
    fn long_log_is_cut_to_last_complete_lines() {
        let file = written(b"first\nsecond\nthird\n");

        assert_eq!(log(file.path(), 19).unwrap().text.unwrap(), "first\nsecond\nthird\n");
        let cut = log(file.path(), 10).unwrap();
        assert_eq!(
            (cut.text.unwrap().as_str(), cut.note.as_str()),
            ("third\n", "only the last 10 B")
        );
    }

    #[test]
    fn utf_16_is_converted_and_binary_files_are_skipped() {
        assert_eq!(file(written(b"\xff\xfea\0=\0b\0").path()).text.unwrap(), "a=b");
        assert_eq!(file(written(b"redb\x1a\0\x01\x02").path()).note, "it is not text");
        assert!(file(Path::new("/dev/zero")).note.ends_with("not a regular file"));
    }

    #[test]
    fn hanging_program_times_out() {
        let ran = run(Command::new("sleep").arg("600"), Duration::from_millis(20));

        assert_eq!(ran.err().unwrap().to_string(), "it did not end within 20ms");
    }

    #[test]
    fn endless_program_output_is_truncated() {
        let ran = run(Command::new("cat").arg("/dev/zero"), Duration::from_secs(60)).unwrap();

        assert_eq!(ran.fetched.note, "cut after 16.0 MiB");
    }
}
