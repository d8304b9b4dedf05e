//! Keeps the IP addresses of the underlay links' kernel taps the same from one run to the next.
//!
//! A tap disappears with the daemon, and its successor starts with a random MAC and no addresses. [`link_local`] derives
//! the link-local address from the link's MAC. The thread `sluice-taps` restores the site's addresses, as `keeper`
//! decides. [`mtu`] gives a tap the MTU of its link.

mod keeper;
pub mod link_local;
pub mod mtu;
mod netlink;

use std::path::Path;
use std::sync::Arc;
use std::{fs, io, mem};

use atomic_file::Mode;
use bridge_model::compile::UnderlayLinkTable;
use nix::errno::Errno;

use self::keeper::{Keeper, Tap};
use self::netlink::Monitor;
use crate::state::Shared;

/// Starts the thread, which runs until the process exits and keeps its file in the folder `state`.
///
/// Call this as the daemon announces readiness: start-up scripts run then, and their grace period begins with this call.
///
/// # Errors
/// The thread cannot be spawned.
pub fn start(shared: &Arc<Shared>, state: &Path) -> io::Result<()> {
    let (shared, path) = (Arc::clone(shared), state.join("tap-addresses"));
    let thread = std::thread::Builder::new().name("sluice-taps".to_owned());
    thread.spawn(move || run(&shared, &path)).map(drop)
}

fn run(shared: &Shared, path: &Path) {
    let monitor = match Monitor::open() {
        Ok(monitor) => monitor,
        Err(error) => {
            tracing::warn!(%error, "cannot open a netlink socket, so taps lose their addresses at a restart");
            return;
        }
    };
    let mut keeper = Keeper::parse(&fs::read_to_string(path).unwrap_or_default());
    let (mut taps, mut is_notified) = (Vec::new(), false);
    let (mut is_unsaved, mut has_warned) = (false, false);
    loop {
        let before = mem::replace(&mut taps, open_taps(shared));
        for tap in keeper.take_due(shared.now(), &taps) {
            restore(&tap);
        }
        if (is_notified || taps != before)
            && keeper.has_unrecorded(&taps)
            && let Ok(assigned) = netlink::addresses()
        {
            is_unsaved |= keeper.record(&taps, &assigned);
        }
        if is_unsaved {
            let saved = save(path, &keeper);
            if let (Err(error), false) = (&saved, has_warned) {
                tracing::warn!(path = %path.display(), %error, "cannot save the addresses of the taps yet, so a restart would lose them");
            }
            (is_unsaved, has_warned) = (saved.is_err(), saved.is_err());
        }
        is_notified = monitor.wait();
    }
}

fn save(path: &Path, keeper: &Keeper) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    atomic_file::replace(path, &temporary, Mode::Exact(0o644), keeper.to_text().as_bytes())
}

/// Returns the open taps of the underlay links, each with its link's addresses.
fn open_taps(shared: &Shared) -> Vec<Tap> {
    let (site, interfaces) = (shared.site(), shared.interfaces.all());
    let tap_of = |link: &UnderlayLinkTable| {
        let tap = interfaces.get(link.kernel?).filter(|interface| interface.is_tap())?;
        let index = tap.kernel_index()?;
        Some(Tap { name: tap.name.clone(), index, addresses: link.addresses.clone() })
    };
    site.tables.underlay.links.iter().filter_map(tap_of).collect()
}

fn restore(tap: &Tap) {
    for &address in &tap.addresses {
        match netlink::add(tap.index, address) {
            Ok(()) => tracing::info!(interface = %tap.name, %address, "tap address restored"),
            Err(Errno::EEXIST) => {}
            Err(error) => {
                tracing::error!(interface = %tap.name, %address, %error, "cannot restore the tap's address: add it with `ip address add`");
            }
        }
    }
}
