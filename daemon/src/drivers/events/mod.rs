//! The event thread, the only writer of the event log. It also derives events from newly published tables.

mod macs;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::topology::{Kind, ObjectRef, VlanSet};
use bridge_model::types::Name;

use self::macs::MacNamer;
use crate::state::events::{Body, Detail, Event, EventType, Queued, Reroute, port_object};
use crate::state::{Shared, SiteView};

/// Sleep between two iterations.
const PERIOD: Duration = Duration::from_millis(10);
/// Maximum number of MAC changes that the learner buffers between iterations.
const HISTORY: usize = 16_384;

/// Handle of the event thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct EventThread {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Starts the thread.
///
/// # Errors
/// The thread cannot be spawned.
pub fn spawn(shared: Arc<Shared>) -> std::io::Result<EventThread> {
    shared.learning.lock().learner.keep_history(HISTORY);
    let message = format!("sluiced {} has started", env!("CARGO_PKG_VERSION"));
    shared.events.record(Event::new(EventType::HostStarted, "host", message));
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    let thread = std::thread::Builder::new().name("sluice-events".to_owned());
    let thread = thread.spawn(move || {
        let mut macs = MacNamer::new(shared.clock);
        while !stopped.load(Ordering::Relaxed) {
            run_once(&shared, &mut macs);
            std::thread::sleep(PERIOD);
        }
    })?;
    Ok(EventThread { stop, thread: Some(thread) })
}

fn run_once(shared: &Shared, macs: &mut MacNamer) {
    // Read the site first, so that its publication is either in the queue below or already processed.
    let site = shared.site();
    let log = &shared.events.log;
    for (time, news) in shared.events.take_queued() {
        let events = match news {
            Queued::Event(event) => vec![event],
            Queued::Publication(publication) => {
                macs.record(&publication.before, &publication.history, log);
                let mut events = forwarding(&publication.before, &publication.after);
                events.extend(reroutes(&publication.before, &publication.after));
                events.extend(macs.follow(&publication));
                events.iter().for_each(Event::log);
                events
            }
        };
        for event in events {
            log.write().push(time, Body::Event(Arc::new(event)));
        }
    }
    let mut learning = shared.learning.lock();
    // If the learner has a newer epoch, its records use IDs that `site` cannot resolve. Leave them for the next
    // iteration.
    let is_current = learning.learner.epoch() == Some(site.epoch);
    let history = is_current.then(|| learning.learner.take_history());
    drop(learning);
    if let Some(history) = history {
        macs.record(&site, &history, log);
    }
}

/// Returns events for the VLANs that each trunk has started or stopped forwarding.
fn forwarding(before: &SiteView, after: &SiteView) -> Vec<Event> {
    let mut events = Vec::new();
    let changes = [
        (EventType::ForwardingStopped, "no longer forwards", before, after),
        (EventType::ForwardingStarted, "forwards", after, before),
    ];
    for (what, verb, with, without) in changes {
        for trunk in with.ports.iter().filter(|port| port.kind == Kind::Trunk) {
            let other = without.ports.iter().find(|port| port.name == trunk.name);
            let none = VlanSet::default();
            let vids = trunk.forwarding.difference(other.map_or(&none, |port| &port.forwarding));
            if vids.is_empty() {
                continue;
            }
            let message = format!("{} {verb} {}", trunk.name, format_vlans(&vids));
            let gateway = ObjectRef::new(Kind::GatewayBridge, &trunk.bridge).to_string();
            let event = Event::new(what, trunk.object().to_string(), message);
            events.push(event.related([gateway]).detail(Detail::Vids(Box::new(vids))));
        }
    }
    events
}

/// Returns events for the VLANs that this host reaches through a different port than before.
fn reroutes(before: &SiteView, after: &SiteView) -> Vec<Event> {
    let mut paths: BTreeMap<[&Name; 3], VlanSet> = BTreeMap::new();
    for segment in after.numbering.rerouted(&before.numbering) {
        paths
            .entry([segment.gateway_bridge, segment.from, segment.to])
            .or_default()
            .insert(segment.vid);
    }
    let mut events = Vec::new();
    for ([gateway, from, to], vids) in paths {
        let message = format!("{to} replaces {from} as the way to {}", format_vlans(&vids));
        let object = ObjectRef::new(Kind::GatewayBridge, gateway).to_string();
        let to_object = port_object(after, to);
        let related = [port_object(before, from).to_string(), to_object.to_string()];
        let reroute = Reroute {
            gateway: gateway.clone(),
            vids,
            from: from.clone(),
            to: to.clone(),
            to_object,
        };
        let event = Event::new(EventType::Rerouted, object, message).related(related);
        events.push(event.detail(Detail::Reroute(Box::new(reroute))));
    }
    events
}

/// Formats a VLAN set, as in `VLAN 10` or `VLANs 10,20-30`.
pub fn format_vlans(vids: &VlanSet) -> String {
    format!("{} {vids}", if vids.len() == 1 { "VLAN" } else { "VLANs" })
}

impl Drop for EventThread {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The join fails only if the thread panicked, and then there is nothing left to stop.
            let _ = thread.join();
        }
    }
}
