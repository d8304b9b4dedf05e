//! Formats warnings as a bounded number of lines, however large the site is.

use std::fmt;

use super::{Problem, Warning};
use crate::text::AndMore;

/// How many objects with the same problem are named before the rest are only counted.
pub const SHOWN_PER_PROBLEM: usize = 5;

/// One line of a lint report: a warning, or the count of omitted warnings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The resource name of the object or, for a count of omitted warnings, the name of the collection.
    pub object: String,
    /// A description of the problem.
    pub message: String,
    /// The recommended action.
    pub remedy: String,
}

impl From<&Warning> for Line {
    fn from(warning: &Warning) -> Self {
        let (object, message) = (warning.object.to_string(), warning.problem.to_string());
        Self { object, message, remedy: warning.remedy() }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.object, self.message, self.remedy)
    }
}

/// The first [`SHOWN_PER_PROBLEM`] of `count` warnings with one problem, and a count of the rest.
pub(super) fn fold_group<'a>(group: impl Iterator<Item = &'a Warning>, count: usize) -> Vec<Line> {
    let mut group = group.peekable();
    // An import makes dead ends by the dozen, and a line for each would bury its plan.
    if let Some(&first) =
        group.peek().filter(|it| it.problem == Problem::BridgeDeadEnd && count > 2)
    {
        let names: Vec<_> = group.take(SHOWN_PER_PROBLEM).map(|it| it.object.id.as_str()).collect();
        let (more, problem) = (AndMore(count - names.len()), first.problem.plural_message());
        return vec![Line {
            object: first.object.kind.collection().to_owned(),
            message: format!("{}{more} {problem}", names.join(", ")),
            remedy: "have a tunnel carry them (`vnis` or `bridges`), or give them an access port"
                .to_owned(),
        }];
    }
    // If only one warning would be omitted, show it: a "1 more" line takes as much room.
    let shown = if count > SHOWN_PER_PROBLEM + 1 { SHOWN_PER_PROBLEM } else { count };
    let mut lines: Vec<_> = group.by_ref().take(shown).map(Line::from).collect();
    lines.extend(group.next().map(|next| Line {
        object: next.object.kind.collection().to_owned(),
        message: format!("{} more {}", count - shown, next.problem.plural_message()),
        remedy: "`sluice export | sluice check -f -` lists them all".to_owned(),
    }));
    lines
}
