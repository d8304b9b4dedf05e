//! Tests of NIC setup. `net_null` stands in for a NIC: it has RSS and a link, and refuses everything else.

use std::assert_matches;

use crate::device::Ethdev;
use crate::device::open::Core;
use crate::nic::{ControlTraffic, Driver, Fec, FlowControl, NicSettings};
use crate::testing::start_eal;
use crate::{
    Device, DeviceConfig, DeviceError, DeviceSpec, Eal, LinkState, MacSource, Mbuf, event,
};
use arrayvec::ArrayVec;
use dpdk_sys::{SLUICE_RSS_FLOWS, SLUICE_RSS_INNER, rte_eth_conf};
use etherparse::PacketBuilder;
use nix::sched::{CloneFlags, unshare};
use std::sync::Arc;

fn spec(settings: NicSettings) -> DeviceSpec {
    DeviceSpec::null("nic").unwrap().treated_as_nic(settings)
}

#[test]
fn nic_with_fewer_queues_than_workers_starts_with_all_its_queues() {
    let (eal, pool) = start_eal();
    let mut device = Device::plug(&eal, &spec(NicSettings::default())).unwrap();
    let most = device.info().queues_max;
    let config = DeviceConfig { queues: most + 1, ..DeviceConfig::bridge(1500) };
    let queues = device.start(&config, &pool).unwrap();
    assert_eq!([queues.receive.len(), queues.transmit.len()], [usize::from(most); 2]);
    assert_eq!(device.link(), LinkState::Up);
    assert_eq!(device.nic().unwrap().speed_mbps, Some(10_000));
}

#[test]
fn unsupported_speed_error_names_the_key() {
    let (eal, pool) = start_eal();
    let settings = NicSettings { speed: Some(25_000), ..NicSettings::default() };
    let mut device = Device::plug(&eal, &spec(settings)).unwrap();
    let error = device.start(&DeviceConfig::bridge(1500), &pool).unwrap_err();
    assert_matches!(error, DeviceError::Setting { key: "speed", .. }, "{error}");
}

#[test]
fn nic_runs_without_the_link_settings_that_it_refuses() {
    let (eal, pool) = start_eal();
    let (fec, flow_control) = (Some(Fec::Rs), Some(FlowControl::Off));
    let settings = NicSettings { fec, flow_control, ..NicSettings::default() };
    let mut device = Device::plug(&eal, &spec(settings)).unwrap();
    let _queues = device.start(&DeviceConfig::bridge(1500), &pool).unwrap();
    assert_eq!(device.link(), LinkState::Up);
    assert_eq!(device.nic().unwrap().refused, ["flow_control", "fec"]);
}

#[test]
fn unsupported_offload_error_names_key_driver_and_remedy() {
    let (eal, pool) = start_eal();
    let plain = NicSettings::default;
    for (settings, key) in [
        (NicSettings { rx_checksum: Some(true), ..plain() }, "`rx_checksum = true`"),
        (NicSettings { tx_checksum: true, ..plain() }, "`tx_checksum = true`"),
        (NicSettings { inner_rss: true, ..plain() }, "`inner_rss = true`"),
    ] {
        let mut device = Device::plug(&eal, &spec(settings)).unwrap();
        let error = device.start(&DeviceConfig::bridge(1500), &pool).unwrap_err().to_string();
        assert!(error.contains(key) && error.ends_with("net_null; remove the key"), "{error}");
    }
}

/// Configures the offloads of a NIC that advertises all transmit and RSS offloads, with the RSS hash types `hashed`
/// enabled. Returns the resulting configuration, or the key of the rejected setting.
fn configured(
    eal: &Eal,
    driver: &str,
    settings: NicSettings,
    hashed: u64,
) -> Result<rte_eth_conf, &'static str> {
    let mut core = Core::plug(eal, &spec(settings)).unwrap();
    core.override_driver(Driver::named(driver));
    let mut info = core.raw_info();
    (info.tx_offload_capa, info.flow_type_rss_offloads) = (u64::MAX, u64::MAX);
    // SAFETY: all-zero is a valid `rte_eth_conf`.
    let mut conf: rte_eth_conf = unsafe { std::mem::zeroed() };
    conf.rx_adv_conf.rss_conf.rss_hf = hashed;
    core.nic().unwrap().configure_offloads(&info, &mut conf).map(|()| conf)
}

#[test]
fn inner_rss_is_enabled_only_if_requested_and_rss_is_on() {
    let (eal, _) = start_eal();
    for (inner_rss, hashed, added) in
        [(true, SLUICE_RSS_FLOWS, SLUICE_RSS_INNER), (false, SLUICE_RSS_FLOWS, 0), (true, 0, 0)]
    {
        let settings = NicSettings { inner_rss, ..NicSettings::default() };
        let conf = configured(&eal, "net_bnxt", settings, hashed).unwrap();
        assert_eq!(conf.rx_adv_conf.rss_conf.rss_hf, hashed | added);
    }
}

#[test]
fn tx_checksum_offload_requires_outer_udp_support_in_driver() {
    let (eal, _) = start_eal();
    for (driver, tx_checksum, expected) in [
        ("net_ice", true, Ok(dpdk_sys::SLUICE_TX_UDP_CHECKSUMS)),
        ("net_ice", false, Ok(0)),
        ("net_bnxt", true, Err("tx_checksum")),
    ] {
        let settings = NicSettings { tx_checksum, ..NicSettings::default() };
        let conf = configured(&eal, driver, settings, 0);
        assert_eq!(conf.map(|conf| conf.txmode.offloads), expected, "{driver}");
    }
}

#[test]
fn nic_without_rx_checksum_offload_is_not_refused_by_default() {
    let (eal, _) = start_eal();
    for driver in ["net_ice", "net_virtio"] {
        let conf = configured(&eal, driver, NicSettings::default(), 0);
        assert_eq!(conf.map(|conf| conf.rxmode.offloads), Ok(0), "{driver}");
    }
}

#[test]
fn nic_without_flow_rules_starts_and_reports_unprotected_traffic() {
    let (eal, pool) = start_eal();
    let mut core = Core::plug(&eal, &spec(NicSettings::default())).unwrap();
    core.override_driver(Driver::named("net_i40e"));
    let config = DeviceConfig { queues: 2, ..DeviceConfig::bridge(1500) };
    let layout = core.start(&config, &pool).unwrap().layout;
    assert_eq!((layout.receive_queues(), layout.transmit_queues()), (4, 4));
    let unprotected = core.nic().unwrap().report(&core).unprotected;
    assert_eq!(unprotected, [ControlTraffic::Bfd4, ControlTraffic::Bfd6]);
}

#[test]
fn link_state_is_readable_while_control_lock_is_held() {
    let (eal, pool) = start_eal();
    let core = Core::plug(&eal, &spec(NicSettings::default())).unwrap();
    core.start(&DeviceConfig::bridge(1500), &pool).unwrap();
    assert_eq!(core.link(), LinkState::Up);
    let _busy = core.control();
    assert_eq!(core.link(), LinkState::Up);
}

#[test]
fn kernel_removal_request_marks_nic_removed_until_replugged() {
    let (eal, pool) = start_eal();
    for _ in 0..2 {
        let mut device = Device::plug(&eal, &spec(NicSettings::default())).unwrap();
        let _queues = device.start(&DeviceConfig::bridge(1500), &pool).unwrap();
        event::request_removal("another");
        assert_eq!(device.link(), LinkState::Up);
        event::request_removal(&device.info().name);
        assert_eq!(device.link(), LinkState::Removed);
    }
}

/// A tap treated as a NIC. DPDK's tap driver implements receive checksum offload in software.
fn tap_as_nic(rx_checksum: Option<bool>) -> DeviceSpec {
    let settings = NicSettings { rx_checksum, ..NicSettings::default() };
    DeviceSpec::tap("nic", "tap0", MacSource::Random).unwrap().treated_as_nic(settings)
}

#[test]
fn rx_checksum_offload_marks_only_valid_udp_frames_when_enabled() {
    unshare(CloneFlags::CLONE_NEWNET).expect("tests of kernel devices run as root");
    std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
    let (eal, pool) = start_eal();
    let packet = || PacketBuilder::ethernet2([2; 6], [4; 6]).ipv6([1; 16], [2; 16], 64);
    let (mut udp, mut tcp) = (Vec::new(), Vec::new());
    packet().udp(1, 4789).write(&mut udp, &[7; 100]).unwrap();
    packet().tcp(1, 4789, 0, 1).write(&mut tcp, &[7; 100]).unwrap();
    let mut damaged = udp.clone();
    damaged[100] ^= 1;
    for (driver, rx_checksum, is_on) in [
        ("net_bnxt", Some(true), true),
        ("net_bnxt", None, false),
        ("net_iavf", None, true),
        ("net_iavf", Some(false), false),
    ] {
        let mut core = Core::plug(&eal, &tap_as_nic(rx_checksum)).unwrap();
        core.override_driver(Driver::named(driver));
        let mut tap = Ethdev { core: Arc::new(core), running: None };
        let mut nic = tap.start(&DeviceConfig::bridge(1500), &pool).unwrap();
        let mut socket = Device::plug(&eal, &DeviceSpec::af_packet("tap0").unwrap()).unwrap();
        let mut wire = socket.start(&DeviceConfig::bridge(1500), &pool).unwrap();
        let mut frames = ArrayVec::from([&udp, &damaged, &tcp].map(|it| pool.frame(it).unwrap()));
        assert_eq!(wire.transmit[0].transmit(&mut frames), 3);
        let deadline = crate::ticks() + 30 * crate::ticks_per_second(&eal);
        while !frames.is_full() && crate::ticks() < deadline {
            nic.receive[0].receive(&mut frames);
        }
        let verified: Vec<_> = frames.iter().map(Mbuf::is_checksum_verified).collect();
        assert_eq!(verified, [is_on, false, false], "{driver}");
    }
    let mut core = Core::plug(&eal, &tap_as_nic(Some(true))).unwrap();
    core.override_driver(Driver::named("net_virtio"));
    let error = core.start(&DeviceConfig::bridge(1500), &pool).unwrap_err();
    assert_matches!(error, DeviceError::Offload { key: "rx_checksum", .. }, "{error}");
}
