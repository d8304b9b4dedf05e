//! Confirmation prompts for irreversible operations.

mod caller;

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use crate::failure::Failure;

/// Removing at least this many objects asks for confirmation, whatever the size of the site.
pub(super) const MANY: usize = 10;

/// Whether stdin and stderr are terminals, so that a prompt can be answered.
pub(super) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// The party that would answer a question before a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// There is no terminal, or `--yes` has answered.
    Absent,
    /// A script that was started from a terminal. It gets only the questions about bulk removals and unbound ports,
    /// since it may have been written for a release that had no others.
    Script,
    Person,
}

impl Audience {
    /// `is_answered` says that no question is needed.
    pub(super) fn find(is_answered: bool) -> Self {
        if is_answered || !is_interactive() {
            Self::Absent
        } else if caller::is_script() {
            Self::Script
        } else {
            Self::Person
        }
    }
}

/// Prompts for a harmless action; an empty answer means yes.
pub(super) fn confirm_default_yes(prompt: &str) -> Result<bool, Failure> {
    io::stderr().write_all(format!("{prompt} [Y/n] ").as_bytes()).map_err(Failure::Output)?;
    let mut answer = String::new();
    let has_answered = io::stdin().lock().read_line(&mut answer).is_ok_and(|len| len > 0);
    Ok(has_answered && matches!(answer.trim(), "" | "y" | "Y" | "yes"))
}

/// Prompts on the terminal. Fails unless the answer is yes.
pub(super) fn confirm(prompt: &str) -> Result<(), Failure> {
    let refuse = |why: &str| Failure::Usage(format!("{prompt}\n  {why}"));
    if !io::stdin().is_terminal() {
        return Err(refuse(
            "cannot ask for confirmation without a terminal: add --yes to go ahead",
        ));
    }
    let asked = io::stderr().write_all(format!("{prompt} [y/N] ").as_bytes());
    asked.map_err(Failure::Output)?;
    let mut answer = String::new();
    let _ = io::stdin().lock().read_line(&mut answer);
    if matches!(answer.trim(), "y" | "Y" | "yes") {
        Ok(())
    } else {
        Err(Failure::Usage("nothing was done".to_owned()))
    }
}
