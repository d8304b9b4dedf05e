//! The LLDP frames that a gateway sends.

use super::ETHER_TYPE;
use crate::ethernet::{self, MIN_FRAME_LEN};
use crate::reserved;
use crate::types::{MacAddr, VlanId};

const END: u8 = 0;
const CHASSIS_ID: u8 = 1;
const PORT_ID: u8 = 2;
const TIME_TO_LIVE: u8 = 3;
const PORT_DESCRIPTION: u8 = 4;
const SYSTEM_NAME: u8 = 5;
const SYSTEM_DESCRIPTION: u8 = 6;
const CAPABILITIES: u8 = 7;
const ORGANIZATION: u8 = 127;

const CHASSIS_IS_MAC: u8 = 4;
const PORT_IS_INTERFACE_NAME: u8 = 5;
/// Capabilities TLV value: bridge, both supported and enabled.
const BRIDGE: [u8; 4] = [0, 4, 0, 4];
/// OUI and subtype of the port VLAN ID TLV (IEEE 802.1Q annex D).
const PORT_VLAN_ID: [u8; 4] = [0x00, 0x80, 0xc2, 1];
const VLAN_NAME: [u8; 4] = [0x00, 0x80, 0xc2, 3];
/// OUI and subtype of the IEEE 802.3 link aggregation TLV. Its IEEE 802.1 successor is equivalent, but lldpd 1.0 does
/// not read it.
const LINK_AGGREGATION: [u8; 4] = [0x00, 0x12, 0x0f, 3];
/// Aggregation status: capable and currently aggregated.
const AGGREGATED: u8 = 3;

const TEXT_MAX_LEN: usize = 255;
const VLAN_NAME_MAX_LEN: usize = 32;
const TLV_HEADER_LEN: usize = 2;

/// A VLAN for the LLDP VLAN name TLV.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedVlan {
    pub vid: VlanId,
    /// The VLAN's name, truncated to 32 bytes when sent.
    pub name: String,
}

/// The contents of one link's LLDP advertisement. Texts are truncated to 255 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertisement {
    /// The source address of the frames.
    pub source: MacAddr,
    /// The chassis ID, the same on every link of the host.
    pub chassis: MacAddr,
    /// The port ID: the name of the interface.
    pub port: String,
    /// The port's description.
    pub port_description: String,
    /// The host's name.
    pub system_name: String,
    /// Description of the software on the host.
    pub system_description: String,
    /// The VLAN of untagged frames.
    pub native: Option<VlanId>,
    /// The number of the LAG that the link belongs to.
    pub lag: Option<u32>,
    /// The VLANs to advertise. Trailing ones that do not fit into the frame are omitted.
    pub vlans: Vec<NamedVlan>,
    /// Maximum payload length in bytes.
    pub max_len: usize,
}

impl Advertisement {
    /// Builds the frame, with a time to live of `seconds`.
    pub fn frame(&self, seconds: u16) -> Vec<u8> {
        let mut pdu = self.mandatory(seconds);
        put(&mut pdu, PORT_DESCRIPTION, &[truncate(&self.port_description, TEXT_MAX_LEN)]);
        put(&mut pdu, SYSTEM_NAME, &[truncate(&self.system_name, TEXT_MAX_LEN)]);
        put(&mut pdu, SYSTEM_DESCRIPTION, &[truncate(&self.system_description, TEXT_MAX_LEN)]);
        put(&mut pdu, CAPABILITIES, &[&BRIDGE]);
        if let Some(lag) = self.lag {
            put(&mut pdu, ORGANIZATION, &[&LINK_AGGREGATION, &[AGGREGATED], &lag.to_be_bytes()]);
        }
        if let Some(vid) = self.native {
            put(&mut pdu, ORGANIZATION, &[&PORT_VLAN_ID, &vid.get().to_be_bytes()]);
        }
        for NamedVlan { vid, name } in &self.vlans {
            let (before, name) = (pdu.len(), truncate(name, VLAN_NAME_MAX_LEN));
            let len = u8::try_from(name.len()).unwrap_or_default();
            put(&mut pdu, ORGANIZATION, &[&VLAN_NAME, &vid.get().to_be_bytes(), &[len], name]);
            if pdu.len() + TLV_HEADER_LEN > self.max_len {
                pdu.truncate(before);
                break;
            }
        }
        self.finish(pdu)
    }

    /// Builds a shutdown LLDPDU, which makes the neighbour forget the link.
    pub fn withdrawal(&self) -> Vec<u8> {
        self.finish(self.mandatory(0))
    }

    fn mandatory(&self, seconds: u16) -> Vec<u8> {
        let mut pdu = Vec::new();
        put(&mut pdu, CHASSIS_ID, &[&[CHASSIS_IS_MAC], &self.chassis.octets()]);
        put(&mut pdu, PORT_ID, &[&[PORT_IS_INTERFACE_NAME], truncate(&self.port, TEXT_MAX_LEN)]);
        put(&mut pdu, TIME_TO_LIVE, &[&seconds.to_be_bytes()]);
        pdu
    }

    fn finish(&self, mut pdu: Vec<u8>) -> Vec<u8> {
        put(&mut pdu, END, &[]);
        let mut frame = ethernet::build(reserved::LLDP, self.source, &[], ETHER_TYPE, &pdu);
        // Pad the frame: a virtual link does not, and the peer would count a runt.
        frame.resize(frame.len().max(MIN_FRAME_LEN), 0);
        frame
    }
}

/// Appends a TLV whose value is `parts`, together less than 512 bytes.
fn put(pdu: &mut Vec<u8>, kind: u8, parts: &[&[u8]]) {
    let value = parts.concat();
    let len = u16::try_from(value.len()).unwrap_or_default();
    pdu.extend((u16::from(kind) << 9 | len).to_be_bytes());
    pdu.extend(value);
}

fn truncate(text: &str, max_len: usize) -> &[u8] {
    text.get(..text.floor_char_boundary(max_len)).unwrap_or_default().as_bytes()
}
