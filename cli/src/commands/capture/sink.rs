//! Output of captured frames: pcapng to a file or pipe, or text to stdout.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use atomic_file::{Mode, Replacement};
use proto::v1::CapturedFrame;

use super::End;
use super::pcapng::Pcapng;
use crate::args::Capture;
use crate::failure::Failure;
use crate::output::{Colour, Format, Output, Report, Tone, enum_word, utc_time};

/// Buffers frames, and writes them out once per stream message.
pub(super) struct Sink {
    form: Form,
    /// The output file and its path; `None` for stdout.
    file: Option<(PathBuf, Destination)>,
    /// Whether every write has succeeded.
    is_whole: bool,
}

enum Destination {
    /// There was nothing to lose, so the file can be read while it grows.
    New(File),
    /// An earlier capture stays until this one has ended.
    Replacing(Replacement),
}

impl Destination {
    /// Owner-only, because captured frames contain third-party data.
    const MODE: u32 = 0o600;

    fn open(path: &Path) -> io::Result<Self> {
        if path.metadata().is_ok_and(|old| old.len() > 0) {
            return Replacement::begin(path, Mode::Masked(Self::MODE)).map(Self::Replacing);
        }
        File::options().append(true).create(true).mode(Self::MODE).open(path).map(Self::New)
    }

    const fn file(&self) -> &File {
        match self {
            Self::New(file) => file,
            Self::Replacing(replacement) => replacement.file(),
        }
    }
}

enum Form {
    Pcapng(Box<Pcapng>),
    Text { format: Format, colour: Colour, pending: Vec<u8> },
}

/// The file of `--write`, unless that names stdout.
pub(super) fn file_of(given: &Capture) -> Option<&Path> {
    given
        .write
        .as_deref()
        .filter(|path| *path != Path::new("-") && *path != Path::new("/dev/stdout"))
}

pub(super) fn refuse_terminal(given: &Capture) -> Result<(), Failure> {
    let is_stdout = given.write.is_some() && file_of(given).is_none();
    if is_stdout && io::stdout().is_terminal() { Err(terminal()) } else { Ok(()) }
}

fn terminal() -> Failure {
    Failure::Usage(
        "pcapng is binary and is not written to a terminal\n  \
         name a file with -w FILE, add a reader such as `| tshark -r -`, or leave -w out for text"
            .to_owned(),
    )
}

impl Sink {
    pub(super) fn open<W>(given: &Capture, host: &str, out: &Output<W>) -> Result<Self, Failure> {
        let form = if given.write.is_some() {
            Form::Pcapng(Box::new(Pcapng::new(host, given.size).map_err(unencodable)?))
        } else {
            Form::Text { format: out.format, colour: out.colour, pending: Vec::new() }
        };
        let Some(path) = file_of(given) else {
            return Ok(Self { form, file: None, is_whole: true });
        };
        let opened = Destination::open(path);
        let opened = opened.map_err(|source| Failure::Write { path: path.to_owned(), source })?;
        if opened.file().is_terminal() {
            return Err(terminal());
        }
        Ok(Self { form, file: Some((path.to_owned(), opened)), is_whole: true })
    }

    /// Buffers a frame. Returns false if it would exceed `--size`.
    pub(super) fn add(&mut self, frame: &CapturedFrame) -> Result<bool, Failure> {
        match &mut self.form {
            Form::Pcapng(pcapng) => pcapng.add(frame).map_err(unencodable),
            Form::Text { format, colour, pending } => {
                print(frame, &mut Output::new(pending, *format, *colour)).map(|()| true)
            }
        }
    }

    /// Writes the buffered frames. Returns `End::ReaderGone` if the reader has closed the pipe.
    pub(super) fn flush(&mut self) -> Result<Option<End>, Failure> {
        let bytes = match &mut self.form {
            Form::Pcapng(pcapng) => pcapng.take(),
            Form::Text { pending, .. } => std::mem::take(pending),
        };
        let written = match &self.file {
            Some((_, destination)) => destination.file().write_all(&bytes),
            None => io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush()),
        };
        self.is_whole &= written.is_ok();
        match (written, &self.file) {
            (Ok(()), _) => Ok(None),
            (Err(error), _) if error.kind() == io::ErrorKind::BrokenPipe => {
                Ok(Some(End::ReaderGone))
            }
            (Err(source), Some((path, _))) => Err(Failure::Write { path: path.clone(), source }),
            (Err(error), None) => Err(Failure::Output(error)),
        }
    }

    /// Flushes the output, after appending the port statistics to a pcapng. `missed` counts the frames that were not
    /// captured, keyed by port name.
    pub(super) fn close(mut self, missed: &BTreeMap<String, u64>) -> Result<(), Failure> {
        if let Form::Pcapng(pcapng) = &mut self.form {
            pcapng.finish(missed).map_err(unencodable)?;
        }
        self.flush()?;
        match self.file {
            Some((path, Destination::Replacing(replacement))) if self.is_whole => {
                replacement.finish().map_err(|source| Failure::Write { path, source })
            }
            _ => Ok(()),
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
fn unencodable(error: pcap_file::pcapng::PcapNgWriteError) -> Failure {
    Failure::Encode { format: "pcapng", reason: error.to_string() }
}

/// Prints one frame as a line of text or JSON, or as a YAML document.
fn print<W: Write>(frame: &CapturedFrame, out: &mut Output<W>) -> Result<(), Failure> {
    let text = line(frame, out.colour);
    out.record(&Report { value: frame, names: vec![frame.port.clone()], text })
}

fn line(frame: &CapturedFrame, colour: Colour) -> String {
    let CapturedFrame { port, frame_length, summary, drop_reason, .. } = frame;
    let time = frame.time.unwrap_or_default();
    let (second, micros) = (utc_time(&time), time.nanos / 1000);
    let second = second.rsplit(' ').next().unwrap_or_default();
    let direction = enum_word(frame.direction().as_str_name(), "TRAFFIC_DIRECTION_");
    let verdict = match drop_reason.as_str() {
        "" => String::new(),
        reason => colour.paint(Tone::Bad, &format!(" drop {reason}")),
    };
    format!("{second}.{micros:06} {port} {direction}{verdict}: {summary}, {frame_length} bytes\n")
}

#[cfg(test)]
mod tests {
    use proto::v1::TrafficDirection;

    use super::*;

    #[test]
    fn earlier_capture_is_replaced_only_by_one_that_was_written_whole() {
        let old = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(old.path(), "old").unwrap();
        for (is_whole, expected) in [(false, "old"), (true, "new")] {
            let form =
                Form::Text { format: Format::Table, colour: Colour::Off, pending: b"new".into() };
            let file = Some((old.path().to_owned(), Destination::open(old.path()).unwrap()));

            Sink { form, file, is_whole }.close(&BTreeMap::new()).unwrap();

            assert_eq!(std::fs::read_to_string(old.path()).unwrap(), expected);
        }
    }

    #[test]
    fn text_line_shows_time_port_direction_verdict_and_headers() {
        let frame = CapturedFrame {
            time: Some(pbjson_types::Timestamp { seconds: 3723, nanos: 4_000 }),
            port: "trunks/t1".to_owned(),
            direction: TrafficDirection::Rx.into(),
            drop_reason: "vlan_unknown".to_owned(),
            frame_length: 64,
            summary: "a > b".to_owned(),
            ..Default::default()
        };

        let expected = "01:02:03.000004 trunks/t1 rx drop vlan_unknown: a > b, 64 bytes\n";
        assert_eq!(line(&frame, Colour::Off), expected);
    }
}
