//! What the threads share about the zone's controller.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bridge_model::compile::Learned;
use bridge_model::topology::Tunnel;
use fabric::{Hub, Zone};
use parking_lot::Mutex;

use super::SiteView;
use super::conditions::Condition;

/// Only `hub` is ever locked for long, and neither the control thread nor the protocol thread takes it.
#[derive(Debug, Default)]
pub struct FabricState {
    /// All that the controller has told.
    pub hub: Arc<Hub>,
    /// What the control thread should compile next.
    pub wanted: Mutex<Option<Arc<Learned>>>,
    /// Why it could not compile the last one.
    pub refused: Mutex<Option<String>>,
    /// What is wrong.
    pub conditions: Mutex<Vec<Condition>>,
    /// The host has a controller, which is down.
    pub is_down: Arc<AtomicBool>,
    /// The daemon is about to stop.
    pub is_stopping: AtomicBool,
}

impl FabricState {
    /// For a host that starts with this site.
    pub fn new(site: &SiteView) -> Self {
        let has_controller = Zone::of(&site.topology, &site.view.host, |_| None).is_some();
        Self { is_down: Arc::new(has_controller.into()), ..Self::default() }
    }
}

impl SiteView {
    /// The tunnel of this name, from the site or from the controller.
    pub fn tunnel(&self, name: &str) -> Option<&Tunnel> {
        self.topology.tunnels.get(name).or_else(|| self.view.fabric.tunnels.get(name))
    }
}
