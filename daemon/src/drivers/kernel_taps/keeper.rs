//! Decides which addresses a new tap gets back, and when. Does no I/O.
//!
//! `ip address add` fails if the address exists, and systemd stops a service whose `ExecStartPost` fails. So Sluice is
//! never the first to assign an address, and it restores one only after a script has had time to add it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::types::Name;
use ipnet::IpNet;

/// Time that scripts have to configure a new tap before its addresses are restored.
const GRACE: Duration = Duration::from_secs(3);

/// An open tap, with addresses that the site gives to its underlay link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tap {
    /// The name in the node file.
    pub(super) name: Name,
    /// The kernel's interface index, which changes when the tap is created again.
    pub(super) index: u32,
    pub(super) addresses: Vec<IpNet>,
}

/// The record of the taps' addresses, and the timers for restoring them.
#[derive(Debug)]
pub(super) struct Keeper {
    /// The site addresses that each tap has had, in this run or an earlier one.
    recorded: BTreeSet<(Name, IpNet)>,
    /// The end of each open tap's grace period, by interface index. `None` once the tap has been restored.
    deadlines: BTreeMap<u32, Option<Duration>>,
}

impl Keeper {
    /// Parses the output of [`Self::to_text`]. Skips damaged lines.
    pub(super) fn parse(text: &str) -> Self {
        let entry = |line: &str| -> Option<(Name, IpNet)> {
            let (name, address) = line.split_once(' ')?;
            Some((name.parse().ok()?, address.parse().ok()?))
        };
        Self { recorded: text.lines().filter_map(entry).collect(), deadlines: BTreeMap::new() }
    }

    /// Returns the record, with a tap's name and one address on each line.
    pub(super) fn to_text(&self) -> String {
        let lines = self.recorded.iter().map(|(name, address)| format!("{name} {address}\n"));
        lines.collect::<Vec<_>>().concat()
    }

    /// Returns the taps whose grace period has just ended, each with only the addresses to restore.
    pub(super) fn take_due(&mut self, now: Duration, taps: &[Tap]) -> Vec<Tap> {
        self.deadlines.retain(|index, _| taps.iter().any(|tap| tap.index == *index));
        let mut due = Vec::new();
        for tap in taps {
            let deadline = self.deadlines.entry(tap.index).or_insert(Some(now + GRACE));
            if deadline.take_if(|end| *end <= now).is_some() {
                let mut restored = tap.clone();
                restored.addresses.retain(|address| self.is_recorded(tap, *address));
                due.push(restored);
            }
        }
        due
    }

    /// Whether [`Self::record`] could find a new address.
    pub(super) fn has_unrecorded(&self, taps: &[Tap]) -> bool {
        taps.iter().any(|tap| tap.addresses.iter().any(|address| !self.is_recorded(tap, *address)))
    }

    /// Records the taps' addresses that are among the kernel's, which `assigned` lists with their interface indexes.
    /// Returns true if the record has changed.
    pub(super) fn record(&mut self, taps: &[Tap], assigned: &[(u32, IpNet)]) -> bool {
        let before = self.recorded.len();
        for tap in taps {
            for &address in &tap.addresses {
                if assigned.contains(&(tap.index, address)) {
                    self.recorded.insert((tap.name.clone(), address));
                }
            }
        }
        self.recorded.len() > before
    }

    fn is_recorded(&self, tap: &Tap, address: IpNet) -> bool {
        self.recorded.contains(&(tap.name.clone(), address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const V4: &str = "192.0.2.1/24";
    const V6: &str = "2001:db8::1/64";
    const BOTH: &str = "tap0 192.0.2.1/24\ntap0 2001:db8::1/64\n";

    fn net(text: &str) -> IpNet {
        text.parse().unwrap()
    }

    fn tap0(index: u32, addresses: &[&str]) -> Vec<Tap> {
        let addresses = addresses.iter().copied().map(net).collect();
        vec![Tap { name: "tap0".parse().unwrap(), index, addresses }]
    }

    /// Returns the taps to restore at the end of a grace period that begins at `start`.
    fn after_grace(keeper: &mut Keeper, start: Duration, taps: &[Tap]) -> Vec<Tap> {
        assert!(keeper.take_due(start, taps).is_empty());
        let almost = GRACE.saturating_sub(Duration::from_nanos(1));
        assert!(keeper.take_due(start + almost, taps).is_empty());
        keeper.take_due(start + GRACE, taps)
    }

    #[test]
    fn addresses_are_restored_once_for_each_new_tap() {
        let mut keeper = Keeper::parse(BOTH);
        let (first, second) = (tap0(4, &[V4, V6]), tap0(5, &[V4, V6]));
        assert_eq!(after_grace(&mut keeper, Duration::ZERO, &first), first);
        assert!(keeper.take_due(GRACE * 2, &first).is_empty());
        assert_eq!(after_grace(&mut keeper, GRACE * 3, &second), second);
    }

    #[test]
    fn address_is_restored_only_if_the_tap_had_it_and_the_site_still_gives_it() {
        let mut keeper = Keeper::parse(&format!("{BOTH}tap1 192.0.2.2/24\n"));
        let taps = tap0(4, &["192.0.2.2/24", V6]);
        assert_eq!(after_grace(&mut keeper, Duration::ZERO, &taps), tap0(4, &[V6]));
    }

    #[test]
    fn only_site_addresses_on_the_tap_itself_are_recorded() {
        let (mut keeper, taps) = (Keeper::parse(""), tap0(4, &[V4, V6]));
        let others = [(1, net(V4)), (4, net("192.0.2.1/32")), (4, net("198.51.100.1/32"))];
        assert!(!keeper.record(&taps, &others));
        assert!(keeper.record(&taps, &[(4, net(V4))]));
        assert!(!keeper.record(&taps, &[(4, net(V4))]));
        assert!(keeper.has_unrecorded(&taps));
        assert!(keeper.record(&taps, &[(4, net(V6))]));
        assert!(!keeper.has_unrecorded(&taps));
        assert_eq!(keeper.to_text(), BOTH);
    }

    #[test]
    fn damaged_lines_of_the_record_are_skipped() {
        assert_eq!(Keeper::parse(&format!("\0\0\n{BOTH}tap0 192.0.")).to_text(), BOTH);
    }
}
