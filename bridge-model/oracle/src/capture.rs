//! Reads frames from capture files, as input for the oracle and the pipeline.

use pcap_file::DataLink;
use pcap_file::pcap::PcapParser;

/// Returns the frames of a classic pcap file with link type Ethernet, up to the first incomplete record. Returns no
/// frames for any other file.
pub fn captured_frames(file: &[u8]) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    let Ok((mut rest, parser)) = PcapParser::new(file) else { return frames };
    // The upper half of the link type describes the frame check sequence.
    if DataLink::from(u32::from(parser.header().datalink) & 0xffff) != DataLink::ETHERNET {
        return frames;
    }
    // Read raw packets, because `next_packet` rejects a frame that was longer than the snapshot length.
    while let Ok((behind, packet)) = parser.next_raw_packet(rest) {
        frames.push(packet.data.into_owned());
        rest = behind;
    }
    frames
}
