//! Hosts that share no bridge with this one get no BFD, and their path MTU is measured only once.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::types::Name;
use wire::bfd::State;

use super::Machine;
use super::net::Net;
use super::peer::Peer;
use super::random::Random;

/// How long a BFD session continues after its peer has become idle. The other end may learn of the change later, and
/// would mistake an early end for a failure.
const LINGER: Duration = Duration::from_secs(5);

impl Machine {
    /// Sets the hosts with which no frames are exchanged. Takes effect with the next [`Self::configure`].
    pub fn set_idle(&mut self, hosts: BTreeSet<Name>) {
        self.idle = hosts;
    }
}

impl Peer {
    /// Ends the session of an idle peer if it has lingered long enough or is not up. Returns whether it did.
    pub(super) fn end_idle_session(
        &mut self,
        now: Duration,
        net: &mut Net,
        random: &mut Random,
    ) -> bool {
        let (Some(since), Some(watch)) = (self.idle_since, &mut self.watch) else { return false };
        if watch.session().state() == State::Up {
            if now < since + LINGER {
                return false;
            }
            let admin_down = watch.admin_down(now, random);
            self.send_control(now, &admin_down, net);
        }
        self.watch = None;
        true
    }
}
