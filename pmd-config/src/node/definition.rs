//! An interface together with its TOML section, so that it can be shown, stored, and compared with the interfaces of
//! another file.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use toml::de::DeValue;

use super::interface::Claims;
use super::reader::Fields;
use super::{Interface, NodeErrors, ObjectName, parse_with, read_interfaces};

/// One valid section `[interfaces.NAME]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// The parsed interface.
    pub interface: Interface,
    /// The section's keys and their unquoted values.
    pub settings: BTreeMap<String, String>,
    /// The section's text without comments, which parses to the same interface.
    pub(crate) section: String,
    /// The resources that no other interface may use, as described in error messages.
    pub(crate) claims: Vec<String>,
}

impl Definition {
    /// Parses a document that contains only sections `[interfaces.NAME]`.
    ///
    /// # Errors
    /// Returns the same errors as for these sections in a node file.
    pub fn parse_all(source_name: &str, text: &str) -> Result<Vec<Self>, NodeErrors> {
        parse_with(source_name, text, |top| {
            let definitions = read(top, text);
            top.reject_unknown_keys();
            definitions
        })
    }

    /// Builds a section for [`Self::parse_all`] from a name and settings. Each is escaped, so that it stays a single
    /// name, key or value.
    pub fn section_of(name: &str, settings: &BTreeMap<String, String>) -> String {
        let table = |key: &str, value: toml::Table| {
            toml::Table::from_iter([(key.to_owned(), toml::Value::Table(value))])
        };
        let keys = settings.iter().map(|(key, value)| (key.clone(), value.clone().into()));
        table("interfaces", table(name, keys.collect())).to_string()
    }

    /// The name of the interface.
    pub fn name(&self) -> &ObjectName {
        &self.interface.name
    }
}

/// Reads the interface definitions of the TOML document `text`, whose top-level table is `top`.
pub(super) fn read(top: &Fields<'_, '_>, text: &str) -> Vec<Definition> {
    let mut claims = Claims::default();
    let interfaces = read_interfaces(top, &mut claims);
    let mut claims = claims.into_owners();
    let sections = top.any("interfaces").and_then(|value| value.get_ref().as_table());
    let define = |interface: Interface| {
        let name = &interface.name;
        let keys = sections?.get(name.as_str())?.get_ref().as_table()?;
        let mut section = format!("[interfaces.\"{name}\"]\n");
        let mut settings = BTreeMap::new();
        for (key, value) in keys {
            let written = text.get(value.span())?;
            let _ = writeln!(section, "{} = {written}", key.get_ref());
            let shown = match value.get_ref() {
                DeValue::String(unquoted) => unquoted.as_ref(),
                _ => written,
            };
            settings.insert(key.get_ref().to_string(), shown.to_owned());
        }
        let claims = claims.remove(&format!("interfaces.{name}")).unwrap_or_default();
        Some(Definition { interface, settings, section, claims })
    };
    interfaces.into_iter().filter_map(define).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::NodeFile;

    fn of_settings(name: &str, settings: &[(&str, &str)]) -> Result<Vec<Definition>, NodeErrors> {
        let settings = settings.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        Definition::parse_all("request", &Definition::section_of(name, &settings))
    }

    #[test]
    fn string_settings_parse_like_node_file_values() {
        let text = "[interfaces.\"m.1\"]\nkind = \"memif\"\nsocket = \"/m\"\nid = 7\nmtu = 9000\n";
        let settings = [("kind", "MEMIF"), ("socket", "/m"), ("id", "7"), ("mtu", "9000")];

        let found = of_settings("m.1", &settings).unwrap();

        assert_eq!(found[0].interface, NodeFile::parse("n", text).unwrap().interfaces[0]);
    }

    #[test]
    fn section_round_trips_for_any_toml_syntax() {
        let text = "interfaces.a = { kind = 'null', mtu = 0x5dc }\n\
                    [interfaces.b] # a VM\n\"kind\" = \"\"\"vhost-user\"\"\"\nsocket = '/b' # here\n";

        for definition in Definition::parse_all("first", text).unwrap() {
            let again = Definition::parse_all("second", &definition.section).unwrap();
            assert_eq!(again, [definition]);
        }
    }

    #[test]
    fn quotes_and_newlines_in_settings_cannot_inject_toml() {
        let two = "null\"\n[interfaces.b]\nkind = \"null";
        for (name, key, value, expected) in [
            ("a", "kind", two, "unknown kind"),
            ("a\"]\n[interfaces.\"b", "kind", "null", "is not a name"),
            ("a", "kind = \"null\"\nmtu", "1500", "has no kind"),
        ] {
            let errors = of_settings(name, &[(key, value)]).unwrap_err().to_string();
            assert!(errors.contains(expected), "{errors}");
        }
        assert!(of_settings("a", &[]).unwrap_err().to_string().contains("has no kind"));
    }

    #[test]
    fn interface_document_rejects_other_keys() {
        let errors = Definition::parse_all("vms.toml", "state = \"/x\"\n").unwrap_err();

        assert!(errors.to_string().contains("unknown key \"state\""), "{errors}");
    }
}
