//! Builds the per-interface results of a change, with the ports that each affects.

use std::collections::BTreeMap;

use proto::v1;
use proto::v1::interface_change::Action;

use crate::control::InterfaceChanges;
use crate::state::Shared;

/// Action taken on each interface, by name.
pub(super) type Actions = BTreeMap<String, Action>;

pub(super) fn actions(changes: &InterfaceChanges) -> Actions {
    let lists = [
        (&changes.added, Action::Added),
        (&changes.changed, Action::Changed),
        (&changes.removed, Action::Removed),
    ];
    let each = lists
        .into_iter()
        .flat_map(|(names, action)| names.iter().map(move |name| (name.to_string(), action)));
    each.collect()
}

/// Adds to each action the ports, underlay links and mirrored ports that use the interface.
pub(super) fn with_users(shared: &Shared, actions: Actions) -> Vec<v1::InterfaceChange> {
    let change = |(name, action): (String, Action)| {
        (name.clone(), v1::InterfaceChange { name, action: action.into(), ..Default::default() })
    };
    let mut changes: BTreeMap<_, _> = actions.into_iter().map(change).collect();
    let site = shared.site();
    for port in &site.ports {
        let alone = port.members.is_empty().then_some(&port.interface);
        for interface in port.members.iter().chain(alone) {
            if let Some(change) = changes.get_mut(interface.as_str()) {
                change.ports.push(port.object().to_string());
            }
        }
    }
    for link in site.underlay_links() {
        for interface in link.kernel.iter().chain(site.topology.interfaces_of_link(link)) {
            if let Some(change) = changes.get_mut(interface.as_str()) {
                change.ports.push(link.port_name().to_string());
            }
        }
    }
    for (port, mirror) in site.topology.mirrors() {
        if mirror.host == shared.host.name
            && let Some(change) = changes.get_mut(mirror.interface.as_str())
        {
            change.ports.push(port.to_string());
        }
    }
    changes.into_values().collect()
}

/// The ports that this host mirrors to `interface`.
pub(super) fn mirrored_to(shared: &Shared, interface: &str) -> Vec<String> {
    let site = shared.site();
    let mut ports = Vec::new();
    for (port, mirror) in site.topology.mirrors() {
        if mirror.host == shared.host.name && mirror.interface.as_str() == interface {
            ports.push(port.to_string());
        }
    }
    ports
}

/// Adds each interface's device warning, and the reason if it is not open.
pub(super) fn note_devices(shared: &Shared, changes: &mut [v1::InterfaceChange]) {
    let interfaces = shared.interfaces.all();
    for change in changes {
        let interface = change.name.parse().ok().and_then(|name| interfaces.named(&name));
        change.warning = interface.and_then(|interface| interface.warning.clone());
        if let Some(absence) = interface.and_then(|interface| interface.presence().absence()) {
            change.absent_reason = absence.why;
        }
    }
}
