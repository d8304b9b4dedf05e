//! Tests of the workarounds in an ethdev's queues.

use super::*;
use crate::nic::NicSettings;
use crate::testing::start_eal;
use crate::{Device, DeviceConfig, DeviceSpec};

const DESCRIPTORS: u16 = 1024;
const REFILL: u16 = 32;

/// A receive ring under an endless backlog, with the refill rule of `i40e_rxtx_vec_avx2.c`.
struct Ring {
    armed: u16,
    fewest_armed: u16,
}

impl Ring {
    const FULL: Self = Self { armed: DESCRIPTORS, fewest_armed: DESCRIPTORS };

    fn receive(&mut self, asked: u16) -> u16 {
        if DESCRIPTORS - self.armed > REFILL {
            self.armed += REFILL;
        }
        let count = (asked / 8 * 8).min(self.armed);
        self.armed -= count;
        self.fewest_armed = self.fewest_armed.min(self.armed);
        count
    }
}

unsafe extern "C" fn receive(ring: *mut c_void, _: *mut *mut rte_mbuf, asked: u16) -> u16 {
    // SAFETY: the test passes its `Ring`, and does not touch it during the call.
    unsafe { &mut *ring.cast::<Ring>() }.receive(asked)
}

#[test]
fn backlog_never_uses_up_a_ring_that_refills_like_i40e() {
    let mut whole_bursts = Ring::FULL;
    for _ in 0..1000 {
        whole_bursts.receive(BURST.try_into().unwrap());
    }
    assert_eq!(whole_bursts.fewest_armed, 0, "one call per burst uses it up");

    let (eal, pool) = start_eal();
    let mut device = Device::plug(&eal, &DeviceSpec::null("nic").unwrap()).unwrap();
    let mut queues = device.start(&DeviceConfig::bridge(1500), &pool).unwrap();
    let Receive::Ethdev(queue) = &mut queues.receive[0].0 else { panic!("not an ethdev") };
    let mut ring = Ring::FULL;
    let mut rings = [(&raw mut ring).cast()];
    // SAFETY: all-zero is a valid table: null pointers and no functions.
    let mut driver: FastPath = unsafe { std::mem::zeroed() };
    driver.rx_pkt_burst = Some(receive);
    driver.rxq.data = rings.as_mut_ptr();
    queue.fast_path = &raw const driver;
    // This driver writes no slot, so each holds a frame already.
    let frame = pool.allocate().unwrap();
    for _ in 0..1000 {
        assert_eq!(queue.receive(&mut [MaybeUninit::new(frame.as_raw()); BURST]), BURST);
    }
    assert_eq!(ring.fewest_armed, DESCRIPTORS - 2 * REFILL);
}

#[test]
fn burst_keeps_its_order_over_two_calls_and_any_nic_gets_short_frames_padded() {
    let (eal, pool) = start_eal();
    let spec = DeviceSpec::ring("nic").unwrap().treated_as_nic(NicSettings::default());
    let mut device = Device::plug(&eal, &spec).unwrap();
    let mut queues = device.start(&DeviceConfig::bridge(1500), &pool).unwrap();
    let mut frames: Vec<_> = (0..64_u8).map(|len| vec![len; len.into()]).collect();
    let mut burst: ArrayVec<_, BURST> = frames.iter().map(|it| pool.frame(it).unwrap()).collect();

    queues.transmit[0].transmit(&mut burst);
    queues.receive[0].receive(&mut burst);

    for frame in &mut frames {
        frame.resize(frame.len().max(60), 0);
    }
    assert_eq!(burst.iter().map(Mbuf::bytes).collect::<Vec<_>>(), frames);
}

#[test]
fn driver_that_keeps_old_flags_does_not_pass_a_checksum_as_verified() {
    let (eal, pool) = start_eal();
    let mut device = Device::plug(&eal, &DeviceSpec::ring("stale").unwrap()).unwrap();
    let mut queues = device.start(&DeviceConfig::bridge(1500), &pool).unwrap();
    let mut burst = ArrayVec::from([pool.frame(&[0; 60]).unwrap()]);
    burst[0].head_mut().ol_flags |= dpdk_sys::SLUICE_CHECKSUM_VERIFIED;

    queues.transmit[0].transmit(&mut burst);
    queues.receive[0].receive(&mut burst);

    assert!(!burst[0].is_checksum_verified());
}
