//! Publishes new images to running workers, and reclaims the old ones.
//!
//! Each worker has one single-producer, single-consumer mailbox in each direction. A worker checks its mailbox between
//! bursts, so an image never changes under a frame. It returns the image that it stops using, which proves that it has
//! quiesced. Nothing is freed on a worker, no worker waits, and there is no barrier.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bridge_model::types::Epoch;
use rtrb::{Consumer, Producer, RingBuffer};

use crate::duplicates::Workers;
use crate::image::Image;
use crate::storm::StormBuckets;

/// Capacity of the ring to a worker.
const INBOX: usize = 2;
/// Capacity of the return ring. It holds all outstanding images, so a worker can always return one.
const OUTBOX: usize = INBOX + 2;

/// An image together with one worker's mutable state for it.
#[derive(Debug)]
pub(crate) struct Installed {
    pub(crate) image: Arc<Image>,
    pub(crate) storm: StormBuckets,
}

impl Installed {
    fn boxed(image: &Arc<Image>) -> Box<Self> {
        Box::new(Self { image: Arc::clone(image), storm: StormBuckets::new(&image.storms) })
    }
}

#[derive(Debug)]
struct Mailbox {
    outgoing: Producer<Box<Installed>>,
    returned: Consumer<Box<Installed>>,
    applied: Arc<AtomicU64>,
    /// Number of images that the worker holds or has in its inbox.
    outstanding: usize,
    /// The newest image, if the inbox was full when it was published.
    waiting: Option<Arc<Image>>,
}

/// The control plane's end of all mailboxes.
#[derive(Debug)]
pub struct Publisher {
    mailboxes: Vec<Mailbox>,
    published: Epoch,
}

/// One worker's end of its mailbox.
#[derive(Debug)]
pub struct ImageReceiver {
    incoming: Consumer<Box<Installed>>,
    returning: Producer<Box<Installed>>,
    applied: Arc<AtomicU64>,
    pub(crate) current: Box<Installed>,
    /// How many workers share the images.
    pub(crate) workers: Workers,
}

/// Creates the publisher and one receiver for each of `workers` workers, all starting with the image `first`.
pub fn publication(workers: usize, first: &Arc<Image>) -> (Publisher, Vec<ImageReceiver>) {
    let ends = (0..workers).map(|_| {
        let (outgoing, incoming) = RingBuffer::new(INBOX);
        let (returning, returned) = RingBuffer::new(OUTBOX);
        let applied = Arc::new(AtomicU64::new(first.epoch().0));
        let current = Installed::boxed(first);
        let mailbox = Mailbox {
            outgoing,
            returned,
            applied: Arc::clone(&applied),
            outstanding: 1,
            waiting: None,
        };
        let workers = if workers == 1 { Workers::One } else { Workers::Several };
        (mailbox, ImageReceiver { incoming, returning, applied, current, workers })
    });
    let (mailboxes, receivers) = ends.unzip();
    (Publisher { mailboxes, published: first.epoch() }, receivers)
}

impl Publisher {
    /// Sends an image to every worker. If a worker's inbox is full, the image waits and replaces any older image that
    /// was waiting.
    pub fn publish(&mut self, image: &Arc<Image>) {
        self.published = image.epoch();
        for mailbox in &mut self.mailboxes {
            mailbox.waiting = Some(Arc::clone(image));
            mailbox.exchange();
        }
    }

    /// Frees returned images and sends any that waited for room. Call it periodically: old images stay allocated until
    /// then.
    pub fn poll(&mut self) {
        self.mailboxes.iter_mut().for_each(Mailbox::exchange);
    }

    /// The epoch of the last image published.
    pub fn published(&self) -> Epoch {
        self.published
    }

    /// The epoch of the image that each worker runs.
    pub fn applied(&self) -> impl Iterator<Item = Epoch> {
        self.mailboxes.iter().map(|mailbox| Epoch(mailbox.applied.load(Ordering::Acquire)))
    }

    /// Whether, as of the last [`poll`](Self::poll), every worker has returned all images but the latest. Unlike the
    /// epoch, this distinguishes images of one epoch.
    pub fn is_current(&self) -> bool {
        self.mailboxes.iter().all(|mailbox| mailbox.outstanding == 1 && mailbox.waiting.is_none())
    }

    /// Whether every worker runs the last published epoch, and so will never touch an older one.
    pub fn is_quiescent(&self) -> bool {
        self.applied().all(|epoch| epoch >= self.published)
    }
}

impl Mailbox {
    fn exchange(&mut self) {
        while self.returned.pop().is_ok() {
            self.outstanding = self.outstanding.saturating_sub(1);
        }
        // The return ring must have room for all outstanding images but one.
        if self.outstanding > OUTBOX || self.outgoing.is_full() {
            return;
        }
        if let Some(image) = self.waiting.take() {
            match self.outgoing.push(Installed::boxed(&image)) {
                Ok(()) => self.outstanding += 1,
                Err(_) => self.waiting = Some(image),
            }
        }
    }
}

impl ImageReceiver {
    #[inline]
    pub(crate) fn has_new_image(&self) -> bool {
        !self.incoming.is_empty()
    }

    /// Takes the newest image that has arrived. True if there was one. No allocation, no freeing. `on_change` gets
    /// each replaced image and its successor.
    pub(crate) fn install(&mut self, mut on_change: impl FnMut(&Image, &Image)) -> bool {
        let mut changed = false;
        // Only take an image when there is room to return the current one.
        while !self.returning.is_full() {
            let Ok(next) = self.incoming.pop() else { break };
            let mut old = std::mem::replace(&mut self.current, next);
            self.current.storm.adopt(&mut old.storm);
            on_change(&old.image, &self.current.image);
            changed = true;
            if let Err(rtrb::PushError::Full(old)) = self.returning.push(old) {
                // Unreachable: this end is the only producer, and it saw room above.
                drop(old);
            }
        }
        self.applied.store(self.current.image.epoch().0, Ordering::Release);
        changed
    }
}
