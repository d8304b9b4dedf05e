//! Numbered frames between VMs and a server, the switch between the trunks, and the record of received copies.

use std::collections::BTreeMap;

use bridge_model::types::VlanId;

use crate::site::{HOSTS, VTEPS};

/// The server's MAC. Simulated MACs are one byte; each VLAN has the server, and [`VMS`] VMs on each host.
pub(crate) const SERVER: u8 = 0xf0;
pub(crate) const BROADCAST: u8 = 0xff;
const VMS: u8 = 3;
/// The location index of the server. A VM's location is the index of its host.
pub(crate) const FABRIC: usize = HOSTS;

pub(crate) fn vms(host: usize) -> std::ops::Range<u8> {
    let first = u8::try_from(host).unwrap() * 16;
    first..first + VMS
}

/// The location of an end host that never moves.
pub(crate) fn location(mac: u8) -> usize {
    Some(usize::from(mac / 16)).filter(|at| *at < VTEPS.end).unwrap_or(FABRIC)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Frame {
    pub(crate) vlan: usize,
    pub(crate) source: u8,
    pub(crate) destination: u8,
    /// The frame's sequence number; 0 for an announcement.
    pub(crate) number: u32,
}

impl Frame {
    pub(crate) const fn announcement(vlan: usize, source: u8) -> Self {
        Self { vlan, source, destination: BROADCAST, number: 0 }
    }

    pub(crate) fn to_bytes(self, tag: Option<VlanId>) -> Vec<u8> {
        let address = |mac| [if mac == BROADCAST { 0xff } else { 2 }, 0, 0, 0, 0, mac];
        let tag = tag.into_iter().flat_map(|vid| [[0x81, 0], vid.get().to_be_bytes()]).flatten();
        let addresses = [self.destination, self.source].into_iter().flat_map(address);
        let payload =
            self.number.to_be_bytes().into_iter().chain([u8::try_from(self.vlan).unwrap()]);
        addresses
            .chain(tag)
            .chain(if self.number == 0 { [0x80, 0x35] } else { [0x88, 0xb5] })
            .chain(payload)
            .collect()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        let [number @ .., vlan] = *bytes.last_chunk::<5>().unwrap();
        let number = u32::from_be_bytes(number);
        Self { vlan: vlan.into(), source: bytes[11], destination: bytes[5], number }
    }
}

/// A switch whose entries never age. Its port numbers are location indices.
#[derive(Debug, Default)]
pub(crate) struct Switch {
    macs: BTreeMap<(usize, u8), usize>,
}

impl Switch {
    /// Learns the source, and returns the port of the destination; `None` if the frame is flooded.
    pub(crate) fn learn_and_look_up(&mut self, from: usize, frame: Frame) -> Option<usize> {
        self.macs.insert((frame.vlan, frame.source), from);
        self.port_of(frame.vlan, frame.destination)
    }

    pub(crate) fn port_of(&self, vlan: usize, mac: u8) -> Option<usize> {
        self.macs.get(&(vlan, mac)).copied()
    }

    pub(crate) fn lose_carrier(&mut self, port: usize) {
        self.macs.retain(|_, known| *known != port);
    }
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Sent {
    pub(crate) frame: Frame,
    pub(crate) at: u64,
    /// The locations of the source and the destination.
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// The frame belongs to the check of silent hosts, which alone judges its loss.
    pub(crate) is_apart: bool,
    /// A switch or a VTEP has flooded the frame, although it is unicast.
    pub(crate) is_flooded: bool,
    pub(crate) is_relayed: bool,
    /// It was sent while the hosts of an MLAG did not all hear each other serve it.
    pub(crate) is_unmerged: bool,
    /// The number of copies that each location has had, including the sender's own.
    pub(crate) copies: [u8; VTEPS.end],
}

/// The record of every numbered frame that was sent.
#[derive(Debug, Default)]
pub(crate) struct Ledger(pub(crate) Vec<Sent>);

impl Ledger {
    /// Records a frame between two end hosts, each given by its MAC and location.
    pub(crate) fn number(
        &mut self,
        at: u64,
        vlan: usize,
        (source, from): (u8, usize),
        (destination, to): (u8, usize),
    ) -> Frame {
        let number = u32::try_from(self.0.len()).unwrap() + 1;
        let frame = Frame { vlan, source, destination, number };
        let mut copies = [0; VTEPS.end];
        copies[from] = u8::from(destination == BROADCAST);
        self.0.push(Sent {
            frame,
            at,
            from,
            to,
            is_apart: false,
            is_flooded: false,
            is_relayed: false,
            is_unmerged: false,
            copies,
        });
        frame
    }

    /// Whether a frame has arrived three times. That proves a loop, so the frame need not circulate any longer.
    pub(crate) fn is_looping(&self, frame: Frame) -> bool {
        frame.number > 0
            && self.0[frame.number as usize - 1].copies.iter().any(|copies| *copies > 2)
    }

    /// Changes the record of a frame. Announcements have none.
    pub(crate) fn update(&mut self, frame: Frame, change: impl FnOnce(&mut Sent)) {
        if let Some(index) = frame.number.checked_sub(1) {
            change(&mut self.0[index as usize]);
        }
    }

    /// Records that the first switch or VTEP on a frame's way knows no port for it.
    pub(crate) fn flood(&mut self, frame: Frame) {
        self.update(frame, |sent| sent.is_flooded = frame.destination != BROADCAST);
    }

    pub(crate) fn arrive(&mut self, at: usize, frame: Frame) {
        self.update(frame, |sent| {
            if frame.destination == BROADCAST || sent.to == at {
                sent.copies[at] = sent.copies[at].saturating_add(1);
            }
        });
    }
}
