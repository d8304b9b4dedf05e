//! Detects whether a document that would replace the whole site is accidentally empty or truncated.
//!
//! YAML that is cut at a line boundary is still valid, and loading it would delete the rest of the site. Documents that
//! we write therefore have a header that announces an end marker. Both lines are comments, so every YAML reader accepts
//! them. Other documents are checked by heuristics, which refuse a document only if loading it would lose something.

mod comments;

pub use comments::comments;

use crate::preflight::capacity::object_count;
use crate::site;
use crate::topology::{Change, Topology};

/// The last line of the documents that we write. Any document that ends with it is complete.
pub const END_MARKER: &str = "# end of site";

const ANNOUNCEMENT: &str = "# This file is cut off unless it has the line \"# end of site\". Keep both lines, or remove both.";

/// Serialises the site as YAML, between a header that announces the end marker and the marker itself.
pub fn export(site: &Topology) -> String {
    format!("{ANNOUNCEMENT}\n{}{END_MARKER}\n", site::to_yaml(site))
}

/// The reason that a document looks empty or truncated. The message is printed after the document's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Truncation {
    /// Nothing but white space, or the zero bytes that a crash leaves.
    #[error("is empty")]
    Empty,
    /// Comments and document separators, but no content.
    #[error("is empty except for comments")]
    OnlyComments,
    /// The header announces an end marker that is not there.
    #[error("is cut off: its header announces the line \"{END_MARKER}\", which is missing")]
    NoEndMarker,
    /// The last key or list entry has no value.
    #[error("looks cut off: it ends in line {line} with a key or `-` that has no value")]
    NoLastValue {
        /// The line number, from 1.
        line: usize,
    },
    /// The document is a prefix of a longer one that describes the site.
    #[error(
        "looks cut off: it ends in line {line}, and up to there it equals a longer document of this site"
    )]
    Prefix {
        /// The number of the last line, from 1.
        line: usize,
    },
}

impl Truncation {
    /// Detects truncation from the text alone.
    pub fn of(text: &str) -> Option<Self> {
        if trim(text).is_empty() {
            return Some(Self::Empty);
        }
        if text.contains('\r') {
            // In YAML a lone CR ends a line, and with it a comment.
            return Self::of(&text.replace("\r\n", "\n").replace('\r', "\n"));
        }
        let Some((index, last)) = last_content(text) else { return Some(Self::OnlyComments) };
        // Compare the number of headers and end markers, because exports may be concatenated.
        let count = |wanted| text.lines().filter(|line| trim(line) == wanted).count();
        if count(ANNOUNCEMENT) > count(END_MARKER) {
            return Some(Self::NoEndMarker);
        }
        let lacks_value = (last.ends_with(':') || last == "-") && !ends_with_marker(text);
        lacks_value.then_some(Self::NoLastValue { line: index + 1 })
    }

    /// Whether the document holds nothing at all.
    pub const fn is_empty(&self) -> bool {
        matches!(self, Self::Empty | Self::OnlyComments)
    }

    /// A stable, machine-readable error code.
    pub const fn code(&self) -> &'static str {
        if self.is_empty() { "empty" } else { "cut_off" }
    }

    /// The remedy for a document that only looks truncated.
    pub const fn help(&self) -> &'static str {
        if self.is_empty() {
            "to remove every object on purpose, write `{}`, or use `sluice apply --prune --allow-empty -f FILE`"
        } else {
            "if it is complete, add the last line \"# end of site\""
        }
    }
}

/// The number of trailing objects that a document may lose before it counts as truncated. Deleting the last lines of a
/// file on purpose gives the same bytes as a truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tolerance {
    /// At most one object. Used for the site file, which is loaded without showing a plan.
    OneObject,
    /// At most half of the site's objects. Used for a document that a client sends.
    HalfOfSite,
}

/// The state that a document is about to replace.
#[derive(Clone, Copy, Debug)]
pub struct Baseline<'a> {
    /// The site in force.
    pub site: &'a Topology,
    /// The document that was loaded last, if the new one has never been loaded.
    pub last_document: Option<&'a str>,
    /// The number of trailing objects that the document may drop.
    pub tolerance: Tolerance,
}

impl Baseline<'_> {
    /// Checks that `text` may replace the site. `parsed` is `None` if the text has errors, which truncation may
    /// explain.
    pub fn check(&self, text: &str, parsed: Option<&Topology>) -> Result<(), Truncation> {
        let is_site_empty = *self.site == Topology::default();
        let no_last_value = match Truncation::of(text) {
            Some(found) if found.is_empty() && is_site_empty => return Ok(()),
            Some(found @ Truncation::NoLastValue { .. }) => Some(found),
            Some(found) => return Err(found),
            None => None,
        };
        if ends_with_marker(text) || is_site_empty || parsed == Some(self.site) {
            return Ok(());
        }
        let removes = |parsed| self.loss(parsed).removed > 0;
        if let Some(found) = no_last_value.filter(|_| parsed.is_some_and(removes)) {
            return Err(found);
        }
        let Some(cut) = self.cut(text) else { return Ok(()) };
        if parsed.is_some_and(|parsed| self.tolerates(cut, &self.loss(parsed))) {
            return Ok(());
        }
        Err(Truncation::Prefix { line: text.lines().count() })
    }

    /// Classifies the truncation if `text` is a prefix of the last document, or of an export without end marker.
    fn cut(&self, text: &str) -> Option<Cut> {
        self.last_document.and_then(|last| cut(text, last)).or_else(|| {
            let header = text.split_inclusive('\n').take_while(|line| line.starts_with('#'));
            cut(text.get(header.map(str::len).sum::<usize>()..)?, &site::to_yaml(self.site))
        })
    }

    fn loss(&self, parsed: &Topology) -> Loss {
        let differences = self.site.diff(parsed);
        let count = |kind| differences.iter().filter(|found| found.kind == kind).count();
        Loss { removed: count(Change::Removed), changed: count(Change::Changed) }
    }

    fn tolerates(&self, cut: Cut, loss: &Loss) -> bool {
        let tolerated = match self.tolerance {
            Tolerance::OneObject => 1,
            Tolerance::HalfOfSite => (object_count(self.site) / 2).max(1),
        };
        match cut {
            Cut::WithinLine => loss.removed + loss.changed == 0,
            // Losing part of one object and all objects after it is unlikely to be a deliberate edit.
            Cut::BetweenLines if loss.changed > 0 => loss.removed == 0,
            Cut::BetweenLines => loss.removed <= tolerated,
        }
    }
}

struct Loss {
    removed: usize,
    changed: usize,
}

#[derive(Clone, Copy)]
enum Cut {
    WithinLine,
    BetweenLines,
}

/// Classifies the truncation, if `text` is a prefix of `whole` and the missing part has content.
fn cut(text: &str, whole: &str) -> Option<Cut> {
    let rest = whole.strip_prefix(text)?;
    last_content(rest)?;
    let is_between = text.ends_with('\n') || rest.starts_with(['\n', '\r']);
    Some(if is_between { Cut::BetweenLines } else { Cut::WithinLine })
}

/// Whether the last line is the end marker.
pub fn ends_with_marker(text: &str) -> bool {
    trim(text).lines().next_back().map(trim) == Some(END_MARKER)
}

/// Whether a comment is the end marker or the header line that announces it.
pub fn is_marker_comment(comment: &str) -> bool {
    comment == ANNOUNCEMENT || comment == END_MARKER
}

/// The index of the last line with content, and that line without its comment.
fn last_content(text: &str) -> Option<(usize, &str)> {
    let lines = text.lines().rev().map(|line| trim(comments::split(trim(line)).0));
    // `null` is what jq and yq print for empty input.
    let is_content = |line: &str| {
        let line = line.strip_prefix("---").map_or(line, str::trim_start);
        !matches!(line, "" | "..." | "null" | "Null" | "NULL" | "~") && !line.starts_with('%')
    };
    let (from_end, line) = lines.enumerate().find(|(_, line)| is_content(line))?;
    Some((text.lines().count() - 1 - from_end, line))
}

fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\0' | '\u{feff}'))
}

#[cfg(test)]
mod tests;
