//! Converts the readiness of links to and from API messages.

use bridge_model::text::{Quoted, cut_long_words};
use bridge_model::topology::{Kind, LinkKey, ObjectRef};
use bridge_model::types::{Name, Vni};
use failover::readiness::{Fault, Readiness, Reason};
use proto::failure::BadField;
use proto::field::bad;
use proto::v1;

pub(super) fn resource_name(key: &LinkKey) -> String {
    ObjectRef::new(Kind::VlanLink, key).to_string()
}

/// Parses the `names` of a request, of which there may be `limit`.
pub(super) fn keys(names: &[String], limit: usize) -> Result<Vec<LinkKey>, BadField> {
    if names.len() > limit {
        let why = format!("{} names exceed the limit of {limit}: use several calls", names.len());
        return Err(bad("names", &why));
    }
    let parse = |(index, name): (usize, &String)| {
        name.strip_prefix("vlanLinks/").and_then(LinkKey::from_id).ok_or_else(|| {
            let name = cut_long_words(name);
            let why = format!("{} is no VLAN link, such as \"vlanLinks/gw/100\"", Quoted(&name));
            bad(&format!("names[{index}]"), &why)
        })
    };
    names.iter().enumerate().map(parse).collect()
}

pub(super) fn to_wire(key: &LinkKey, state: Readiness) -> v1::LinkReadiness {
    let Readiness { forwarder, vni, fault } = state;
    v1::LinkReadiness {
        name: resource_name(key),
        ready: fault.is_none(),
        forwarder: forwarder.map_or_default(|host| host.to_string()),
        vni: vni.map(Vni::get),
        reason: fault.as_ref().map_or("", |fault| fault.reason.word()).to_owned(),
        message: fault.map_or_default(|fault| fault.message),
        ..v1::LinkReadiness::default()
    }
}

/// Converts the answer of `gateway`, which can name no forwarder but itself.
pub(super) fn from_wire(gateway: &Name, link: v1::LinkReadiness) -> Readiness {
    let v1::LinkReadiness { ready, forwarder, vni, reason, message, .. } = link;
    Readiness {
        forwarder: (forwarder == gateway.as_str()).then(|| gateway.clone()),
        vni: vni.and_then(|vni| Vni::new(vni).ok()),
        fault: (!ready).then(|| Fault::new(Reason::from_word(&reason), message)),
    }
}
