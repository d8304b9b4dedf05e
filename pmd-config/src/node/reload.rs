//! A node file that is read again: whether it is whole, and what in it needs a restart.

use super::{Definition, NodeErrors, NodeFile, definition, parse_with};

/// A last line that says that the file is complete.
const END_MARKER: &str = "# end of node file";

/// A node file and the text that it was read from.
#[derive(Clone, Debug)]
pub struct NodeText {
    /// What it says.
    pub file: NodeFile,
    /// Its interfaces, as it writes them.
    pub definitions: Vec<Definition>,
    text: String,
}

/// Why a node file is taken for an accident. The text follows the file's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Accident {
    /// It has nothing but comments and white space.
    #[error("is empty: restore it, or write the line \"{END_MARKER}\" if it is meant to be")]
    Empty,
    /// It is the beginning of the file that is in force.
    #[error(
        "looks cut off: it ends in line {line}, and up to there it equals the file in force; \
         restore it, or add the last line \"{END_MARKER}\" if it is complete"
    )]
    CutOff {
        /// Its last line, from 1.
        line: usize,
    },
}

impl NodeText {
    /// Reads `text` as [`NodeFile::parse`] does.
    ///
    /// # Errors
    /// Those of [`NodeFile::parse`].
    pub fn parse(source_name: &str, text: String) -> Result<Self, NodeErrors> {
        let file = NodeFile::parse(source_name, &text)?;
        let definitions = parse_with(source_name, &text, |top| definition::read(top, &text))?;
        Ok(Self { file, definitions, text })
    }

    /// Whether this file may replace `in_force`.
    ///
    /// Deleting the last interface on purpose gives the same bytes as a cut before its section. That
    /// passes, unless the end marker went with it.
    ///
    /// # Errors
    /// It is empty or cut off, and would change something.
    pub fn check_whole(&self, in_force: &Self) -> Result<(), Accident> {
        if self.file == in_force.file || self.has_end_marker() {
            return Ok(());
        }
        if self.text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
            return Err(Accident::Empty);
        }
        let text = self.text.trim_end();
        let mut without_last = in_force.file.clone();
        without_last.interfaces.pop();
        let is_deletion = self.file == without_last && !in_force.has_end_marker();
        if in_force.text.starts_with(text) && !is_deletion {
            return Err(Accident::CutOff { line: text.lines().count() });
        }
        Ok(())
    }

    fn has_end_marker(&self) -> bool {
        self.text.trim_end().lines().next_back().is_some_and(|line| line.trim() == END_MARKER)
    }
}

impl NodeFile {
    /// The keys that differ from those of `started`, and that only a start reads.
    pub fn restart_keys(&self, started: &Self) -> Vec<&'static str> {
        // No `..`: whoever adds a key decides here whether a reload applies it.
        let Self {
            source: _,
            name,
            cores,
            idle_sleep,
            memory,
            stations,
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
            ("idle_sleep", *idle_sleep == started.idle_sleep),
            ("memory", *memory == started.memory),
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

    fn check(in_force: &str, text: &str) -> Result<(), Accident> {
        parse(text).unwrap().check_whole(&parse(in_force).unwrap())
    }

    /// The cuts of `whole` that would be applied and change something.
    fn harmful_cuts(whole: &str) -> Vec<&str> {
        let in_force = parse(whole).unwrap();
        let is_harmful =
            |new: NodeText| new.file != in_force.file && new.check_whole(&in_force).is_ok();
        (0..whole.len())
            .map(|len| &whole[..len])
            .filter(|cut| parse(cut).is_ok_and(is_harmful))
            .collect()
    }

    #[test]
    fn the_only_cut_that_passes_is_the_deletion_of_the_last_interface() {
        assert_eq!(harmful_cuts(&format!("{FIRST}{LAST}")), [FIRST.trim_end(), FIRST]);
    }

    #[test]
    fn no_cut_passes_of_a_file_with_the_end_marker() {
        assert_eq!(harmful_cuts(&format!("{FIRST}{LAST}{END_MARKER}\n")), [""; 0]);
    }

    #[test]
    fn an_empty_file_passes_only_with_the_end_marker() {
        for text in ["", " \r\n", "# nothing\n"] {
            assert_eq!(check(LAST, text), Err(Accident::Empty), "{text:?}");
        }
        assert_eq!(check(LAST, END_MARKER), Ok(()));
        assert_eq!(check("", "# still nothing\n"), Ok(()));
    }

    #[test]
    fn an_edit_is_no_cut() {
        let whole = format!("{FIRST}{LAST}");
        let shorter = whole.strip_suffix("mtu = 9000\n").unwrap();

        assert_eq!(check(&whole, shorter), Err(Accident::CutOff { line: 6 }));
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
