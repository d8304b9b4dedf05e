//! Questions before something that cannot be taken back.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use crate::failure::Failure;

/// Removing this many objects is much in a site of any size.
pub(super) const MANY: usize = 10;
/// How many objects of each kind a question names.
const NAMED: usize = 5;

/// Whether a person is there to see a question and answer it.
pub(super) fn is_attended() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// A line for each kind among these resource names, with the first few of that kind.
pub(super) fn listing<'a>(objects: impl Iterator<Item = &'a str>) -> String {
    let mut by_kind: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (kind, name) in objects.filter_map(|object| object.split_once('/')) {
        by_kind.entry(kind).or_default().push(name);
    }
    let line = |(kind, names): (&str, Vec<&str>)| {
        let (named, others) = names.split_at(names.len().min(NAMED));
        let more =
            if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        format!("  {kind}: {}{more}\n", named.join(", "))
    };
    by_kind.into_iter().map(line).collect::<Vec<_>>().concat()
}

/// Asks for something harmless, so the Enter key means yes.
pub(super) fn agrees(question: &str) -> Result<bool, Failure> {
    io::stderr().write_all(format!("{question} [Y/n] ").as_bytes()).map_err(Failure::Output)?;
    let mut answer = String::new();
    let has_answered = io::stdin().lock().read_line(&mut answer).is_ok_and(|len| len > 0);
    Ok(has_answered && matches!(answer.trim(), "" | "y" | "Y" | "yes"))
}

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
