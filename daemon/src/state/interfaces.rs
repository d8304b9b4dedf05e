//! The interfaces of this host by slot. The control thread replaces the table as a whole.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;

use bridge_model::types::{InterfaceId, Name};
use parking_lot::RwLock;

use crate::state::interface::Interface;

/// A snapshot of the interfaces. Hold it briefly: a device cannot be closed while a snapshot refers to it.
#[derive(Clone, Debug, Default)]
pub struct Interfaces(Vec<Option<Arc<Interface>>>);

impl Interfaces {
    /// The interface in a slot.
    pub fn get(&self, id: InterfaceId) -> Option<&Interface> {
        self.0.get(id.index())?.as_deref()
    }

    /// The interface with this name.
    pub fn named(&self, name: &Name) -> Option<&Interface> {
        self.iter().map(|(_, interface)| interface).find(|interface| interface.name == *name)
    }

    /// Iterates over the interfaces in slot order.
    pub fn iter(&self) -> impl Iterator<Item = (InterfaceId, &Interface)> {
        let slots = (0..=u16::MAX).map(InterfaceId).zip(&self.0);
        slots.filter_map(|(id, slot)| Some((id, slot.as_deref()?)))
    }

    /// Iterates over shared handles, for callers that need an interface longer than the table.
    pub fn handles(&self) -> impl Iterator<Item = &Arc<Interface>> {
        self.0.iter().flatten()
    }

    /// Returns a shared handle of the interface in a slot.
    pub fn handle(&self, id: InterfaceId) -> Option<Arc<Interface>> {
        self.0.get(id.index())?.clone()
    }

    /// Whether the slot is empty, or its interface has no device.
    pub fn lacks_device(&self, id: InterfaceId) -> bool {
        self.get(id).is_none_or(|interface| !interface.is_present())
    }

    /// Fills or empties a slot.
    pub fn set(&mut self, id: InterfaceId, interface: Option<Interface>) {
        if self.0.len() <= id.index() {
            self.0.resize(id.index() + 1, None);
        }
        self.0[id.index()] = interface.map(Arc::new);
    }

    /// Returns one counter of each interface, indexed by slot.
    pub fn counts(&self, counter: impl Fn(&Interface) -> u64) -> Vec<u64> {
        self.0.iter().map(|slot| slot.as_deref().map_or(0, &counter)).collect()
    }
}

/// Holds the current interface table for all threads.
#[derive(Debug, Default)]
pub struct InterfaceTable(RwLock<Arc<Interfaces>>);

impl InterfaceTable {
    /// Returns the current snapshot.
    pub fn all(&self) -> Arc<Interfaces> {
        Arc::clone(&self.0.read())
    }

    /// Replaces the table, and returns the old one.
    pub fn replace(&self, interfaces: Interfaces) -> Arc<Interfaces> {
        let new = Arc::new(interfaces);
        std::mem::replace(&mut *self.0.write(), new)
    }
}

/// A flag with which other threads wake one listening thread.
#[derive(Debug, Default)]
pub struct Wakeup {
    is_set: AtomicBool,
    listener: OnceLock<Thread>,
}

impl Wakeup {
    /// Registers the calling thread to be woken by `notify`.
    pub fn listen(&self) {
        self.listener.get_or_init(std::thread::current);
    }

    /// Sets the flag and wakes the listener.
    pub fn notify(&self) {
        self.is_set.store(true, Ordering::Release);
        if let Some(thread) = self.listener.get() {
            thread.unpark();
        }
    }

    /// Clears the flag, and returns whether it was set.
    pub fn take(&self) -> bool {
        self.is_set.swap(false, Ordering::Acquire)
    }
}
