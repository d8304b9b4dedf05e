//! Property test of several hosts on a network that loses, duplicates, delays, reorders and partitions.

use proptest::prelude::*;

use super::*;

const HOSTS: u64 = 4;
const MACS: u64 = 6;

#[derive(Clone, Debug)]
enum Step {
    Learned {
        host: u64,
        mac: u64,
        port: u8,
    },
    Gone {
        host: u64,
        mac: u64,
    },
    PortGone {
        host: u64,
        port: u8,
    },
    Restart {
        host: u64,
    },
    /// Puts the host's next message for the other host in flight.
    Send {
        from: u64,
        to: u64,
    },
    /// Delivers one message in flight. With `stays`, a duplicate remains in flight.
    Arrive {
        which: usize,
        stays: bool,
        answered: bool,
    },
    Lose {
        which: usize,
    },
    /// Cuts or restores a link.
    Cut {
        from: u64,
        to: u64,
        cut: bool,
    },
    /// A host unshares the bridge with another, or removes it as a peer.
    Part {
        from: u64,
        to: u64,
        wholly: bool,
    },
    Rejoin {
        host: u64,
    },
    Pass {
        millis: u64,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let host = 1..=HOSTS;
    let mac = 1..=MACS;
    let step = prop_oneof![
        6 => (host.clone(), mac.clone(), 0..3_u8)
            .prop_map(|(host, mac, port)| Step::Learned { host, mac: mac * 2, port }),
        3 => (host.clone(), mac).prop_map(|(host, mac)| Step::Gone { host, mac: mac * 2 }),
        1 => (host.clone(), 0..3_u8).prop_map(|(host, port)| Step::PortGone { host, port }),
        1 => host.clone().prop_map(|host| Step::Restart { host }),
        10 => (host.clone(), host.clone()).prop_map(|(from, to)| Step::Send { from, to }),
        10 => (any::<usize>(), any::<bool>(), any::<bool>())
            .prop_map(|(which, stays, answered)| Step::Arrive { which, stays, answered }),
        2 => any::<usize>().prop_map(|which| Step::Lose { which }),
        2 => (host.clone(), host.clone(), any::<bool>())
            .prop_map(|(from, to, wholly)| Step::Part { from, to, wholly }),
        2 => host.clone().prop_map(|host| Step::Rejoin { host }),
        1 => (host.clone(), host, any::<bool>())
            .prop_map(|(from, to, cut)| Step::Cut { from, to, cut }),
        3 => (1..700_u64).prop_map(|millis| Step::Pass { millis }),
    ];
    proptest::collection::vec(step, 1..250)
}

struct Host {
    registry: Registry,
    table: Table,
    /// The MACs behind the host's own ports, as in its FDB.
    local: BTreeMap<u64, u8>,
}

struct Net {
    hosts: BTreeMap<u64, Host>,
    /// The messages in flight: sender, receiver, message, and the sender's incarnation.
    in_flight: Vec<(u64, u64, Macs, u64)>,
    cut: BTreeSet<(u64, u64)>,
    now: Duration,
    incarnations: u64,
    begun: BTreeMap<u64, u64>,
}

impl Net {
    fn new() -> Self {
        let mut net = Self {
            hosts: BTreeMap::new(),
            in_flight: Vec::new(),
            cut: BTreeSet::new(),
            now: Duration::from_secs(1),
            incarnations: 0,
            begun: BTreeMap::new(),
        };
        (1..=HOSTS).for_each(|host| net.start(host));
        net
    }

    fn start(&mut self, host: u64) {
        // The low limit on names makes every new ID a reason to release the unused ones.
        let limits = Limits { batch: 3, names_per_peer: 16, ..Limits::default() };
        let mut registry = Registry::new(NodeId(host), limits);
        add_peers(&mut registry, 1..=HOSTS);
        self.incarnations += 1;
        registry.begin(self.incarnations);
        self.begun.insert(host, self.incarnations);
        let (table, local) = (Table::default(), BTreeMap::new());
        self.hosts.insert(host, Host { registry, table, local });
    }

    fn learned(&mut self, host: u64, mac: u64, port: u8) {
        let host = self.hosts.get_mut(&host).unwrap();
        let blue = domain(&mut host.registry, "blue");
        let port_id = port_id(&mut host.registry, &format!("p{port}"));
        // As in the FDB, relearning an existing entry causes no event.
        let key = ("blue".to_owned(), mac);
        if host.local.insert(mac, port) != Some(port) || host.table.0.contains_key(&key) {
            host.registry.learned(self.now, blue, mac, port_id);
        }
        host.follow();
    }

    fn registry(&mut self, host: u64) -> &mut Registry {
        &mut self.hosts.get_mut(&host).unwrap().registry
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Learned { host, mac, port } => self.learned(host, mac, port),
            Step::Gone { host, mac } => {
                let host = self.hosts.get_mut(&host).unwrap();
                let blue = domain(&mut host.registry, "blue");
                host.local.remove(&mac);
                host.registry.gone(self.now, blue, mac);
                host.follow();
            }
            Step::PortGone { host, port } => {
                let host = self.hosts.get_mut(&host).unwrap();
                let id = port_id(&mut host.registry, &format!("p{port}"));
                host.local.retain(|_, at| *at != port);
                host.registry.port_gone(id);
                host.follow();
            }
            Step::Restart { host } => self.start(host),
            Step::Send { from, to } => {
                let registry = &mut self.hosts.get_mut(&from).unwrap().registry;
                if let Some(macs) = registry.next(self.now, NodeId(to)) {
                    self.in_flight.push((from, to, macs, self.begun[&from]));
                }
            }
            Step::Arrive { which, stays, answered } if !self.in_flight.is_empty() => {
                let which = which % self.in_flight.len();
                let (from, to, ..) = self.in_flight[which];
                if self.cut.contains(&(from, to)) {
                    return;
                }
                let (from, to, macs, begun) = if stays {
                    self.in_flight[which].clone()
                } else {
                    self.in_flight.swap_remove(which)
                };
                let host = self.hosts.get_mut(&to).unwrap();
                let receipt = host.registry.receive(self.now, NodeId(from), &macs);
                host.follow();
                if self.begun[&from] != begun {
                    return;
                }
                let sender = &mut self.hosts.get_mut(&from).unwrap().registry;
                if answered && !self.cut.contains(&(to, from)) {
                    sender.acknowledged(NodeId(to), receipt);
                } else {
                    sender.failed(NodeId(to));
                }
            }
            Step::Lose { which } if !self.in_flight.is_empty() => {
                let which = which % self.in_flight.len();
                let (from, to, _, begun) = self.in_flight.swap_remove(which);
                if self.begun[&from] == begun {
                    self.hosts.get_mut(&from).unwrap().registry.failed(NodeId(to));
                }
            }
            Step::Arrive { .. } | Step::Lose { .. } => {}
            Step::Cut { from, to, cut: true } => {
                self.cut.insert((from, to));
            }
            Step::Cut { from, to, cut: false } => {
                self.cut.remove(&(from, to));
            }
            Step::Part { from, to, wholly: true } => self.registry(from).remove_peer(NodeId(to)),
            Step::Part { from, to, wholly: false } => {
                let now = self.now;
                self.registry(from).unshare(now, NodeId(to), &name("blue"));
            }
            Step::Rejoin { host } => add_peers(self.registry(host), 1..=HOSTS),
            Step::Pass { millis } => {
                self.now += Duration::from_millis(millis);
                for host in self.hosts.values_mut() {
                    host.registry.release_ids(self.now, []);
                }
            }
        }
    }

    /// Heals the network and exchanges messages until there are no more changes.
    fn settle(&mut self) {
        self.cut.clear();
        self.in_flight.clear();
        for from in 1..=HOSTS {
            self.step(&Step::Rejoin { host: from });
            for to in 1..=HOSTS {
                self.hosts.get_mut(&from).unwrap().registry.failed(NodeId(to));
            }
        }
        let mut quiet = 0;
        for _ in 0..20_000 {
            self.now += Duration::from_millis(150);
            let mut had_changes = false;
            for from in 1..=HOSTS {
                for to in 1..=HOSTS {
                    let sender = &mut self.hosts.get_mut(&from).unwrap().registry;
                    let Some(macs) = sender.next(self.now, NodeId(to)) else { continue };
                    had_changes |= !macs.groups.is_empty() || !macs.gone_ports.is_empty();
                    let host = self.hosts.get_mut(&to).unwrap();
                    let receipt = host.registry.receive(self.now, NodeId(from), &macs);
                    host.follow();
                    had_changes |= receipt.resync;
                    let sender = &mut self.hosts.get_mut(&from).unwrap().registry;
                    sender.acknowledged(NodeId(to), receipt);
                }
            }
            quiet = if had_changes { 0 } else { quiet + 1 };
            // Stay quiet for longer than the interval between digest checks.
            if quiet > 250 {
                return;
            }
        }
        panic!("they never agree");
    }

    /// Returns the owner of a MAC, asserting that all hosts agree on it.
    fn owner(&self, mac: u64) -> Option<u64> {
        let here: Vec<u64> = self
            .hosts
            .iter()
            .filter(|(_, host)| host.announces(mac))
            .map(|(host, _)| *host)
            .collect();
        assert!(here.len() <= 1, "{mac} is behind {here:?}");
        for (name, host) in &self.hosts {
            let seen = host.table.0.get(&("blue".to_owned(), mac)).map(|owner| owner.0);
            let wanted = here.first().copied().filter(|owner| owner != name);
            assert_eq!(seen, wanted, "{mac} as host {name} sees it");
        }
        here.first().copied()
    }
}

impl Host {
    fn follow(&mut self) {
        self.table.follow(&mut self.registry);
        for (_, mac) in self.table.0.keys() {
            self.local.remove(mac);
        }
    }

    fn announces(&self, mac: u64) -> bool {
        self.registry.own_macs().iter().any(|(_, record, _)| *record == mac)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn hosts_converge_on_the_newest_mac_event_despite_network_faults(
        steps in steps(),
        last in proptest::collection::vec((1..=HOSTS, any::<bool>()), usize::try_from(MACS).unwrap()),
    ) {
        let mut net = Net::new();
        for step in &steps {
            net.step(step);
        }
        net.settle();
        for mac in 1..=MACS {
            let owner = net.owner(mac * 2);
            let local: Vec<u64> = net
                .hosts
                .iter()
                .filter(|(_, host)| host.local.contains_key(&(mac * 2)))
                .map(|(host, _)| *host)
                .collect();
            prop_assert_eq!(owner.into_iter().collect::<Vec<_>>(), local, "where it was seen last");
        }
        // A new event supersedes all earlier ones, on whichever host it happens.
        for (mac, (host, stays)) in (1..=MACS).zip(&last) {
            net.learned(*host, mac * 2, 1);
            if !stays {
                net.step(&Step::Gone { host: *host, mac: mac * 2 });
            }
        }
        net.settle();
        for (mac, (host, stays)) in (1..=MACS).zip(&last) {
            let owner = net.owner(mac * 2);
            if *stays {
                prop_assert_eq!(owner, Some(*host));
            } else {
                prop_assert_ne!(owner, Some(*host), "it is gone there");
            }
        }
        // No state remains after all MACs are withdrawn.
        for host in 1..=HOSTS {
            for mac in 1..=MACS {
                net.step(&Step::Gone { host, mac: mac * 2 });
            }
        }
        net.settle();
        for host in net.hosts.values() {
            prop_assert_eq!(&host.table, &Table::default());
            prop_assert_eq!(host.registry.own_announcements(), 0);
        }
    }
}
