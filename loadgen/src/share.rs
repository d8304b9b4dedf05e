//! Selects a fraction of a series of events, evenly spaced.

/// The state of the selection.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    step: u64,
    sum: u64,
}

impl Share {
    const WHOLE: u64 = 1 << 32;

    /// Creates a selection of the fraction `share`, from 0 to 1.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        reason = "between 0 and 2^32"
    )]
    pub fn new(share: f64) -> Self {
        Self { step: (share.clamp(0.0, 1.0) * Self::WHOLE as f64) as u64, sum: 0 }
    }

    /// Whether the next event is selected.
    #[inline]
    pub const fn hit(&mut self) -> bool {
        self.sum += self.step;
        let hit = self.sum >= Self::WHOLE;
        self.sum &= Self::WHOLE - 1;
        hit
    }
}
