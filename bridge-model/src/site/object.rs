//! Reads a mapping key by key, and reports unknown keys.

use super::error::SiteError;
use super::node::{Location, Node, Value};
use super::values::{Errors, Read, is_full, is_word};
use crate::nearest::nearest;
use crate::text::Shortened;

/// A mapping that is being read.
pub(crate) struct Object<'n, 'e> {
    errors: &'e mut Errors,
    entries: &'n [(Location, String, Node)],
    location: &'n Location,
    noun: &'static str,
    known_keys: Vec<&'static str>,
    is_readable: bool,
}

impl<'n, 'e> Object<'n, 'e> {
    /// Starts reading `node`, which must be a mapping. Messages call it a `noun`.
    pub(super) fn open(errors: &'e mut Errors, node: &'n Node, noun: &'static str) -> Option<Self> {
        if is_full(errors) {
            return None;
        }
        let Value::Map(entries) = &node.value else {
            errors.push(SiteError::at(
                &node.location,
                "value",
                format!(
                    "expected {} with its keys, found {}",
                    with_article(noun),
                    node.value.type_name()
                ),
                "write a mapping: {key: value, ...}, or one `key: value` per line".to_owned(),
            ));
            return None;
        };
        Some(Self {
            errors,
            entries,
            location: &node.location,
            noun,
            known_keys: Vec::new(),
            is_readable: true,
        })
    }

    /// The value of a key that may be missing. An empty value counts as missing.
    pub(super) fn optional<T>(
        &mut self,
        key: &'static str,
        read: impl FnOnce(&mut Errors, &Node) -> Option<T>,
    ) -> Option<T> {
        self.known_keys.push(key);
        let node = self.node(key)?;
        let value = read(self.errors, node);
        self.is_readable &= value.is_some();
        value
    }

    /// Whether a key's value is `none`, which diffs print for an unset key. False if `read` accepts that word as a
    /// value, such as a name.
    pub(super) fn says_none<T>(&mut self, key: &'static str, read: Read<T>) -> bool {
        let is_none = |node: &Node| is_word(node, "none") && read(&mut Vec::new(), node).is_none();
        let says_none = self.node(key).is_some_and(is_none);
        if says_none {
            self.known_keys.push(key);
        }
        says_none
    }

    /// The value of a required key.
    pub(super) fn required<T>(
        &mut self,
        key: &'static str,
        read: impl FnOnce(&mut Errors, &Node) -> Option<T>,
    ) -> Option<T> {
        if self.node(key).is_none() {
            self.known_keys.push(key);
            let message = format!("the {} has no `{key}`", self.noun);
            self.refuse_whole("missing_key", message, format!("add `{key}`"));
            return None;
        }
        self.optional(key, read)
    }

    /// Reports that `key` is missing, and marks the mapping as unreadable, unless it has `key` or `alternative`.
    pub(super) fn require_either(&mut self, key: &str, alternative: &str) {
        if !(self.has(key) || self.has(alternative)) {
            let message = format!("the {} has no `{key}`", self.noun);
            self.refuse_whole("missing_key", message, format!("add `{key}` or `{alternative}`"));
            self.is_readable = false;
        }
    }

    /// Whether every value requested so far could be read.
    pub(super) const fn is_readable(&self) -> bool {
        self.is_readable
    }

    /// Whether a key is there and has a value.
    pub(super) fn has(&self, key: &str) -> bool {
        self.node(key).is_some()
    }

    /// Reports an error at one key, or at the mapping if the key is absent.
    pub(super) fn refuse(&mut self, key: &str, message: &str, help: &str) {
        let location = self.node(key).map_or(self.location, |node| &node.location);
        self.errors.push(SiteError::at(location, "value", message.to_owned(), help.to_owned()));
    }

    /// Finishes reading, and reports every key that was not requested as unknown.
    pub(super) fn close(self) {
        for (location, key, node) in self.entries {
            if is_full(self.errors) {
                return;
            }
            if self.known_keys.contains(&key.as_str()) {
                continue;
            }
            let help = match nearest(key, self.known_keys.iter().copied()) {
                _ if key.eq_ignore_ascii_case("mtu") => {
                    "`mtu` is a key of each interface in the node file: see `sluice explain mtu`".to_owned()
                }
                Some(near) => format!("did you mean `{near}`?"),
                // Inside braces, YAML reads `allowed: 10,20` as the value `10` followed by a key `20` without a value.
                None if matches!(node.value, Value::Null) && key.starts_with(char::is_numeric) => {
                    "between braces a comma ends the value: put quotes around a list such as \"10,20-30\""
                        .to_owned()
                }
                None => format!("{} has: {}", with_article(self.noun), self.known_keys.join(", ")),
            };
            let message = format!("{} has no key `{}`", with_article(self.noun), Shortened(key));
            self.errors.push(SiteError::at(location, "unknown_key", message, help));
        }
    }

    fn refuse_whole(&mut self, code: &'static str, message: String, help: String) {
        // The mapping itself has an empty span, so point at its first key.
        let location = self.entries.first().map_or(self.location, |(location, _, _)| location);
        self.errors.push(SiteError::at(location, code, message, help));
    }

    fn node(&self, key: &str) -> Option<&'n Node> {
        let (_, _, node) = self.entries.iter().find(|(_, found, _)| found == key)?;
        (!matches!(node.value, Value::Null)).then_some(node)
    }
}

/// The noun with its article.
fn with_article(noun: &str) -> String {
    let article = if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    format!("{article} {noun}")
}
