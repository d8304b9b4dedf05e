//! Lists in messages that name the first items and count the rest.

use std::fmt;

/// Joins the first `max` items with commas, and counts the rest: `a, b and 3 more`.
pub fn abridge(items: impl IntoIterator<Item = impl fmt::Display>, max: usize) -> String {
    let mut items = items.into_iter();
    let named: Vec<String> = items.by_ref().take(max).map(|item| item.to_string()).collect();
    format!("{}{}", named.join(", "), AndMore(items.count()))
}

/// Displays the number of items that a list omits, as ` and 3 more`. Displays nothing for 0.
#[derive(Clone, Copy, Debug)]
pub struct AndMore(pub usize);

impl fmt::Display for AndMore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " and {count} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_beyond_the_maximum_are_counted() {
        for (count, expected) in [(0, ""), (1, "1"), (2, "1, 2"), (3, "1, 2 and 1 more")] {
            assert_eq!(abridge(1..=count, 2), expected);
        }
    }
}
