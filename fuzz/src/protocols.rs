//! Fuzzes the underlay's protocol state machines and neighbour learning.

use std::time::Duration;

use bridge_model::types::UnderlayId;
use protocols::underlay::{Action, Machine};

use crate::{fixture, records};

/// Maximum number of actions per event. More would mean that one frame can start a storm.
const ACTIONS_MAX: usize = 64;

/// Feeds (link and time, frame) records. No frame may cause a panic or unbounded sending, and every tick must clear the
/// timers that were due.
pub fn protocols(input: &[u8]) {
    let table = &fixture::compiled().tables.underlay;
    let mut now = Duration::ZERO;
    let mut machine = Machine::new(1);
    machine.configure(now, table, &vec![true; table.links.len()]);
    drain(&mut machine, table);
    for (first, frame) in records(input) {
        // The top three bits select the elapsed time, from zero to about 32 s.
        now += Duration::from_millis(u64::from(first >> 5).pow(5) * 2);
        if machine.due().is_some_and(|due| due <= now) {
            machine.tick(now);
            assert!(machine.due().is_none_or(|due| due > now), "a tick settles what was due");
            drain(&mut machine, table);
        }
        let links = u16::try_from(table.links.len()).unwrap_or(1);
        machine.frame(now, UnderlayId(u16::from(first & 31) % links), frame);
        drain(&mut machine, table);
    }
}

fn drain(machine: &mut Machine, table: &bridge_model::compile::UnderlayTable) {
    let mut actions = 0;
    while let Some(action) = machine.poll() {
        actions += 1;
        assert!(actions <= ACTIONS_MAX, "an avalanche: {action:?}");
        if let Action::Send { link, frame } = action {
            let link = table.links.get(link.index());
            assert!(link.is_some_and(|link| frame.len() <= usize::from(link.mtu) + 14));
        }
    }
}
