//! Tests of the virtio driver against a simulated device, without DPDK.

use super::*;

const ROOM: u16 = 128;

fn driver() -> VirtioDriver {
    VirtioDriver::new(ROOM, [Kick(Box::new(|| ())), Kick(Box::new(|| ()))]).unwrap().0
}

/// Returns the ID, address and length of the next available buffer, as the device reads them.
fn next_available(queue: &Queue) -> (u16, *mut u8, u32) {
    let rings = queue.rings();
    let id = rings.available.entry(rings.used.index.load(SeqCst), 0).load(SeqCst);
    let descriptor = &rings.descriptors[usize::from(id)];
    let address = usize::try_from(descriptor.address.load(SeqCst)).unwrap();
    (id, queue.memory.base().as_ptr().with_addr(address), descriptor.len.load(SeqCst))
}

fn mark_used(queue: &Queue, id: u32, len: u32) {
    let used = &queue.rings().used;
    let entry = used.entry(used.index.fetch_add(1, SeqCst), 0);
    entry.id.store(id, SeqCst);
    entry.len.store(len, SeqCst);
}

/// Copies every sent frame into a receive buffer.
fn loop_back(VirtioDriver { receive, transmit }: &VirtioDriver) {
    let rings = transmit.rings();
    while rings.used.index.load(SeqCst) != rings.available.index.load(SeqCst) {
        let (sent_id, from, len) = next_available(transmit);
        let (received_id, to, room) = next_available(receive);
        assert!(len <= room);
        // SAFETY: the driver has offered both buffers, and each has at least `len` bytes.
        unsafe { to.copy_from(from, len as usize) };
        mark_used(transmit, sent_id.into(), 0);
        mark_used(receive, received_id.into(), len);
    }
}

fn received(driver: &mut VirtioDriver) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    driver.receive(&mut |frames| all.extend(frames.iter().map(|frame| frame.to_vec())));
    all
}

#[test]
fn virtio_frames_round_trip_through_every_buffer_twice() {
    let mut driver = driver();
    let mut lengths = (60..=u8::try_from(ROOM).unwrap()).cycle();
    for _ in 0..2 * SLOTS / BATCH {
        let mut sent = Vec::new();
        let mut write = |buffers: &mut [&mut [u8]]| {
            for buffer in buffers {
                let len = lengths.next().unwrap();
                buffer.fill(len);
                *buffer = &mut std::mem::take(buffer)[..len.into()];
                sent.push(buffer.to_vec());
            }
        };
        assert_eq!(driver.send(BATCH, ROOM, &mut write), BATCH);
        loop_back(&driver);
        assert_eq!(received(&mut driver), sent);
    }
}

#[test]
fn used_entry_with_invalid_id_or_length_stays_inside_a_buffer() {
    let mut driver = driver();
    mark_used(&driver.receive, u32::MAX, u32::MAX);
    mark_used(&driver.receive, 0, HEADER_LEN - 1);
    assert_eq!(received(&mut driver), [vec![0; ROOM.into()], vec![]]);
}
