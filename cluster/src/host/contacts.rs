//! Finds the cluster addresses to which the heartbeat thread sends.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use bridge_model::replicated::{NodeId, Replicated};
use failover::coordinator;
use failover::member::Overview;

use super::resolver::Resolver;

type Resolved = BTreeMap<NodeId, Vec<SocketAddr>>;

/// The addresses of the members in [`coordinator::contacts`], except this one.
pub(super) struct Contacts {
    me: NodeId,
    /// The state that `addresses` comes from, and whether its assignment was in effect. Listing the addresses walks all
    /// members, so that is done only when one of these changes.
    source: Option<(Arc<Replicated>, bool)>,
    addresses: BTreeMap<NodeId, Vec<String>>,
    resolver: Resolver,
    resolved: Option<Resolved>,
}

impl Contacts {
    pub(super) fn new(me: NodeId) -> Self {
        let (addresses, resolver) = (BTreeMap::new(), Resolver::default());
        Self { me, source: None, addresses, resolver, resolved: None }
    }

    /// Returns the addresses if they have changed since the last call.
    pub(super) fn follow(
        &mut self,
        state: &Arc<Replicated>,
        overview: &Overview,
    ) -> Option<&Resolved> {
        let is_in_effect = coordinator::is_in_effect(state, overview);
        let is_known = self.source.as_ref().is_some_and(|(known, was_in_effect)| {
            Arc::ptr_eq(known, state) && *was_in_effect == is_in_effect
        });
        if !is_known {
            self.source = Some((Arc::clone(state), is_in_effect));
            self.addresses = self.addresses_in(state, overview);
        } else if !self.resolver.has_names() {
            return None;
        }
        let mut resolve =
            |all: &[String]| all.iter().filter_map(|one| self.resolver.get(one)).collect();
        let resolved = self.addresses.iter().map(|(id, all)| (*id, resolve(all))).collect();
        (self.resolved.as_ref() != Some(&resolved)).then(|| &*self.resolved.insert(resolved))
    }

    fn addresses_in(
        &self,
        state: &Replicated,
        overview: &Overview,
    ) -> BTreeMap<NodeId, Vec<String>> {
        let addresses = |id: NodeId| {
            // An arbiter that was removed from the cluster keeps its last known addresses.
            let member =
                state.members.get(id).map(|member| state.addresses_of(member).cloned().collect());
            let all: Vec<_> = member.or_else(|| self.addresses.get(&id).cloned())?;
            (id != self.me && !all.is_empty()).then_some((id, all))
        };
        coordinator::contacts(state, overview).into_iter().filter_map(addresses).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bridge_model::assignment::{Arbiters, Assignment, Assignments, Generation};
    use bridge_model::replicated::{Member, MemberRole, Members, WallTime};

    use super::*;

    /// A cluster of gateways with these addresses, and IDs from 1.
    fn cluster(addresses: &[&str]) -> Replicated {
        let members = (1..).zip(addresses).map(|(id, address)| Member {
            id: NodeId(id),
            name: format!("gw-{id}").parse().unwrap(),
            role: MemberRole::Gateway,
            address: (*address).to_owned(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: 0,
        });
        Replicated { members: Members::new(members, []), ..Replicated::default() }
    }

    fn ports(resolved: Option<&Resolved>) -> Option<Vec<u16>> {
        Some(resolved?.values().flatten().map(SocketAddr::port).collect())
    }

    #[test]
    fn addresses_are_returned_only_when_they_change() {
        let (mut contacts, overview) = (Contacts::new(NodeId(1)), Overview::default());
        let mut follow = |state: &Arc<Replicated>| ports(contacts.follow(state, &overview));
        let state = Arc::new(cluster(&["10.0.0.1:1", "10.0.0.2:2"]));
        assert_eq!(follow(&state), Some(vec![2]));
        assert_eq!(follow(&state), None);
        assert_eq!(follow(&Arc::new(cluster(&["10.0.0.1:1", "10.0.0.2:2"]))), None);
        assert_eq!(follow(&Arc::new(cluster(&["10.0.0.1:1", "10.0.0.2:22"]))), Some(vec![22]));
    }

    #[test]
    fn removed_arbiter_is_a_contact_until_the_next_assignment_is_in_effect() {
        let (mut contacts, all) =
            (Contacts::new(NodeId(1)), ["10.0.0.1:1", "10.0.0.2:2", "10.0.0.3:3"]);
        let mut overview = Overview { committed: Generation(2), ..Overview::default() };
        contacts.follow(&Arc::new(cluster(&all)), &overview);

        let arbiters = Arbiters::new([1, 2, 3].map(NodeId)).unwrap();
        let previous = Assignment { generation: Generation(1), arbiters, ..Assignment::default() };
        let current = Assignment { generation: Generation(2), ..Assignment::default() };
        let assignments = Some(Arc::new(Assignments::new(current, Some(previous))));
        let state = Arc::new(Replicated { assignments, ..cluster(&all[..2]) });
        assert_eq!(ports(contacts.follow(&state, &overview)), None);

        overview.is_settled = true;
        assert_eq!(ports(contacts.follow(&state, &overview)), Some(vec![2]));
    }

    #[tokio::test]
    async fn host_name_is_returned_once_resolved_although_the_state_is_the_same() {
        let (mut contacts, overview) = (Contacts::new(NodeId(1)), Overview::default());
        let state = Arc::new(cluster(&["10.0.0.1:1", "localhost:2"]));
        assert_eq!(ports(contacts.follow(&state, &overview)), Some(vec![]));
        let resolved = async {
            loop {
                if let Some(ports) = ports(contacts.follow(&state, &overview)) {
                    return ports;
                }
                tokio::task::yield_now().await;
            }
        };
        assert_eq!(tokio::time::timeout(Duration::from_secs(30), resolved).await, Ok(vec![2]));
    }
}
