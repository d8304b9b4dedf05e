//! The copy of the database, indexed so that a change costs only the rows that it touches.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use bridge_model::text::Quoted;
use bridge_model::types::{IndividualMac, MacAddr};
use fabric::RemoteMac;

use crate::Error;
use crate::message::{
    Locator, LocatorSet, LogicalSwitch, Multicast, PhysicalPort, PhysicalSwitch, Reference, Rows,
    Tables, Unicast, Uuid,
};

/// Maximum number of rows plus flood list entries.
pub(crate) const MAX_ENTRIES: usize = 1_000_000;

#[derive(Debug, Default)]
pub(crate) struct Replica {
    pub has_global: bool,
    pub physical_switches: BTreeMap<Uuid, PhysicalSwitch>,
    pub ports: BTreeMap<Uuid, PhysicalPort>,
    pub logical_switches: BTreeMap<Uuid, LogicalSwitch>,
    /// Remote MACs and VTEPs by logical switch. Empty entries are removed.
    pub remotes: BTreeMap<Uuid, Remotes>,
    /// The error of each ignored row.
    pub invalid: BTreeMap<Uuid, String>,
    /// MACs that a logical switch has behind several VTEPs.
    pub duplicates: BTreeSet<(Uuid, IndividualMac)>,
    locators: BTreeMap<Uuid, Locator>,
    locator_sets: BTreeMap<Uuid, LocatorSet>,
    unicast: BTreeMap<Uuid, (Uuid, IndividualMac)>,
    multicast: BTreeMap<Uuid, (Uuid, Vec<Ipv4Addr>)>,
    flood_entry_count: usize,
}

/// The remote MACs and VTEPs of one logical switch.
#[derive(Debug, Default)]
pub(crate) struct Remotes {
    /// The VTEP and optional IP address of each unicast row, keyed by MAC and row UUID.
    macs: BTreeMap<(IndividualMac, Uuid), (Ipv4Addr, Option<IpAddr>)>,
    /// Number of rows that name each VTEP. Unicast rows count too, as not every controller writes flood lists.
    vteps: BTreeMap<Ipv4Addr, usize>,
}

impl Remotes {
    pub(crate) fn vteps(&self) -> impl Iterator<Item = IpAddr> {
        self.vteps.keys().copied().map(IpAddr::V4)
    }

    pub(crate) fn macs(&self) -> impl Iterator<Item = IndividualMac> {
        self.macs.keys().map(|(mac, _)| *mac)
    }

    /// Returns the location of a MAC. If its rows name several VTEPs, the lowest address is used, so that all gateways
    /// agree.
    pub(crate) fn locate(&self, mac: IndividualMac) -> Option<RemoteMac> {
        let vtep = self.rows(mac).map(|(vtep, _)| vtep).min()?;
        let ips = self.rows(mac).filter_map(|(_, ip)| ip).collect();
        Some(RemoteMac { vteps: vec![vtep.into()], ips })
    }

    fn rows(&self, mac: IndividualMac) -> impl Iterator<Item = (Ipv4Addr, Option<IpAddr>)> {
        self.macs.range((mac, Uuid(0))..=(mac, Uuid(u128::MAX))).map(|(_, row)| *row)
    }

    fn is_duplicate(&self, mac: IndividualMac) -> bool {
        let mut vteps = self.rows(mac).map(|(vtep, _)| vtep);
        vteps.next().is_some_and(|first| vteps.any(|other| other != first))
    }

    fn retain(&mut self, vtep: Ipv4Addr) {
        *self.vteps.entry(vtep).or_default() += 1;
    }

    fn release(&mut self, vtep: Ipv4Addr) {
        if let Some(count @ 2..) = self.vteps.remove(&vtep) {
            self.vteps.insert(vtep, count - 1);
        }
    }
}

/// The parts of the replica that an update changed.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// Whether a switch or a port changed.
    pub has_switches: bool,
    /// The logical switches whose VTEPs may have changed, each with its possibly changed MACs.
    pub remotes: BTreeMap<Uuid, BTreeSet<IndividualMac>>,
}

impl Replica {
    /// Applies table updates. After an error the replica is incomplete and must be dropped.
    pub(crate) fn apply(&mut self, tables: Tables) -> Result<Changes, Error> {
        if !tables.global.is_empty() {
            self.has_global = tables.global.values().any(|row| row.new.is_some());
        }
        let has_switches = store(&mut self.physical_switches, tables.physical_switches)
            | store(&mut self.ports, tables.ports)
            | store(&mut self.logical_switches, tables.logical_switches);
        let mut changes = Changes { has_switches, ..Changes::default() };
        // Locator columns are immutable, so the rows that refer to them are resolved only once.
        store(&mut self.locators, tables.locators);
        store(&mut self.locator_sets, tables.locator_sets);
        for (uuid, row) in tables.unicast {
            self.set_unicast(uuid, row.new, &mut changes);
        }
        self.check_size()?;
        for (uuid, row) in tables.multicast {
            self.set_multicast(uuid, row.new, &mut changes);
            self.check_size()?;
        }
        for (switch, macs) in &changes.remotes {
            let remotes = self.remotes.entry(*switch).or_default();
            for mac in macs {
                if remotes.is_duplicate(*mac) {
                    self.duplicates.insert((*switch, *mac));
                } else {
                    self.duplicates.remove(&(*switch, *mac));
                }
            }
            if remotes.vteps.is_empty() {
                self.remotes.remove(switch);
            }
        }
        Ok(changes)
    }

    pub(crate) fn logical_switches_by_name(&self) -> BTreeMap<&str, (Uuid, &LogicalSwitch)> {
        self.logical_switches.iter().map(|(uuid, row)| (row.name.as_str(), (*uuid, row))).collect()
    }

    fn set_unicast(&mut self, uuid: Uuid, row: Option<Unicast>, changes: &mut Changes) {
        self.invalid.remove(&uuid);
        if let Some((switch, mac)) = self.unicast.remove(&uuid)
            && let Some(remotes) = self.remotes.get_mut(&switch)
            && let Some((vtep, _)) = remotes.macs.remove(&(mac, uuid))
        {
            remotes.release(vtep);
            changes.remotes.entry(switch).or_default().insert(mac);
        }
        let Some(row) = row else { return };
        match (parse_mac(&row.mac), self.vtep(&row.locator)) {
            (Ok(mac), Ok(vtep)) => {
                let switch = row.logical_switch.value;
                let remotes = self.remotes.entry(switch).or_default();
                remotes.macs.insert((mac, uuid), (vtep, row.ipaddr.parse().ok()));
                remotes.retain(vtep);
                self.unicast.insert(uuid, (switch, mac));
                changes.remotes.entry(switch).or_default().insert(mac);
            }
            (Err(fault), _) | (_, Err(fault)) => _ = self.invalid.insert(uuid, fault),
        }
    }

    fn set_multicast(&mut self, uuid: Uuid, row: Option<Multicast>, changes: &mut Changes) {
        self.invalid.remove(&uuid);
        if let Some((switch, vteps)) = self.multicast.remove(&uuid) {
            self.flood_entry_count -= vteps.len();
            let remotes = self.remotes.entry(switch).or_default();
            for vtep in vteps {
                remotes.release(vtep);
            }
            changes.remotes.entry(switch).or_default();
        }
        let Some(row) = row else { return };
        let (switch, mut vteps) = (row.logical_switch.value, Vec::new());
        let set = self.locator_sets.get(&row.locator_set.value);
        for locator in set.into_iter().flat_map(|set| set.locators.as_slice()) {
            match self.vtep(locator) {
                Ok(vtep) => {
                    self.remotes.entry(switch).or_default().retain(vtep);
                    vteps.push(vtep);
                }
                Err(fault) => _ = self.invalid.insert(uuid, fault),
            }
        }
        self.flood_entry_count += vteps.len();
        self.multicast.insert(uuid, (switch, vteps));
        changes.remotes.entry(switch).or_default();
    }

    fn vtep(&self, locator: &Reference) -> Result<Ipv4Addr, String> {
        let text = self.locators.get(&locator.value).map_or("", |locator| &locator.dst_ip);
        text.parse().map_err(|_| format!("{} is no IPv4 address", Quoted(text)))
    }

    fn check_size(&self) -> Result<(), Error> {
        let count = self.physical_switches.len()
            + self.ports.len()
            + self.logical_switches.len()
            + self.locators.len()
            + self.locator_sets.len()
            + self.unicast.len()
            + self.multicast.len()
            + self.invalid.len()
            + self.flood_entry_count;
        if count > MAX_ENTRIES { Err(Error::TooLarge) } else { Ok(()) }
    }
}

/// Applies row updates to a table. Returns whether there were any.
fn store<T>(table: &mut BTreeMap<Uuid, T>, rows: Rows<T>) -> bool {
    let has_rows = !rows.is_empty();
    for (uuid, row) in rows {
        match row.new {
            Some(new) => table.insert(uuid, new),
            None => table.remove(&uuid),
        };
    }
    has_rows
}

fn parse_mac(text: &str) -> Result<IndividualMac, String> {
    let mac = text.parse::<MacAddr>().ok().and_then(|mac| mac.try_into().ok());
    mac.ok_or_else(|| format!("{} is no unicast MAC", Quoted(text)))
}
