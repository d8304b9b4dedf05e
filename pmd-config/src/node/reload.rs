//! Reloading the node file: detects truncation, and finds the changes that need a restart.

use super::{Definition, NodeErrors, NodeFile, definition, parse_with};

/// Optional last line that marks the file as complete.
const END_MARKER: &str = "# end of node file";

/// A node file and the text that it was read from.
#[derive(Clone, Debug)]
pub struct NodeText {
    /// The parsed file.
    pub file: NodeFile,
    /// The file's interfaces with their source sections.
    pub definitions: Vec<Definition>,
    text: String,
}

/// Reasons to treat a reloaded node file as accidentally truncated. The message follows the file's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TruncationError {
    /// The file contains only comments and white space.
    #[error("is empty: restore it, or write the line \"{END_MARKER}\" if it is meant to be")]
    Empty,
    /// The file is a prefix of the active one.
    #[error(
        "looks cut off: it ends in line {line}, and up to there it equals the file in force; \
         restore it, or add the last line \"{END_MARKER}\" if it is complete"
    )]
    CutOff {
        /// The 1-based number of the file's last line.
        line: usize,
    },
}

impl NodeText {
    /// Reads `text` as [`NodeFile::parse`] does.
    ///
    /// # Errors
    /// The same as for [`NodeFile::parse`].
    pub fn parse(source_name: &str, text: String) -> Result<Self, NodeErrors> {
        let file = NodeFile::parse(source_name, &text)?;
        let definitions = parse_with(source_name, &text, |top| definition::read(top, &text))?;
        Ok(Self { file, definitions, text })
    }

    /// Checks that this file is complete, and so may replace `active`.
    ///
    /// Deliberately deleting the last interface gives the same text as truncating the file before that section. Such a
    /// file is accepted, unless the active file had an end marker and this one has none.
    ///
    /// # Errors
    /// Fails if the file is empty or truncated, and would change the configuration.
    pub fn check_complete(&self, active: &Self) -> Result<(), TruncationError> {
        if self.file == active.file || self.has_end_marker() {
            return Ok(());
        }
        if self.text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
            return Err(TruncationError::Empty);
        }
        let text = self.text.trim_end();
        let mut without_last = active.file.clone();
        without_last.interfaces.pop();
        let is_deletion = self.file == without_last && !active.has_end_marker();
        if active.text.starts_with(text) && !is_deletion {
            return Err(TruncationError::CutOff { line: text.lines().count() });
        }
        Ok(())
    }

    fn has_end_marker(&self) -> bool {
        self.text.trim_end().lines().next_back().is_some_and(|line| line.trim() == END_MARKER)
    }
}

impl NodeFile {
    /// Returns the keys that differ from `started` and take effect only after a restart.
    pub fn restart_keys(&self, started: &Self) -> Vec<&'static str> {
        // Destructure without `..`, so that a new field does not compile until it is decided whether a reload applies
        // it.
        let Self {
            source: _,
            name,
            cores,
            workers,
            idle_sleep,
            memory,
            stations,
            announce_rate,
            site,
            state,
            control_socket,
            control_group,
            cluster,
            api,
            frr_run_dir,
            metrics,
            ovsdb,
            allow: _,
            interfaces: _,
        } = self;
        let keys = [
            ("name", *name == started.name),
            ("cores", *cores == started.cores),
            ("workers", *workers == started.workers),
            ("idle_sleep", *idle_sleep == started.idle_sleep),
            ("memory", *memory == started.memory),
            ("announce_rate", *announce_rate == started.announce_rate),
            ("stations", *stations == started.stations),
            ("site", *site == started.site),
            ("state", *state == started.state),
            ("control.socket", *control_socket == started.control_socket),
            ("control.group", *control_group == started.control_group),
            ("cluster", *cluster == started.cluster),
            ("api", *api == started.api),
            ("evpn", *frr_run_dir == started.frr_run_dir),
            ("metrics", *metrics == started.metrics),
            ("ovsdb", *ovsdb == started.ovsdb),
        ];
        keys.into_iter().filter(|(_, is_same)| !is_same).map(|(key, _)| key).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "name = \"gw-a\"\n[interfaces.a]\nkind = \"null\"\nmtu = 9000\n";
    const LAST: &str = "[interfaces.b]\nkind = \"null\"\nmtu = 9000\n";

    fn parse(text: &str) -> Result<NodeText, NodeErrors> {
        NodeText::parse("sluice.toml", text.to_owned())
    }

    fn check(active: &str, text: &str) -> Result<(), TruncationError> {
        parse(text).unwrap().check_complete(&parse(active).unwrap())
    }

    /// Returns the prefixes of `whole` that would be accepted and change the configuration.
    fn accepted_truncations(whole: &str) -> Vec<&str> {
        let active = parse(whole).unwrap();
        let is_harmful =
            |new: NodeText| new.file != active.file && new.check_complete(&active).is_ok();
        (0..whole.len())
            .map(|len| &whole[..len])
            .filter(|cut| parse(cut).is_ok_and(is_harmful))
            .collect()
    }

    #[test]
    fn reload_rejects_truncated_file_unless_only_last_interface_is_missing() {
        assert_eq!(accepted_truncations(&format!("{FIRST}{LAST}")), [FIRST.trim_end(), FIRST]);
    }

    #[test]
    fn end_marker_makes_every_truncation_detectable() {
        assert_eq!(accepted_truncations(&format!("{FIRST}{LAST}{END_MARKER}\n")), [""; 0]);
    }

    #[test]
    fn empty_file_is_accepted_only_with_end_marker() {
        for text in ["", " \r\n", "# nothing\n"] {
            assert_eq!(check(LAST, text), Err(TruncationError::Empty), "{text:?}");
        }
        assert_eq!(check(LAST, END_MARKER), Ok(()));
        assert_eq!(check("", "# still nothing\n"), Ok(()));
    }

    #[test]
    fn edit_is_not_mistaken_for_truncation() {
        let whole = format!("{FIRST}{LAST}");
        let shorter = whole.strip_suffix("mtu = 9000\n").unwrap();

        assert_eq!(check(&whole, shorter), Err(TruncationError::CutOff { line: 6 }));
        assert_eq!(check(&whole, &format!("{shorter}{END_MARKER}\r\n\r\n")), Ok(()));
        assert_eq!(check(&whole, LAST), Ok(()));
        assert_eq!(check(FIRST, &whole), Ok(()));
    }

    #[test]
    fn only_keys_that_a_reload_cannot_apply_need_a_restart() {
        let started = parse(FIRST).unwrap().file;
        let keys = |text: &str| parse(text).unwrap().file.restart_keys(&started);

        assert_eq!(
            keys(&format!("cores = \"auto\"\n{FIRST}{LAST}[allow]\ndevices = \"*\"")),
            [""; 0]
        );
        assert_eq!(
            keys("stations = 5\ncontrol.group = \"x\""),
            ["name", "stations", "control.group"]
        );
    }
}
