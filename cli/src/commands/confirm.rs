//! Questions before something that cannot be taken back.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use crate::failure::Failure;

/// Asks on the terminal. Without an answer nothing is done.
pub(super) fn confirm(question: &str) -> Result<(), Failure> {
    let refuse = |why: &str| Failure::Usage(format!("{question}\n  {why}"));
    if !io::stdin().is_terminal() {
        return Err(refuse(
            "cannot ask for confirmation without a terminal: add --yes to go ahead",
        ));
    }
    let asked = io::stderr().write_all(format!("{question} [y/N] ").as_bytes());
    asked.map_err(Failure::Output)?;
    let mut answer = String::new();
    let _ = io::stdin().lock().read_line(&mut answer);
    if matches!(answer.trim(), "y" | "Y" | "yes") {
        Ok(())
    } else {
        Err(refuse("nothing was done"))
    }
}
