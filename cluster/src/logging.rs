//! Log lines in which text from users and from the network stays text.

use std::fmt;

use bridge_model::text::Escaped;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats the fields of an event as usual, then escapes line breaks, terminal controls and direction
/// overrides, so that no value can forge a line.
#[derive(Clone, Copy, Debug)]
pub struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut plain = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut plain), fields)?;
        write!(writer, "{}", Escaped(&plain))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};

    use super::*;

    #[test]
    fn a_value_cannot_break_the_line_or_reach_the_terminal() {
        let mut file = tempfile::tempfile().unwrap();
        let log = tracing_subscriber::fmt().with_writer(file.try_clone().unwrap());
        let log = log.with_ansi(false).without_time().with_target(false).fmt_fields(EscapedFields);
        let name = "leaf1\nERROR forged\u{1b}[2J\u{202e}";

        tracing::subscriber::with_default(log.finish(), || tracing::info!(%name, "heard {name}"));

        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
        let line = text.strip_suffix('\n').unwrap();
        assert!(!line.contains(bridge_model::text::needs_escape), "{line:?}");
        assert!(line.ends_with(r"name=leaf1\nERROR forged\u{1b}[2J\u{202e}"), "{line:?}");
    }
}
