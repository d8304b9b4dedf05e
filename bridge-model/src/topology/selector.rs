//! Label selectors, in the syntax of Kubernetes: `env=prod,rack in (r1,r2),!spare`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::{Metadata, ObjectRef, Topology};
use crate::text::Quoted;

/// Conditions on the labels of an object, all of which have to hold. The default has none, and matches every object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    text: String,
    terms: Vec<Term>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    key: String,
    /// The accepted values, or `None` for any value.
    values: Option<Vec<String>>,
    /// Whether the term is negated. A negated term also matches an object without the key.
    is_negated: bool,
}

/// The text is not a selector.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSelector {
    /// The selector is blank. An unset shell variable must not select every object.
    #[error("the label selector is blank: expected a term such as env=prod")]
    Blank,
    /// The selector is too long. Holds its length in bytes.
    #[error("the label selector has {0} bytes; at most {max} are allowed", max = Selector::BYTES_MAX)]
    TooLong(usize),
    /// A term is malformed.
    #[error(
        "{} is not a term of a label selector: expected KEY=VALUE, KEY!=VALUE, KEY, !KEY, \
         KEY in (A,B) or KEY notin (A,B)",
        Quoted(.0)
    )]
    Term(String),
}

impl Selector {
    /// The longest selector, in bytes.
    pub const BYTES_MAX: usize = 4096;

    /// Whether this object of `site` is selected.
    pub fn selects(&self, site: &Topology, object: &ObjectRef) -> bool {
        self.matches(site.metadata.get(object).map_or(&BTreeMap::new(), |it| &it.labels))
    }

    /// Whether an object with these labels is selected.
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.terms.iter().all(|term| {
            let is_listed = |value| term.values.as_ref().is_none_or(|all| all.contains(value));
            labels.get(&term.key).is_some_and(is_listed) != term.is_negated
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Selector {
    type Err = InvalidSelector;

    fn from_str(text: &str) -> Result<Self, InvalidSelector> {
        if text.len() > Self::BYTES_MAX {
            return Err(InvalidSelector::TooLong(text.len()));
        }
        if text.trim().is_empty() {
            return Err(InvalidSelector::Blank);
        }
        let mut is_in_set = false;
        let ends_term = move |c| {
            is_in_set = c == '(' || is_in_set && c != ')';
            c == ',' && !is_in_set
        };
        let read = |term: &str| Term::read(term).ok_or_else(|| InvalidSelector::Term(term.into()));
        let terms = text.split(ends_term).map(str::trim).map(read).collect::<Result<_, _>>()?;
        Ok(Self { text: text.to_owned(), terms })
    }
}

impl Term {
    fn read(text: &str) -> Option<Self> {
        if let Some((head, set)) = text.split_once('(').filter(|(head, _)| !head.contains('=')) {
            let (key, operator) = head.trim_end().rsplit_once(' ')?;
            let is_negated = match operator {
                "in" => false,
                "notin" => true,
                _ => return None,
            };
            let set = set.strip_suffix(')').filter(|set| !set.contains(['(', ')']))?;
            let values = set.split(',').map(|value| value.trim().to_owned()).collect();
            return Some(Self { key: label_key(key)?, values: Some(values), is_negated });
        }
        if let Some((key, value)) = text.split_once('=') {
            // Reject a second `=`: it most likely means a missing comma, and with `!=` the term would match everything.
            let value = Some(value.strip_prefix('=').unwrap_or(value).trim())
                .filter(|value| !value.contains('='))?;
            let negated = key.strip_suffix('!');
            let (key, values) = (label_key(negated.unwrap_or(key))?, Some(vec![value.to_owned()]));
            return Some(Self { key, values, is_negated: negated.is_some() });
        }
        let negated = text.strip_prefix('!');
        let key = label_key(negated.unwrap_or(text)).filter(|key| !key.contains([' ', ')']))?;
        Some(Self { key, values: None, is_negated: negated.is_some() })
    }
}

fn label_key(text: &str) -> Option<String> {
    let key = text.trim();
    (Metadata::check_label(key, "").is_ok() && !key.starts_with('!')).then(|| key.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_matches_only_if_every_term_holds() {
        let labels = [("env", "prod"), ("x.io/rack", "r 1"), ("spare", "")];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        for (text, expected) in [
            ("env=prod", true),
            ("env == prod", true),
            ("env=Prod", false),
            ("env!=prod", false),
            ("owner!=me", true),
            ("spare", true),
            ("spare=", true),
            ("owner=", false),
            ("!spare", false),
            ("!owner", true),
            ("env in (test, prod),x.io/rack=r 1", true),
            ("env in (test,prod), owner", false),
            ("env notin (test,prod)", false),
            ("owner notin(me)", true),
        ] {
            assert_eq!(text.parse::<Selector>().unwrap().matches(&labels), expected, "{text}");
        }
        assert!(Selector::default().matches(&labels));
    }

    #[test]
    fn malformed_selectors_are_rejected() {
        for term in ["", "=a", "!", "!a=b", "a in b", "a in (b", "a of (b)", "(a)", "a!=b c=d"] {
            let error = InvalidSelector::Term(term.to_owned());
            assert_eq!(format!("env=prod, {term}").parse::<Selector>(), Err(error));
        }
        assert_eq!(" ".parse::<Selector>(), Err(InvalidSelector::Blank));
        let long = "a,".repeat(2048) + "a";
        assert_eq!(long.parse::<Selector>(), Err(InvalidSelector::TooLong(4097)));
    }
}
