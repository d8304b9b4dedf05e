//! `addresses` and `router` of a static MAC.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::keys::{Format, Group};
use super::node::Node;
use super::overlay::ADDRESS;
use super::values::{Errors, each, items, refuse};
use crate::topology::{InvalidSeed, Seed, Value as Written};

pub(crate) const SEED: Group<Seed, Seed> = Group {
    join: |seed, object| {
        if !seed.addresses.is_empty() && object.has("payloadVid") {
            object.refuse("addresses", &InvalidSeed::Tagged.to_string(), "remove `addresses`");
        }
        seed
    },
    split: Seed::clone,
};

pub(crate) const ADDRESSES: Format<BTreeSet<IpAddr>> = Format {
    holds: "an IP address, or a list of up to 256",
    read: |errors, node| {
        let items = items(node);
        if let Err(error) = Seed::check_count(items.len()) {
            return refuse(errors, node, error, "remove some; the bridge learns them by itself");
        }
        Some(each(errors, &items, host_address)?.into_iter().collect())
    },
    write: |all| Written::List(all.iter().map(Written::text).collect()),
};

fn host_address(errors: &mut Errors, node: &Node) -> Option<IpAddr> {
    let address = (ADDRESS.read)(errors, node)?;
    match Seed::check_address(address) {
        Ok(()) => Some(address),
        Err(error) => refuse(errors, node, error, "write a unicast address"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{parse, to_yaml};
    use crate::topology::{Seed, Topology};

    fn site(keys: &str) -> Result<Topology, String> {
        let text = format!(
            "bridges: [{{name: web, transparent: true}}]\naccessPorts: [{{name: p, bridge: web}}]\n\
             staticMacs: [{{bridge: web, mac: '52:54:00:00:00:01', port: p, {keys}}}]"
        );
        parse("test", &text).map_err(|errors| errors.to_string())
    }

    #[test]
    fn static_mac_addresses_are_normalised_and_round_trip() {
        let read = site("addresses: ['2001:DB8::1', 10.0.0.1, 10.0.0.1], router: yes").unwrap();

        let addresses = ["10.0.0.1", "2001:db8::1"].map(|text| text.parse().unwrap()).into();
        let seed = &read.static_macs.values().next().unwrap().seed;
        assert_eq!(*seed, Seed { addresses, router: Some(true) });
        assert_eq!(site("addresses: '10.0.0.1, 2001:db8::1', router: true").unwrap(), read);
        assert_eq!(parse("export", &to_yaml(&read)).unwrap(), read);
        assert!(!to_yaml(&site("addresses: []").unwrap()).contains("addresses"));
    }

    #[test]
    fn invalid_static_mac_addresses_are_refused() {
        let many = |count: usize| {
            let all: Vec<_> = (1..=count).map(|last| format!("'fd00::{last:x}'")).collect();
            format!("addresses: [{}]", all.join(", "))
        };
        assert!(site(&many(Seed::ADDRESSES_MAX)).is_ok());
        for (keys, expected) in [
            (many(Seed::ADDRESSES_MAX + 1).as_str(), "257 addresses are too many"),
            ("addresses: 10.0.0.1/24", "is not an IPv4 or IPv6 address"),
            ("addresses: [224.0.0.1]", "it is a multicast address"),
            ("addresses: [0.0.0.0]", "it does not identify a host"),
            ("addresses: [10.0.0.1], payloadVid: 7", "tagged frames are never answered"),
        ] {
            let error = site(keys).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
