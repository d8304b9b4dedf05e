//! Groups of site-file keys that together form one field of an object.

use super::keys::{Group, Key, site_keys};
use super::values::{COUNT, NAME, OVER_LIMIT, VID};
use crate::topology::{Attachment, Binding, LinkAttachment, MacLimit, OverLimit};
use crate::types::{Name, VlanId};

site_keys! {
    pub(crate) struct MacLimitKeys {
        /// How many MACs may be learned; static entries do not count.
        entries: Option<u32> = None => Key::optional("macLimit", COUNT).unset("no limit");
        /// What happens to frames from new MACs once macLimit is reached: they are forwarded without
        /// learning, or dropped as mac_limit.
        over: OverLimit = OverLimit::Forward
            => Key::new("macLimitPolicy", OVER_LIMIT).api(&["macLimit"]);
    }
}

pub(crate) const MAC_LIMIT: Group<MacLimitKeys, Option<MacLimit>> = Group {
    join: |MacLimitKeys { entries, over }, object| {
        if entries.is_none() && over == OverLimit::Drop {
            let message = "a policy without a limit has no effect";
            object.refuse("macLimitPolicy", message, "add `macLimit`");
        }
        Some(MacLimit { entries: entries?, over })
    },
    split: |limit| MacLimitKeys {
        entries: limit.map(|limit| limit.entries),
        over: limit.map_or_default(|limit| limit.over),
    },
};

site_keys! {
    pub(crate) struct BindingKeys {
        /// The host that the port is on, together with `interface`.
        host: Option<Name> = None => Key::optional("host", NAME).unset("not bound")
            .note("A port that is not bound waits.");
        /// The interface that carries the port, by its name in that host's node file.
        interface: Option<Name> = None => Key::optional("interface", NAME).unset("not bound");
    }
}

pub(crate) const BINDING: Group<BindingKeys, Option<Binding>> = Group {
    join: |BindingKeys { host, interface }, object| {
        if host.is_some() && !object.has("interface") {
            object.refuse("host", "`host` without `interface` binds nothing", "add `interface`");
        }
        if interface.is_some() && !object.has("host") {
            object.refuse("interface", "`interface` without `host` binds nothing", "add `host`");
        }
        Some(Binding { host: host?, interface: interface? })
    },
    split: |binding| {
        let (host, interface) = binding.clone().map(|it| (it.host, it.interface)).unzip();
        BindingKeys { host, interface }
    },
};

site_keys! {
    pub(crate) struct AttachmentKeys {
        /// The interface that carries the trunk.
        binding: Option<Binding> => BINDING;
        /// The LAG that carries the trunk, instead of `host` and `interface`.
        lag: Option<Name> = None => Key::optional("lag", NAME);
    }
}

pub(crate) const ATTACHMENT: Group<AttachmentKeys, Option<Attachment>> = Group {
    join: |AttachmentKeys { binding, lag }, object| {
        if binding.is_some() && lag.is_some() {
            let message = "a trunk is bound to an interface or to a LAG";
            object.refuse("lag", message, "remove one of the two");
        }
        lag.map(Attachment::Lag).or(binding.map(Attachment::Interface))
    },
    split: |attachment| match attachment.clone() {
        Some(Attachment::Interface(it)) => AttachmentKeys { binding: Some(it), lag: None },
        Some(Attachment::Lag(it)) => AttachmentKeys { binding: None, lag: Some(it) },
        None => AttachmentKeys { binding: None, lag: None },
    },
};

site_keys! {
    pub(crate) struct LinkAttachmentKeys {
        /// The interface, by its name in the host's node file. It may also carry a trunk, so one NIC
        /// is enough for a host.
        interface: Option<Name> = None => Key::optional("interface", NAME).unset("required without `lag`");
        /// The LAG that carries the link, instead of `interface`. All its members have to be on this
        /// host. It may also carry a trunk, except in mode `mlag`.
        lag: Option<Name> = None => Key::optional("lag", NAME)
            .note("See [Two NICs in one LAG](../setup/tunnels.md#two-nics-in-one-lag).");
    }
}

pub(crate) const LINK_ATTACHMENT: Group<LinkAttachmentKeys, LinkAttachment> = Group {
    join: |LinkAttachmentKeys { interface, lag }, object| {
        if interface.is_some() && lag.is_some() {
            let message = "an underlay link is on an interface or on a LAG";
            object.refuse("lag", message, "remove one of the two");
        }
        object.require_either("interface", "lag");
        // Without a name the link is unreadable, and this value is discarded.
        let interface = interface.unwrap_or(Name::VACANT);
        lag.map_or(LinkAttachment::Interface(interface), LinkAttachment::Lag)
    },
    split: |attachment| LinkAttachmentKeys {
        interface: attachment.interface().cloned(),
        lag: attachment.lag().cloned(),
    },
};

site_keys! {
    pub(crate) struct LinkVidKeys {
        /// The VID of the VLAN link, if the port is a trunk.
        outer: Option<VlanId> = None => Key::optional("vid", VID);
        /// The inner VID of the VLAN link, if it has one.
        inner: Option<VlanId> = None => Key::optional("innerVid", VID);
    }
}

pub(crate) const LINK_VIDS: Group<LinkVidKeys, Option<(VlanId, Option<VlanId>)>> = Group {
    join: |LinkVidKeys { outer, inner }, object| {
        if inner.is_some() && outer.is_none() {
            object.refuse("innerVid", "`innerVid` without `vid` names no VLAN link", "add `vid`");
        }
        Some((outer?, inner))
    },
    split: |vids| {
        let (outer, inner) = vids.unzip();
        LinkVidKeys { outer, inner: inner.flatten() }
    },
};
