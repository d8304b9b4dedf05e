//! The event trace: a digest of all events, and the most recent ones as text.

use std::collections::VecDeque;
use std::fmt::Arguments;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Number of recent events printed after a violation.
const KEPT: usize = 40;

pub(crate) struct Trace {
    begin: Instant,
    verbose: bool,
    inner: Mutex<Inner>,
}

struct Inner {
    digest: u64,
    events: u64,
    last: VecDeque<String>,
}

impl Trace {
    pub(crate) fn new(verbose: bool) -> Self {
        let inner = Inner { digest: 0xcbf2_9ce4_8422_2325, events: 0, last: VecDeque::new() };
        Self { begin: Instant::now(), verbose, inner: Mutex::new(inner) }
    }

    /// Records an event as text and in the digest.
    pub(crate) fn event(&self, text: Arguments<'_>) {
        let line = format!("{:>9.3} {text}", self.begin.elapsed().as_secs_f64());
        if self.verbose {
            eprintln!("{line}");
        }
        let mut inner = self.inner.lock();
        inner.add(line.as_bytes());
        if inner.last.len() == KEPT {
            inner.last.pop_front();
        }
        inner.last.push_back(line);
    }

    /// Records a message in the digest only, because messages are too many to print.
    pub(crate) fn record_message(&self, bytes: &[u8]) {
        let at = self.begin.elapsed().as_nanos() as u64;
        let mut inner = self.inner.lock();
        inner.add(&at.to_le_bytes());
        inner.add(bytes);
    }

    /// The digest, and how many events it covers.
    pub(crate) fn digest(&self) -> (u64, u64) {
        let inner = self.inner.lock();
        (inner.digest, inner.events)
    }

    pub(crate) fn tail(&self) -> Vec<String> {
        self.inner.lock().last.iter().cloned().collect()
    }
}

impl Inner {
    /// Adds an event's bytes to the digest, an FNV-1a hash.
    fn add(&mut self, bytes: &[u8]) {
        self.events += 1;
        for byte in bytes {
            self.digest = (self.digest ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}
