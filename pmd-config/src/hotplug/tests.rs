use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::node::NodeFile;
use crate::probe::tests::FakeHost;

const NOW: Duration = Duration::from_secs(100);
const FIRST: InterfaceId = InterfaceId(0);
const SECOND: InterfaceId = InterfaceId(1);

fn interface(name: &str, keys: &str) -> Interface {
    let text = format!("[interfaces.{name}]\n{keys}");
    NodeFile::parse("sluice.toml", &text).unwrap().interfaces.remove(0)
}

fn null(name: &str) -> Interface {
    interface(name, "kind = \"null\"")
}

fn vm(name: &str) -> Interface {
    interface(name, &format!("kind = \"vhost-user\"\nsocket = \"/run/{name}\""))
}

fn assign(id: InterfaceId, interface: Interface) -> Action {
    Action::Assign(id, Box::new(interface))
}

/// Returns slots in which all of `interfaces` are open.
fn running(interfaces: &[Interface]) -> Slots {
    let mut slots = Slots::new(interfaces);
    for id in ids().take(interfaces.len()) {
        assert_eq!(slots.opened(Duration::ZERO, id), Verdict::Current);
    }
    slots
}

/// Advances `now` until the only interface is retried, and returns the elapsed milliseconds.
fn next_try(slots: &mut Slots, now: &mut Duration) -> u32 {
    let mut waited = 0;
    while slots.due(*now, Lane::Ethdev).is_empty() {
        *now += Duration::from_millis(1);
        waited += 1;
        assert!(waited < 60_000, "it is never tried again");
    }
    waited
}

#[test]
fn unchanged_interface_is_untouched_when_list_is_reordered() {
    let mut slots = running(&[null("a"), null("b")]);

    let (request, actions) = slots.set_wanted(NOW, &[null("c"), null("b"), null("a")]);

    assert_eq!(actions, [assign(InterfaceId(2), null("c"))]);
    assert_eq!(slots.due(NOW, Lane::Ethdev), [(InterfaceId(2), null("c"))]);
    assert!(slots.is_pending(request));
    assert_eq!(slots.failed(NOW, InterfaceId(2), OpenFailure::Unusable), Verdict::Current);
    assert!(!slots.is_pending(request), "the answer waits for the first try only");
}

#[test]
fn a_changed_interface_keeps_its_slot_and_is_closed_before_it_is_opened() {
    let mut slots = running(&[null("a"), null("b")]);
    let smaller = Interface { mtu: 1400, ..null("a") };
    let wanted = [smaller.clone(), vm("c")];
    let names = |name: &str| vec![name.parse().unwrap()];
    assert_eq!(
        slots.difference(&wanted),
        Difference { added: names("c"), changed: names("a"), removed: names("b") }
    );

    let (_, actions) = slots.set_wanted(NOW, &wanted);

    assert_eq!(actions[..2], [Action::Close(FIRST), assign(FIRST, smaller.clone())]);
    assert_eq!(actions[2..4], [Action::Close(SECOND), Action::Vacate(SECOND)]);
    assert_eq!(slots.due(NOW, Lane::Other), [(InterfaceId(2), vm("c"))], "a VM does not wait");
    slots.closed(NOW, FIRST);
    assert_eq!(slots.due(NOW, Lane::Ethdev), []);
    slots.closed(NOW, SECOND);
    assert_eq!(slots.due(NOW, Lane::Ethdev), [(FIRST, smaller)]);
}

#[test]
fn slot_is_reused_only_after_device_closes_and_workers_switch_tables() {
    let mut slots = running(&[null("a")]);
    slots.set_wanted(NOW, &[]);
    assert_eq!(slots.settled(NOW), []);
    slots.closed(NOW, FIRST);

    assert_eq!(slots.set_wanted(NOW, &[null("b")]).1, [assign(SECOND, null("b"))]);
    assert_eq!(slots.settled(NOW), [Action::Forget(FIRST)]);
    assert_eq!(slots.set_wanted(NOW, &[null("b"), null("c")]).1, [assign(FIRST, null("c"))]);
}

#[test]
fn new_interface_on_full_host_waits_for_vacated_slot() {
    let template = vm("v");
    let named = |n| Interface { name: format!("v{n}").parse().unwrap(), ..template.clone() };
    let all: Vec<Interface> = (0..=MAX_INTERFACES).map(named).collect();
    let mut slots = running(&all[..MAX_INTERFACES]);

    let (request, actions) = slots.set_wanted(NOW, &all[1..]);

    assert_eq!(actions, [Action::Close(FIRST), Action::Vacate(FIRST)]);
    slots.closed(NOW, FIRST);
    assert!(slots.is_pending(request));
    assert_eq!(slots.settled(NOW), [Action::Forget(FIRST), assign(FIRST, named(MAX_INTERFACES))]);
}

#[test]
fn retry_backoff_doubles_up_to_limit() {
    let cases = [
        (OpenFailure::Unusable, [100, 200, 400, 800, 1600, 2000, 2000, 2000, 2000]),
        (OpenFailure::Refused, [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]),
    ];
    for (failure, expected) in cases {
        let (mut slots, mut now) = (Slots::new(&[null("a")]), NOW);
        let pauses = expected.map(|_| {
            assert_eq!(slots.failed(now, FIRST, failure), Verdict::Current);
            next_try(&mut slots, &mut now)
        });
        assert_eq!(pauses, expected);
        assert_eq!(failure.backoff(u32::MAX), failure.backoff(20));
    }
}

#[test]
fn flapping_device_backs_off_until_stable() {
    let (mut slots, mut now) = (running(&[null("a")]), Duration::ZERO);
    let almost = STABLE.saturating_sub(Duration::from_millis(1));

    let pauses = [Duration::ZERO, almost, almost, STABLE].map(|lasts| {
        now += lasts;
        assert_eq!(slots.vanished(now, FIRST), Some(Action::Close(FIRST)));
        slots.closed(now, FIRST);
        let pause = next_try(&mut slots, &mut now);
        assert_eq!(slots.opened(now, FIRST), Verdict::Current);
        pause
    });

    assert_eq!(pauses, [100, 200, 400, 100]);
}

#[test]
fn device_removed_while_opening_is_closed_unused() {
    let mut slots = Slots::new(&[null("a")]);
    let (request, actions) = slots.set_wanted(NOW, &[]);
    assert_eq!(actions, [Action::Vacate(FIRST)]);

    assert_eq!(slots.opened(NOW, FIRST), Verdict::Outdated);

    assert!(slots.is_pending(request));
    slots.closed(NOW, FIRST);
    assert!(!slots.is_pending(request));
}

/// Returns the error, if any, of adding `more` to a host with one null interface and ordinary memory.
fn refusal(more: &[Interface]) -> Option<String> {
    let node = NodeFile::parse("sluice.toml", "[interfaces.old]\nkind = \"null\"").unwrap();
    let plan = crate::check::at_start(&node, &FakeHost::bare().probe()).unwrap();
    let wanted = [more, node.interfaces.as_slice()].concat();
    let difference = Slots::new(&node.interfaces).difference(&wanted);
    admit(&plan, &wanted, &difference).err().map(|refusal| refusal.to_string())
}

#[test]
fn limit_error_names_the_added_interface() {
    let many = |count: usize, one: Interface| -> Vec<Interface> {
        let named = |n| Interface { name: format!("n{n}").parse().unwrap(), ..one.clone() };
        (1..=count).map(named).collect()
    };
    let with_mtu = |mtu| vec![Interface { mtu, ..vm("big") }];
    let ring = interface("r", "kind = \"ring\"");
    let veth = interface("v", "kind = \"af_packet\"");
    let cases = [
        (many(2047, veth.clone()), many(2048, veth), "interface n2048: a host has at most 2048"),
        (many(31, null("n")), many(32, null("n")), "interface n32: it needs a DPDK port"),
        (with_mtu(1946), with_mtu(1947), "interface big: mtu 1947 is more than the 1946"),
        (many(4, ring.clone()), many(5, ring), "interface n5: there are no spare packet buffers"),
    ];
    for (fits, past, expected) in cases {
        assert_eq!(refusal(&fits), None);
        let refusal = refusal(&past).unwrap();
        assert!(refusal.starts_with(expected), "{refusal}");
    }
    let nic = interface("eth1", "kind = \"pci\"\naddress = \"3b:00.0\"");
    assert!(refusal(&[nic]).unwrap().starts_with("interface eth1: a NIC needs hugepages"));
}

/// Model of the daemon: the actions that it has received, and the outcomes that it has yet to report.
#[derive(Default)]
struct Daemon {
    slots: Slots,
    now: Duration,
    assigned: BTreeMap<InterfaceId, Interface>,
    opening: BTreeMap<InterfaceId, Interface>,
    open: BTreeMap<InterfaceId, Interface>,
    closing: BTreeSet<InterfaceId>,
    /// Slots that are vacated, but may still be in a worker's tables.
    remembered: BTreeSet<InterfaceId>,
}

impl Daemon {
    fn execute(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Close(id) => {
                    assert!(self.open.remove(&id).is_some() && self.closing.insert(id));
                }
                Action::Assign(id, interface) => {
                    assert!(!self.remembered.contains(&id) && !self.open.contains_key(&id));
                    self.assigned.insert(id, *interface);
                }
                Action::Vacate(id) => {
                    assert!(self.assigned.remove(&id).is_some() && self.remembered.insert(id));
                }
                Action::Forget(id) => assert!(self.remembered.remove(&id) && !self.has_device(id)),
            }
        }
    }

    fn has_device(&self, id: InterfaceId) -> bool {
        self.opening.contains_key(&id) || self.open.contains_key(&id) || self.closing.contains(&id)
    }

    fn step(&mut self, step: u8) {
        let now = self.now;
        match step {
            0 => {
                self.now += Duration::from_secs(10);
                for lane in [Lane::Ethdev, Lane::Other] {
                    for (id, interface) in self.slots.due(self.now, lane) {
                        assert!(!self.has_device(id));
                        self.opening.insert(id, interface);
                    }
                }
            }
            1 => {
                let Some((id, interface)) = self.opening.pop_first() else { return };
                if self.slots.opened(now, id) == Verdict::Current {
                    assert_eq!(self.assigned.get(&id), Some(&interface));
                    self.open.insert(id, interface);
                } else {
                    self.closing.insert(id);
                }
            }
            2 => self.closing.pop_first().into_iter().for_each(|id| self.slots.closed(now, id)),
            3 => {
                let actions = self.slots.settled(now);
                self.execute(actions);
            }
            4 => {
                let Some((id, _)) = self.opening.pop_last() else { return };
                let _ = self.slots.failed(now, id, OpenFailure::Refused);
            }
            _ => {
                let first = self.open.keys().next().copied();
                let action = first.and_then(|id| self.slots.vanished(now, id));
                self.execute(action.into_iter().collect());
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn any_event_order_keeps_one_device_per_slot_and_converges(
        rounds in prop::collection::vec(
            (prop::collection::btree_map(0..5_u8, any::<bool>(), 0..5), prop::collection::vec(0..6_u8, 0..12)),
            1..8,
        ),
    ) {
        let (mut daemon, mut wanted) = (Daemon::default(), Vec::new());
        let mut last = Request::default();
        for (set, steps) in rounds {
            let one = |(n, is_vm)| if is_vm { vm(&format!("i{n}")) } else { null(&format!("i{n}")) };
            wanted = set.into_iter().map(one).collect();
            let (request, actions) = daemon.slots.set_wanted(daemon.now, &wanted);
            daemon.execute(actions);
            last = request;
            for step in steps {
                daemon.step(step);
            }
        }
        for step in (0..4).cycle().take(400) {
            daemon.step(step);
        }
        let mut open: Vec<Interface> = daemon.open.into_values().collect();
        open.sort_by(|a, b| a.name.cmp(&b.name));
        prop_assert_eq!(open, wanted);
        prop_assert!(daemon.remembered.is_empty() && !daemon.slots.is_pending(last));
    }
}
