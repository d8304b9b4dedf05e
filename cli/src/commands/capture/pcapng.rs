//! Captured frames as pcapng, with an interface for each port.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use pcap_file::pcapng::blocks::enhanced_packet::{EnhancedPacketBlock, EnhancedPacketOption};
use pcap_file::pcapng::blocks::interface_description::{
    InterfaceDescriptionBlock, InterfaceDescriptionOption, InterfaceTsResolution,
};
use pcap_file::pcapng::blocks::interface_statistics::{
    InterfaceStatisticsBlock, InterfaceStatisticsOption,
};
use pcap_file::pcapng::blocks::opt_common::{CommonOption, UnknownOption};
use pcap_file::pcapng::blocks::section_header::{SectionHeaderBlock, SectionHeaderOption};
use pcap_file::pcapng::{PcapNgWriteError, PcapNgWriter};
use pcap_file::{DataLink, Endianness};
use proto::v1::{CapturedFrame, TrafficDirection};

/// The direction bits of pcapng's `epb_flags` option, for received and for sent frames.
const INBOUND: u32 = 1;
const OUTBOUND: u32 = 2;
/// The code of pcapng's `epb_verdict` option, which carries the drop reason.
const VERDICT: u16 = 7;
/// Verdict type "hardware", whose payload is free-form.
const HARDWARE_VERDICT: u8 = 0;
/// Upper bound on the bytes that a frame adds besides its data: its block, a comment, and its port's interface
/// description.
const FRAME_OVERHEAD: usize = 1024;
/// Bytes reserved for one port's interface statistics block.
const STATISTICS_LEN: usize = 64;

/// Builds a pcapng section. Blocks are buffered in memory until they are [taken](Self::take).
pub(super) struct Pcapng {
    writer: PcapNgWriter<Vec<u8>>,
    host: String,
    ports: BTreeMap<String, Port>,
    /// Remaining size budget of the file in bytes, before the buffered blocks are subtracted.
    room: usize,
    last_time: Duration,
}

#[derive(Clone, Copy)]
struct Port {
    interface_id: u32,
    frames: u64,
}

impl Pcapng {
    /// A capture of `host`, of at most `size` bytes.
    pub(super) fn new(host: &str, size: u64) -> Result<Self, PcapNgWriteError> {
        let program = concat!("sluice ", env!("CARGO_PKG_VERSION"));
        let section = SectionHeaderBlock {
            // Wireshark reads only its native byte order from a pipe.
            endianness: Endianness::Little,
            options: vec![SectionHeaderOption::UserApplication(program.into())],
            ..Default::default()
        };
        Ok(Self {
            writer: PcapNgWriter::with_section_header(Vec::new(), section)?,
            host: host.to_owned(),
            ports: BTreeMap::new(),
            room: usize::try_from(size).unwrap_or(usize::MAX),
            last_time: Duration::ZERO,
        })
    }

    /// Removes and returns the bytes of the blocks that were added since the last call.
    pub(super) fn take(&mut self) -> Vec<u8> {
        let bytes = std::mem::take(self.writer.get_mut());
        self.room = self.room.saturating_sub(bytes.len());
        bytes
    }

    /// Appends a frame. Returns false if it would exceed the size limit.
    pub(super) fn add(&mut self, frame: &CapturedFrame) -> Result<bool, PcapNgWriteError> {
        let reserved = self.writer.get_ref().len() + self.ports.len() * STATISTICS_LEN;
        if reserved + frame.octets.len() + FRAME_OVERHEAD > self.room {
            return Ok(false);
        }
        let time = frame.time.unwrap_or_default();
        let (seconds, nanos) = (time.seconds.try_into(), time.nanos.try_into());
        self.last_time = Duration::new(seconds.unwrap_or(0), nanos.unwrap_or(0));
        let interface_id = self.count(&frame.port, 1)?;
        self.writer.write_pcapng_block(EnhancedPacketBlock {
            interface_id,
            timestamp: self.last_time,
            original_len: frame.frame_length,
            data: Cow::Borrowed(&frame.octets),
            options: options(frame),
        })?;
        Ok(true)
    }

    /// Appends a statistics block for each port. `missed` counts the frames that were not captured, keyed by port name.
    pub(super) fn finish(
        &mut self,
        missed: &BTreeMap<String, u64>,
    ) -> Result<(), PcapNgWriteError> {
        for port in missed.keys() {
            self.count(port, 0)?;
        }
        // libpcap refuses a file without an interface.
        if self.ports.is_empty() {
            self.count(&self.host.clone(), 0)?;
        }
        let timestamp = self.last_time;
        for (name, &Port { interface_id, frames }) in &self.ports {
            let missed = missed.get(name).copied().unwrap_or(0);
            let options = vec![
                InterfaceStatisticsOption::IsbIfRecv(frames + missed),
                InterfaceStatisticsOption::IsbIfDrop(missed),
                InterfaceStatisticsOption::IsbUsrDeliv(frames),
            ];
            let statistics = InterfaceStatisticsBlock { interface_id, timestamp, options };
            self.writer.write_pcapng_block(statistics)?;
        }
        Ok(())
    }

    /// Counts frames for a port and returns its interface id. Writes the interface description on first use.
    fn count(&mut self, name: &str, frames: u64) -> Result<u32, PcapNgWriteError> {
        if let Some(port) = self.ports.get_mut(name) {
            port.frames += frames;
            return Ok(port.interface_id);
        }
        let options = vec![
            InterfaceDescriptionOption::IfName(name.into()),
            InterfaceDescriptionOption::IfDescription(format!("{name} on {}", self.host).into()),
            InterfaceDescriptionOption::IfTsResol(InterfaceTsResolution::NANO),
        ];
        let linktype = DataLink::ETHERNET;
        self.writer.write_pcapng_block(InterfaceDescriptionBlock {
            linktype,
            snaplen: 0,
            options,
        })?;
        let interface_id = u32::try_from(self.ports.len()).unwrap_or(u32::MAX);
        self.ports.insert(name.to_owned(), Port { interface_id, frames });
        Ok(interface_id)
    }
}

fn options(frame: &CapturedFrame) -> Vec<EnhancedPacketOption<'static>> {
    let direction = if frame.direction() == TrafficDirection::Tx { OUTBOUND } else { INBOUND };
    let mut options = vec![EnhancedPacketOption::Flags(direction)];
    let reason = &frame.drop_reason;
    if !reason.is_empty() {
        let comment = match reason.parse::<DropReason>() {
            Ok(known) => format!("drop {reason}: {}", known.meaning()),
            // Unknown drop reason from a newer daemon.
            Err(_) => format!("drop {reason}"),
        };
        let value = [&[HARDWARE_VERDICT], reason.as_bytes()].concat().into();
        let verdict = CommonOption::Unknown(UnknownOption { code: VERDICT, value });
        options.extend(
            [CommonOption::Comment(comment.into()), verdict].map(EnhancedPacketOption::Common),
        );
    }
    options
}

#[cfg(test)]
mod tests {
    use pcap_file::pcapng::{Block, PcapNgReader};

    use super::*;

    fn frame(port: &str, direction: TrafficDirection, drop_reason: &str) -> CapturedFrame {
        CapturedFrame {
            time: Some(pbjson_types::Timestamp { seconds: 7, nanos: 9 }),
            port: port.to_owned(),
            direction: direction.into(),
            drop_reason: drop_reason.to_owned(),
            frame_length: 1500,
            octets: vec![0x5a; 61].into(),
            ..Default::default()
        }
    }

    fn blocks(bytes: &[u8]) -> Vec<Block<'static>> {
        let mut reader = PcapNgReader::new(bytes).unwrap();
        std::iter::from_fn(|| reader.next_block().map(|it| it.unwrap().0.into_owned())).collect()
    }

    #[test]
    fn pcapng_records_ports_drop_reasons_and_missed_frame_statistics() {
        let mut pcapng = Pcapng::new("gw-a", u64::MAX).unwrap();
        assert!(pcapng.add(&frame("t1", TrafficDirection::Rx, "")).unwrap());
        assert!(pcapng.add(&frame("t1", TrafficDirection::Tx, "tx_full")).unwrap());
        pcapng.finish(&BTreeMap::from([("t2".to_owned(), 5)])).unwrap();

        let blocks = blocks(&pcapng.take());

        let [
            Block::InterfaceDescription(t1),
            Block::EnhancedPacket(received),
            Block::EnhancedPacket(dropped),
            Block::InterfaceDescription(_),
            Block::InterfaceStatistics(of_t1),
            Block::InterfaceStatistics(of_t2),
        ] = blocks.as_slice()
        else {
            panic!("{blocks:?}");
        };
        assert_eq!(t1.options[0], InterfaceDescriptionOption::IfName("t1".into()));
        assert_eq!((received.timestamp, received.original_len), (Duration::new(7, 9), 1500));
        assert_eq!(received.options[0], EnhancedPacketOption::Flags(INBOUND));
        assert_eq!(dropped.options[0], EnhancedPacketOption::Flags(OUTBOUND));
        let comment = format!("drop tx_full: {}", DropReason::TxFull.meaning());
        assert_eq!(
            dropped.options[1],
            EnhancedPacketOption::Common(CommonOption::Comment(comment.into()))
        );
        let EnhancedPacketOption::Common(CommonOption::Unknown(verdict)) = &dropped.options[2]
        else {
            panic!()
        };
        assert_eq!((verdict.code, &*verdict.value), (VERDICT, &b"\0tx_full"[..]));
        assert!(of_t1.options.contains(&InterfaceStatisticsOption::IsbUsrDeliv(2)));
        assert_eq!((of_t2.interface_id, of_t2.timestamp), (1, Duration::new(7, 9)));
        assert!(of_t2.options.contains(&InterfaceStatisticsOption::IsbIfDrop(5)));
    }

    #[test]
    fn pcapng_stays_within_size_limit_with_long_names_and_any_drop_reason() {
        const SIZE: usize = 16 << 10;
        for reason in DropReason::ALL {
            let mut pcapng = Pcapng::new(&"h".repeat(63), SIZE as u64).unwrap();
            let mut len = 0;
            let mut frames = (0..)
                .map(|port| frame(&format!("{port:075}"), TrafficDirection::Rx, reason.name()));
            while pcapng.add(&frames.next().unwrap()).unwrap() {
                len += pcapng.take().len();
            }
            pcapng.finish(&BTreeMap::new()).unwrap();
            len += pcapng.take().len();
            assert!((SIZE - 2 * FRAME_OVERHEAD..=SIZE).contains(&len), "{reason}: {len}");
        }
    }
}
