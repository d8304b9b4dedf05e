//! Finds the token bucket of a rate limit that applies to a frame.

use std::ptr;

use super::{BridgePortImage, ClassEntry, Image};
use crate::policer::{Policer, RateBucket};

impl Image {
    #[inline]
    pub(super) fn policer(&self, bridge_port: usize) -> Option<&Policer> {
        self.policers.get(bridge_port)?.as_deref()
    }

    /// Returns the ingress bucket of the bridge port that frames of `class` arrive on.
    #[inline]
    pub(crate) fn ingress_bucket(&self, class: &ClassEntry) -> Option<&RateBucket> {
        self.policer(class.bridge_ports.index(class.word.bridge_port()))?.ingress.as_ref()
    }

    /// Returns the bucket that frames to `to` are charged to. `to` must be an element of `bridge_ports` and not a copy,
    /// because its address gives its index. A VLAN behind a tunnel has no bucket here: its forwarder charges the frames.
    #[inline]
    pub(crate) fn egress_bucket(&self, to: &BridgePortImage) -> Option<&RateBucket> {
        let offset = ptr::from_ref(to).addr().wrapping_sub(self.bridge_ports.as_ptr().addr());
        let policer = self.policer(offset / size_of::<BridgePortImage>())?;
        policer.egress.as_ref().filter(|_| to.is_local())
    }
}
