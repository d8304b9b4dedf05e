//! Recompiles the tables when the tunnel zone's controller changes the state that it adds to the site.

use super::Control;

impl Control {
    pub(super) fn follow_fabric(&mut self) {
        let Some(wanted) = self.shared.fabric.wanted.lock().take() else { return };
        let running = std::mem::replace(&mut self.view.fabric, wanted);
        let refused = self.try_republish(&[]).err();
        if refused.is_some() {
            // Restore the previous state, or every later compile would fail too.
            self.view.fabric = running;
        }
        *self.shared.fabric.refused.lock() = refused.map(|failure| failure.message);
    }
}
