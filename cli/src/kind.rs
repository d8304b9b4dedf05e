//! Parses object kinds from the command line, and maps them to the API.

use bridge_model::nearest::nearest;
pub(crate) use bridge_model::topology::Kind;
pub(crate) use proto::resource::resource_kind;

/// Returns the abbreviation of a kind.
const fn short(kind: Kind) -> &'static str {
    match kind {
        Kind::Host => "ho",
        Kind::Bridge => "br",
        Kind::GatewayBridge => "gw",
        Kind::Trunk => "tr",
        Kind::VlanLink => "vl",
        Kind::AccessPort => "ap",
        Kind::Lag => "lag",
        Kind::StaticMac => "sm",
        Kind::TunnelZone => "tz",
        Kind::Tunnel => "tn",
        Kind::Failover => "fo",
    }
}

/// The resource name of the object that is called `name` within its kind.
pub(crate) fn resource_name(kind: Kind, name: &str) -> String {
    format!("{}/{name}", kind.collection())
}

/// Whether `text` is a word for interfaces, which belong to a host and are not objects of the site.
pub(crate) fn is_interface(text: &str) -> bool {
    ["interfaces", "interface", "if"].iter().any(|name| text.eq_ignore_ascii_case(name))
}

/// Whether `text` names VLANs, each of which is a VLAN link and its bridge.
pub(crate) fn is_vlan(text: &str) -> bool {
    ["vlans", "vlan"].iter().any(|name| text.eq_ignore_ascii_case(name))
}

/// Parses an object kind in any of its spellings, such as `vlanLinks`, `vlanlink`, `vlan-links`, `VLAN_LINK` or `vl`.
pub(crate) fn parse(text: &str) -> Result<Kind, String> {
    if is_interface(text) {
        let commands = "`sluice get interfaces` and `sluice interface --help`";
        return Err(format!("an interface is no object of the site; see {commands}"));
    }
    if is_vlan(text) {
        let objects = "name one of them, such as vlanLinks/gw/100 or bridges/web";
        return Err(format!("a VLAN is a VLAN link and a bridge: {objects}"));
    }
    let plain = |text: &str| text.to_ascii_lowercase().replace(['-', '_'], "");
    let given = plain(text);
    let found = Kind::ALL.iter().copied().find(|kind| {
        let plural = plain(kind.collection());
        let singular = plain(&kind.noun().replace(' ', ""));
        given == plural || given == singular || given == short(*kind)
    });
    found.ok_or_else(|| format!("no such kind of object; {}", hint(text)))
}

/// Parses kinds that are separated by commas. `all` stands for every kind.
pub(crate) fn parse_list(text: &str) -> Result<Vec<Kind>, String> {
    let mut kinds = Vec::new();
    for word in text.split(',') {
        let named = if word.eq_ignore_ascii_case("all") {
            Kind::ALL.to_vec()
        } else {
            vec![parse(word).map_err(|why| format!("{word}: {why}"))?]
        };
        for kind in named {
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
    }
    Ok(kinds)
}

/// Returns a suggestion for `text`, which is not a valid kind.
fn hint(text: &str) -> String {
    let example = "name an object with its kind, as in accessPorts/p1 or trunks/p1";
    let names = || Kind::ALL.iter().map(|kind| kind.collection());
    match (text.to_ascii_lowercase().as_str(), nearest(text, names())) {
        ("port" | "ports", _) => format!("`sluice ports` lists the ports; {example}"),
        ("mac" | "macs" | "fdb", _) => {
            "`sluice fdb show` lists the MACs, and the configured ones are staticMacs".to_owned()
        }
        (_, Some(name)) => format!("did you mean `{name}`?"),
        (_, None) => format!(
            "expected one of {} (`get` also takes vlans and interfaces); {example}",
            names().collect::<Vec<_>>().join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_parses_singular_plural_and_short_forms() {
        for text in ["vlanLinks", "vlanlink", "vlan-links", "VLAN_LINK", "vl"] {
            assert_eq!(parse(text), Ok(Kind::VlanLink), "{text}");
        }
        for kind in Kind::ALL {
            assert_eq!(parse(kind.collection()), Ok(*kind));
            assert_eq!(parse(short(*kind)), Ok(*kind));
        }
    }

    #[test]
    fn unknown_kind_suggests_closest_kind() {
        let error = parse("birdges").unwrap_err();
        assert!(error.contains("did you mean `bridges`?"), "{error}");

        let error = parse("x").unwrap_err();
        assert!(error.contains("expected one of hosts, bridges"), "{error}");
    }

    #[test]
    fn word_that_is_not_an_object_kind_gets_a_hint_to_the_right_command() {
        for (text, words) in [
            ("ports", "`sluice ports`"),
            ("MACs", "`sluice fdb show`"),
            ("p1", "accessPorts/p1 or trunks/p1"),
            ("x", "vlans and interfaces"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
