//! Writes results to stdout in the requested format.
//!
//! Every command builds a [`Report`], which holds the value for JSON or YAML and the text for the terminal. Both come
//! from the same data, so the formats stay consistent.

mod escape;
mod progress;
mod table;
mod text;
mod width;

use std::io::{self, Write};

use bridge_model::text::{Escaped, escape_json};
use serde::Serialize;

pub(crate) use self::escape::{indented, lines as escaped_lines};
pub(crate) use self::progress::Progress;
pub(crate) use self::table::{Table, hide_headings, shows_headings};
pub(crate) use self::text::{
    OUTCOME, byte_size, duration, enum_word, exact_span, gap, grouped, outage, outcome, rate, span,
    utc_time, vid_ranges, yes_no,
};
pub(crate) use self::width::detect_width;
use crate::failure::Failure;

/// The format of the result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Columns for a terminal.
    #[default]
    Table,
    /// As `table`, with further columns.
    Wide,
    /// The names only, one per line.
    Name,
    /// JSON: 64-bit numbers are strings, names are camelCase.
    Json,
    /// YAML with the same content as JSON.
    Yaml,
    /// For `get vlans`: a table for spreadsheets, which `create vlans -f` reads.
    Csv,
}

impl Format {
    /// Whether this is a human-readable format.
    pub(crate) const fn is_text(self) -> bool {
        matches!(self, Self::Table | Self::Wide)
    }
}

/// Whether text may be coloured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Colour {
    /// Text may contain ANSI colour sequences.
    On,
    /// Plain text only.
    Off,
}

/// The meaning of a colour. Colour only emphasises the text, and never carries information by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    /// All is well, or something was added.
    Good,
    /// Something needs attention, or was changed.
    Warning,
    /// Something is broken, or was removed.
    Bad,
}

impl Colour {
    /// Decides from `--color`, `NO_COLOR`, and whether the output is a terminal.
    pub(crate) fn choose(choice: clap::ColorChoice, no_color: bool, is_terminal: bool) -> Self {
        match choice {
            clap::ColorChoice::Always => Self::On,
            clap::ColorChoice::Auto if is_terminal && !no_color => Self::On,
            clap::ColorChoice::Auto | clap::ColorChoice::Never => Self::Off,
        }
    }

    /// One line of `text` in the colour of `tone`.
    pub(crate) fn paint(self, tone: Tone, text: &str) -> String {
        let text = Escaped(text);
        let code = match (self, tone) {
            (Self::Off, _) => return text.to_string(),
            (Self::On, Tone::Good) => 32,
            (Self::On, Tone::Warning) => 33,
            (Self::On, Tone::Bad) => 31,
        };
        format!("\u{1b}[{code}m{text}\u{1b}[0m")
    }
}

/// A result in all its formats.
#[derive(Debug)]
pub(crate) struct Report<'a, T> {
    /// The value for JSON and YAML output.
    pub(crate) value: &'a T,
    /// The names for `-o name`, printed one per line.
    pub(crate) names: Vec<String>,
    /// The text for `-o table` and `-o wide`, with its final newline.
    pub(crate) text: String,
}

/// The destination of results, with format and colour settings.
#[derive(Debug)]
pub(crate) struct Output<W> {
    writer: W,
    /// The format selected with `--output`.
    pub(crate) format: Format,
    /// Whether text may be coloured.
    pub(crate) colour: Colour,
    /// The width at which text is wrapped, if any.
    pub(crate) width: Option<usize>,
    is_closed: bool,
}

impl<W: Write> Output<W> {
    pub(crate) fn new(writer: W, format: Format, colour: Colour) -> Self {
        Self { writer, format, colour, width: width::limit(), is_closed: false }
    }

    /// Whether the reader has closed the pipe, so that a streaming command can stop.
    pub(crate) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Writes a report in the format that was asked for.
    pub(crate) fn report<T: Serialize>(&mut self, report: &Report<'_, T>) -> Result<(), Failure> {
        let text = match self.format {
            Format::Table | Format::Wide | Format::Csv => return self.wrapped(&report.text),
            Format::Name => lines(&report.names),
            Format::Json => json(report.value)?,
            Format::Yaml => yaml(report.value)?,
        };
        self.raw(&text)
    }

    /// Writes one report of a stream: a line of JSON, or a document of YAML.
    pub(crate) fn record<T: Serialize>(&mut self, report: &Report<'_, T>) -> Result<(), Failure> {
        match self.format {
            Format::Json => {
                let line = serde_json::to_string(report.value).map_err(|error| {
                    Failure::Encode { format: "JSON", reason: error.to_string() }
                })?;
                self.raw(&(escape_json(&line) + "\n"))
            }
            Format::Yaml => self.raw("---\n").and_then(|()| self.report(report)),
            Format::Table | Format::Wide | Format::Name | Format::Csv => self.report(report),
        }
    }

    /// Writes text like [`Output::raw`], with long lines wrapped between words.
    pub(crate) fn wrapped(&mut self, text: &str) -> Result<(), Failure> {
        let mut text = escaped_lines(text, self.colour);
        if let Some(limit) = self.width {
            text = width::wrap(&text, limit);
        }
        self.bytes(text.as_bytes())
    }

    /// Writes text with terminal control characters escaped.
    pub(crate) fn raw(&mut self, text: &str) -> Result<(), Failure> {
        self.bytes(escaped_lines(text, self.colour).as_bytes())
    }

    /// Writes `bytes` without escaping.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let written = self.writer.write_all(bytes).and_then(|()| self.writer.flush());
        match written {
            // The reader, for example `head`, closed the pipe early. That is not an error.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.is_closed = true;
                Ok(())
            }
            other => other.map_err(Failure::Output),
        }
    }
}

/// Writes a note or warning to stderr, which keeps it apart from the result.
pub(crate) fn print_note(text: &str) {
    // A closed stderr cannot be reported anywhere.
    _ = writeln!(io::stderr(), "{}", escaped_lines(text, Colour::Off));
}

fn lines(names: &[String]) -> String {
    names.iter().fold(String::new(), |text, name| text + &format!("{}\n", Escaped(name)))
}

fn json<T: Serialize>(value: &T) -> Result<String, Failure> {
    serde_json::to_string_pretty(value)
        .map(|text| escape_json(&text) + "\n")
        .map_err(|error| Failure::Encode { format: "JSON", reason: error.to_string() })
}

fn yaml<T: Serialize>(value: &T) -> Result<String, Failure> {
    let mut text = serde_saphyr::to_string(value)
        .map_err(|error| Failure::Encode { format: "YAML", reason: error.to_string() })?;
    if escape::is_unsafe(&text) {
        // Fall back to JSON, which is valid YAML and allows escapes in every string.
        return json(value);
    }
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(text)
}

#[cfg(test)]
mod tests;
