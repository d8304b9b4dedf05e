//! Shared state of the zone's controller.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bridge_model::compile::Learned;
use bridge_model::topology::{ControlPlane, Tunnel};
use bridge_model::types::Name;
use fabric::{Counts, Fabric, Health, Hub, Sessions, Zone};
use parking_lot::Mutex;

use super::SiteView;
use super::conditions::Condition;

/// Fabric state shared between threads. Only `hub` is locked for long, and neither the control thread nor the protocol
/// thread takes it.
#[derive(Debug, Default)]
pub struct FabricState {
    /// All state received from the controller.
    pub hub: Arc<Hub>,
    /// The fabric state that the control thread should compile next.
    pub wanted: Mutex<Option<Arc<Learned>>>,
    /// The error of the last compile, if it failed.
    pub refused: Mutex<Option<String>>,
    /// Current conditions of the fabric.
    pub conditions: Mutex<Vec<Condition>>,
    /// The latest summary; `None` without a controller.
    pub summary: Mutex<Option<Summary>>,
    /// Whether the host has a controller and it is down.
    pub is_down: Arc<AtomicBool>,
    /// Whether the daemon is about to stop.
    pub is_stopping: AtomicBool,
}

/// The controller's state and sizes, for readers that must not wait for the hub.
#[derive(Clone, Debug)]
pub struct Summary {
    pub zone: Name,
    pub source: ControlPlane,
    pub health: Health,
    pub sessions: Option<Sessions>,
    pub counts: Counts,
}

impl Summary {
    pub fn of(fabric: &Fabric) -> Self {
        Self {
            zone: fabric.site().zone.clone(),
            source: fabric.zone().source,
            health: fabric.health(),
            sessions: fabric.sessions(),
            counts: fabric.counts(),
        }
    }
}

impl FabricState {
    /// Creates the state for a host that starts with `site`. A configured controller starts as down.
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
