//! Tests that hosts converge on the same MACs under any network behaviour.

mod churn;
mod convergence;
mod scopes;
mod single;
mod speed;
mod vteps;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::replicated::NodeId;
use proto::cluster::Macs;

use super::{DomainId, Effect, Limits, MacDomain, PortId, Registry};

fn domain(registry: &mut Registry, bridge: &str) -> DomainId {
    registry.domain(&MacDomain { bridge: bridge.parse().unwrap(), payload_vid: None })
}

fn port_id(registry: &mut Registry, port: &str) -> PortId {
    registry.port(&port.parse().unwrap())
}

fn name(text: &str) -> bridge_model::types::Name {
    text.parse().unwrap()
}

/// Adds peers that share the bridge `blue`.
fn add_peers(registry: &mut Registry, peers: impl IntoIterator<Item = u64>) {
    for peer in peers {
        registry.add_peer(NodeId(peer), [&name("blue")]);
    }
}

fn registry(node: u64, peers: &[u64], limits: Limits) -> Registry {
    let mut registry = Registry::new(NodeId(node), limits);
    add_peers(&mut registry, peers.iter().copied());
    registry.begin(node);
    registry
}

/// Delivers one message and its acknowledgement. Returns false if none was due.
fn deliver(now: Duration, from: &mut Registry, to: &mut Registry) -> bool {
    let Some(macs) = from.next(now, to.node()) else { return false };
    let receipt = to.receive(now, from.node(), &macs);
    from.acknowledged(to.node(), receipt);
    true
}

/// A model of the FDB, built only from the registry's effects.
#[derive(Debug, Default, PartialEq, Eq)]
struct Table(BTreeMap<(String, u64), NodeId>);

impl Table {
    fn follow(&mut self, registry: &mut Registry) {
        while registry.has_effects() {
            for effect in registry.effects(7) {
                let (Effect::Install { domain, mac, .. } | Effect::Remove { domain, mac, .. }) =
                    effect;
                let bridge = registry.domain_of(domain).unwrap().bridge.to_string();
                match effect {
                    Effect::Install { owner, .. } => {
                        self.0.insert((bridge, mac), owner);
                    }
                    Effect::Remove { owner, .. } => {
                        assert_eq!(self.0.remove(&(bridge, mac)), Some(owner), "of whom it is");
                    }
                }
            }
        }
    }
}

fn count_macs(macs: &Macs, gone: bool) -> usize {
    macs.groups.iter().filter(|group| group.gone == gone).map(|group| group.macs.len()).sum()
}
