//! `description`, `labels` and `owner`, which every object takes.

use std::collections::BTreeMap;

use super::keys::Field;
use super::node::{Node, Value};
use super::object::Object;
use super::values::{Errors, NAME, refuse, scalar};
use crate::topology::{Metadata, Value as Written};

const DESCRIPTION: &str = "description";
const LABELS: &str = "labels";
const OWNER: &str = "owner";

pub(super) fn read(object: &mut Object<'_, '_>) -> Metadata {
    Metadata {
        description: object.optional(DESCRIPTION, description).unwrap_or_default(),
        labels: object.optional(LABELS, labels).unwrap_or_default(),
        owner: object.optional(OWNER, NAME.read),
    }
}

pub(crate) fn fields(metadata: Option<&Metadata>) -> [Field; 3] {
    let Metadata { description, labels, owner } = metadata.cloned().unwrap_or_default();
    let field = |key, is_default, value| {
        let value = if is_default { Written::Absent } else { value };
        Field { key, value, identity: false, is_default }
    };
    [
        field(DESCRIPTION, description.is_empty(), Written::FreeText(description)),
        field(LABELS, labels.is_empty(), Written::Labels(labels)),
        field(OWNER, owner.is_none(), owner.map_or(Written::Absent, Written::text)),
    ]
}

fn description(errors: &mut Errors, node: &Node) -> Option<String> {
    let text = scalar(errors, node, "a text")?;
    match Metadata::check_description(text) {
        Ok(()) => Some(text.to_owned()),
        Err(error) => refuse(errors, node, error, "shorten it, or refer to a document"),
    }
}

fn labels(errors: &mut Errors, node: &Node) -> Option<BTreeMap<String, String>> {
    const HELP: &str = "write short keys and values: {rack: r4, team: netops}";
    let pairs: Vec<(&str, &str)> = match &node.value {
        Value::Map(entries) => {
            if let Err(error) = Metadata::check_label_count(entries.len()) {
                return refuse(errors, node, error, "remove some");
            }
            let pairs = entries.iter().map(|(_, key, value)| match &value.value {
                Value::Null => Some((key.as_str(), "")),
                _ => Some((key.as_str(), scalar(errors, value, "a text")?)),
            });
            pairs.collect::<Option<_>>()?
        }
        // Accept the form that tables print: `rack=r4,team=netops`.
        Value::Scalar(text) if text.split(',').all(|pair| pair.contains('=')) => {
            if let Err(error) = Metadata::check_label_count(text.split(',').count()) {
                return refuse(errors, node, error, "remove some");
            }
            text.split(',').filter_map(|pair| pair.trim_start().split_once('=')).collect()
        }
        other => {
            let message = format!("expected labels as a mapping, found {}", other.type_name());
            return refuse(errors, node, message, HELP);
        }
    };
    let mut labels = BTreeMap::new();
    for (key, value) in pairs {
        if let Err(error) = Metadata::check_label(key, value) {
            return refuse(errors, node, error, HELP);
        }
        if labels.insert(key.to_owned(), value.to_owned()).is_some() {
            return refuse(errors, node, format!("label {key} is given twice"), "remove one");
        }
    }
    Some(labels)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{parse, to_yaml};
    use crate::topology::{Kind, Metadata, ObjectRef, Prune, Topology};

    const EVERY_KIND: &str = "
hosts: [{name: h, vtep: 192.0.2.1, @}]
bridges: [{name: web, vni: 7, @}]
gatewayBridges: [{name: gw, @}]
lags: [{name: bond0, members: [{host: h, interface: e0}], @}]
trunks: [{name: t, gatewayBridge: gw, lag: bond0, @}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web, @}]
accessPorts: [{name: p, bridge: web, @}]
staticMacs: [{bridge: web, mac: '52:54:00:00:00:01', port: p, @}]
tunnelZones: [{name: dc, kind: gre, hosts: [h], @}]
tunnels: [{name: far, zone: dc, remote: 192.0.2.9, @}]
failover: {@}
";

    fn bridge(keys: &str) -> Result<Topology, String> {
        parse("test", &format!("bridges: [{{name: web, {keys}}}]")).map_err(|e| e.to_string())
    }

    fn web() -> ObjectRef {
        ObjectRef::new(Kind::Bridge, "web")
    }

    #[test]
    fn metadata_round_trips_on_every_kind() {
        let keys = "description: Web tier, labels: {rack: 04, public: true, note: }, owner: ci";
        let site = parse("test", &EVERY_KIND.replace('@', keys)).unwrap();

        let labels = [("note", ""), ("public", "true"), ("rack", "04")];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let owner = "ci".parse().ok();
        let expected = Metadata { description: "Web tier".to_owned(), labels, owner };
        assert_eq!(site.objects().count(), 11);
        assert!(site.objects().all(|object| site.metadata.get(&object) == Some(&expected)));
        assert_eq!(parse("export", &to_yaml(&site)).unwrap(), site);
        assert_eq!(bridge("labels: 'a=1, b='"), bridge("labels: {a: 1, b: ''}"));
    }

    #[test]
    fn metadata_shows_in_diff_and_is_replaced_with_its_object() {
        let (plain, described) = (
            bridge("description: ''").unwrap(),
            bridge("description: none, labels: {a: b}").unwrap(),
        );

        let differences: Vec<_> = plain.diff(&described).iter().map(ToString::to_string).collect();

        assert_eq!(
            differences,
            [r#"~ bridges/web   description none -> "none", labels none -> {a: "b"}"#]
        );
        assert!(plain.metadata.is_empty());
        assert_eq!(described.merge(&plain, Prune::Keep), plain);
        assert_eq!(described.merge(&Topology::default(), Prune::Keep), described);
    }

    #[test]
    fn metadata_limits_are_exact_and_named_in_errors() {
        type Keys = fn(usize) -> String;
        let table: [(Keys, usize); 4] = [
            (|n| format!("description: {}", "x".repeat(n)), Metadata::DESCRIPTION_BYTES_MAX),
            (|n| format!("labels: {{{}: v}}", "x".repeat(n)), Metadata::KEY_BYTES_MAX),
            (|n| format!("labels: {{k: {}}}", "x".repeat(n)), Metadata::VALUE_BYTES_MAX),
            (
                |n| {
                    format!(
                        "labels: {{{}}}",
                        (0..n).map(|k| format!("k{k}: v")).collect::<Vec<_>>().join(",")
                    )
                },
                Metadata::LABELS_MAX,
            ),
        ];
        for (keys, max) in table {
            let site = bridge(&keys(max)).unwrap();
            assert_eq!(parse("export", &to_yaml(&site)).unwrap(), site);
            let error = bridge(&keys(max + 1)).unwrap_err();
            assert!(error.contains(&format!(" {max} ")), "{error}");
        }
        for labels in ["{'a=b': c}", "{'': c}", "[a]", "{a: [b]}", "a", "'a=1,a=2'"] {
            assert!(bridge(&format!("labels: {labels}")).is_err(), "{labels}");
        }
    }

    /// Arbitrary text, biased towards characters that are special to YAML and terminals.
    fn text() -> impl Strategy<Value = String> {
        const AWKWARD: &[&str] = &[
            "\"",
            "'",
            "\\",
            "\n",
            "\r\n",
            "\t",
            " ",
            "\0",
            "\u{1b}",
            "\u{7f}",
            "\u{85}",
            "\u{a0}",
            "\u{2028}",
            "\u{202e}",
            "\u{feff}",
            "\u{fffe}",
            "\u{ffff}",
            "\u{e0041}",
            "#",
            ": ",
            "{",
            "<<",
            "~",
            "null",
            "true",
            "010",
            "5s",
            "---",
            "*a",
            "é",
            "😀",
        ];
        let part = prop_oneof![
            3 => prop::sample::select(AWKWARD).prop_map(str::to_owned),
            1 => any::<char>().prop_map(String::from),
        ];
        prop::collection::vec(part, 0..5).prop_map(|parts| parts.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: prop::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(1000)
        })]

        #[test]
        fn arbitrary_metadata_text_round_trips(
            description in text(),
            mut labels in prop::collection::btree_map(text(), text(), 0..4),
        ) {
            labels.retain(|key, value| Metadata::check_label(key, value).is_ok());
            let mut site = bridge("vni: 7").unwrap();
            site.set_metadata(web(), Metadata { description, labels, owner: None });

            let yaml = to_yaml(&site);

            prop_assert_eq!(yaml.matches(crate::text::needs_escape).collect::<String>(), "\n\n");
            prop_assert_eq!(parse("export", &yaml).unwrap(), site);
        }
    }
}
