//! The formats of the overlay's values: addresses, routes, and the settings of tunnels.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;

use super::keys::{Format, Mapping};
use super::node::{Node, Value};
use super::values::{self, Errors, keywords, word};
use crate::text::{Quoted, parse_bool};
use crate::topology::{
    BfdTimers, ControlPlane, Fragmentation, IpFamily, Route, SendsTo, TunnelDscp, TunnelKind,
    TunnelZone, UdpChecksum, UnderlayLink, Value as Written, VniSet, Vtep,
};

pub(crate) const ADDRESS: Format<IpAddr> = Format {
    holds: "an IP address",
    read: |errors, node| {
        let expected = "an IPv4 or IPv6 address";
        let text = values::scalar(errors, node, expected)?;
        text.trim().parse().ok().or_else(|| {
            let help = "write an address such as 192.0.2.1 or 2001:db8::1";
            values::refuse(errors, node, format!("{} is not {expected}", Quoted(text)), help)
        })
    },
    write: |it| Written::text(it),
};

pub(crate) const GROUP: Format<IpAddr> = Format {
    holds: "an IPv4 or IPv6 multicast address",
    read: |errors, node| {
        let text = values::scalar(errors, node, "a multicast address")?;
        text.trim().parse().ok().or_else(|| {
            let message = format!("{} is not an IPv4 or IPv6 address", Quoted(text));
            values::refuse(errors, node, message, "write a group such as 239.1.1.1 or ff05::100")
        })
    },
    write: |it| Written::text(it),
};

pub(crate) const VTEP: Format<Vtep> = Format {
    holds: "an IP address, or a list of one IPv4 and one IPv6 address",
    read: |errors, node| {
        let mut vtep = Vtep::default();
        let items = values::items(node);
        for (address, item) in values::each(errors, &items, ADDRESS.read)?.into_iter().zip(&*items)
        {
            let is_taken = vtep.get(IpFamily::of(&address)).is_some();
            if is_taken {
                let family = IpFamily::of(&address).name();
                let message =
                    format!("{address} is a second {family} address of one tunnel endpoint");
                let help = "a host has at most one `vtep` address of each IP version";
                return values::refuse(errors, item, message, help);
            }
            match address {
                IpAddr::V4(address) => vtep.v4 = Some(address),
                IpAddr::V6(address) => vtep.v6 = Some(address),
            }
        }
        Some(vtep)
    },
    write: |vtep| match vtep.addresses().collect::<Vec<_>>().as_slice() {
        [] => Written::Absent,
        [one] => Written::text(one),
        both => Written::texts(both),
    },
};

pub(crate) const UNDERLAY: Format<Vec<UnderlayLink>> = Format {
    holds: "a list",
    read: |errors, node| {
        values::list(errors, node, |e, item| UnderlayLink::read_nested(e, item, "underlay link"))
    },
    write: |it| values::write_mappings(it),
};

pub(crate) const ROUTES: Format<Vec<Route>> = Format {
    holds: "a list",
    read: |errors, node| values::list(errors, node, |e, item| Route::read_nested(e, item, "route")),
    write: |it| values::write_mappings(it),
};

pub(crate) const NEXT_HOPS: Format<Vec<IpAddr>> = Format {
    holds: "an address, or a list of 1 to 8",
    read: |errors, node| values::each(errors, &values::items(node), ADDRESS.read),
    write: |it| Written::texts(it),
};

pub(crate) const LINK_ADDRESSES: Format<Vec<IpNet>> = Format {
    holds: "an address with its prefix, such as 192.0.2.1/24, or a list of them",
    read: |errors, node| values::each(errors, &values::items(node), prefix),
    write: |it| Written::texts(it),
};

/// An address with the prefix of its link: `192.0.2.1/24`.
fn prefix(errors: &mut Errors, node: &Node) -> Option<IpNet> {
    let expected = "an address with a prefix length";
    let text = values::scalar(errors, node, expected)?;
    text.trim().parse().ok().or_else(|| {
        let message = format!("{} is not {expected}", Quoted(text));
        values::refuse(errors, node, message, "write it as 192.0.2.1/24 or 2001:db8::1/64")
    })
}

/// A prefix without host bits: `198.51.100.0/24`.
pub(crate) const DESTINATION: Format<IpNet> = Format {
    holds: "a prefix, such as 198.51.100.0/24",
    read: |errors, node| {
        let expected = "a prefix";
        let text = values::scalar(errors, node, expected)?;
        let Ok(net) = text.trim().parse::<IpNet>() else {
            let message = format!("{} is not {expected}", Quoted(text));
            let help = "write it as 198.51.100.0/24; the default route is to 0.0.0.0/0 or ::/0";
            return values::refuse(errors, node, message, help);
        };
        if net.trunc() == net {
            return Some(net);
        }
        let message =
            format!("{net} has host bits set beyond its prefix length of {}", net.prefix_len());
        values::refuse(errors, node, message, &format!("write {}", net.trunc()))
    },
    write: |it| Written::text(it),
};

pub(crate) const VNIS: Format<VniSet> = Format {
    holds: r#"VNIs and ranges, such as [5001, "10000-19999"]; all; none"#,
    read: |errors, node| {
        let item = |errors: &mut Errors, item: &Node| {
            let help = "write VNIs and ranges such as \"10000-19999\", or `all`";
            values::parsed::<VniSet>(errors, item, "VNIs", help)
        };
        Some(values::each(errors, &values::items(node), item)?.into_iter().collect())
    },
    write: |it| Written::text(it),
};

pub(crate) const TUNNEL_KIND: Format<TunnelKind> =
    keywords!("`vxlan` or `gre`", [TunnelKind::Vxlan, TunnelKind::Gre]);

pub(crate) const CONTROL_PLANE: Format<ControlPlane> = keywords!(
    "`none`, `evpn`, `ovsdb` or `api`",
    [ControlPlane::None, ControlPlane::Evpn, ControlPlane::Ovsdb, ControlPlane::Api]
);

pub(crate) const SENDS_TO: Format<SendsTo> =
    keywords!("`one`, `all` or `anycast`", [SendsTo::One, SendsTo::All, SendsTo::Anycast]);

pub(crate) const CHECKSUM: Format<UdpChecksum> = keywords!(
    "`auto`, `zero` or `computed`",
    [UdpChecksum::Auto, UdpChecksum::Zero, UdpChecksum::Computed]
);

pub(crate) const IP_VERSION: Format<Option<IpFamily>> = Format {
    holds: "`auto`, `ipv4` or `ipv6`",
    read: |errors, node| {
        let only = |family: IpFamily| (family.name(), Some(family));
        let short =
            [("4", IpFamily::V4), ("v4", IpFamily::V4), ("6", IpFamily::V6), ("v6", IpFamily::V6)];
        match short.into_iter().find(|(word, _)| values::is_word(node, word)) {
            Some((_, family)) => Some(Some(family)),
            None => word(errors, node, &[("auto", None), only(IpFamily::V4), only(IpFamily::V6)]),
        }
    },
    write: |it| Written::text(it.map_or("auto", IpFamily::name)),
};

pub(crate) const UDP_PORT: Format<u16> = Format {
    holds: "1 to 65535, but not 3784 or 4784",
    read: |errors, node| {
        let raw = values::number(errors, node, "a UDP port from 1 to 65535")?;
        let port = u16::try_from(raw).ok();
        port.filter(|port| TunnelZone::is_vxlan_port(*port)).or_else(|| {
            let message = format!("{raw} is not a UDP port that VXLAN can use");
            let help =
                "write 1 to 65535, but not 3784 or 4784, which BFD uses; the default is 4789";
            values::refuse(errors, node, message, help)
        })
    },
    write: |it| Written::number(*it),
};

pub(crate) const DSCP: Format<TunnelDscp> = Format {
    holds: "0 to 63, or `copy`",
    read: |errors, node| {
        if values::is_word(node, "copy") {
            return Some(TunnelDscp::Copy);
        }
        let raw = values::number(errors, node, "a DSCP from 0 to 63, or copy")?;
        let dscp = u8::try_from(raw).ok().map(TunnelDscp::Fixed);
        dscp.filter(|dscp| dscp.is_in_range()).or_else(|| {
            values::refuse(errors, node, format!("{raw} is not a DSCP"), "write 0 to 63, or `copy`")
        })
    },
    write: |it| match it {
        TunnelDscp::Fixed(dscp) => Written::number(*dscp),
        TunnelDscp::Copy => Written::text("copy"),
    },
};

pub(crate) const TTL: Format<u8> = Format {
    holds: "1 to 255",
    read: |errors, node| values::between(errors, node, "a TTL", 1..=255),
    write: |it| Written::number(*it),
};

pub(crate) const FRAGMENTATION: Format<Fragmentation> = Format {
    holds: "`auto`, `all` or `off`",
    read: |errors, node| {
        // Tools that rewrite YAML turn `off` into `false`.
        if matches!(&node.value, Value::Scalar(text) if parse_bool(text) == Some(false)) {
            return Some(Fragmentation::Off);
        }
        let all = [Fragmentation::Auto, Fragmentation::All, Fragmentation::Off];
        word(errors, node, &all.map(|it| (it.name(), it)))
    },
    write: |it| Written::text(it.name()),
};

/// The format of the `bfd` key: `off`, `on`, or a mapping whose keys are all optional.
pub(crate) const BFD: Format<Option<BfdTimers>> = Format {
    holds: "`off`, or {interval: 100ms, multiplier: 3}",
    read: |errors, node| {
        if let Value::Scalar(text) = &node.value {
            let Some(is_on) = parse_bool(text) else {
                let message = format!("{} is not `on`, `off` or a mapping", Quoted(text));
                let help =
                    "write `off`, or {interval: 100ms, multiplier: 3}; `on` means these defaults";
                return values::refuse(errors, node, message, help);
            };
            return Some(is_on.then(BfdTimers::default));
        }
        BfdTimers::read_nested(errors, node, "bfd setting").map(Some)
    },
    write: |it| it.as_ref().map_or_else(|| Written::text("off"), Mapping::to_value),
};

pub(crate) const BFD_INTERVAL: Format<Duration> = Format {
    holds: "10ms to 60s",
    read: |errors, node| {
        let interval = values::interval(errors, node)?;
        if (BfdTimers::MIN_INTERVAL..=BfdTimers::MAX_INTERVAL).contains(&interval) {
            return Some(interval);
        }
        let message = format!("{interval:?} is not a valid BFD interval");
        values::refuse(errors, node, message, "choose 10ms to 60s; the default is 100ms")
    },
    write: values::write_interval,
};

pub(crate) const BFD_MULTIPLIER: Format<u8> = Format {
    holds: "1 to 255",
    read: |errors, node| values::between(errors, node, "a number", 1..=255),
    write: |it| Written::number(*it),
};
