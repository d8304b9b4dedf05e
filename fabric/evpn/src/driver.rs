//! Connects the adapter to the host, the kernel, FRR and the clock.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use fabric::Session;
use ipnet::IpNet;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc::{self, Receiver};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::adapter::Adapter;
use crate::kernel::{Alternatives, Notice, Object, Request};
use crate::netlink::{Backlog, Client, Monitor};
use crate::segments::Placement;
use crate::vty;

/// Pause between iterations, so that the notifications of one change arrive together and other tasks can run.
const PAUSE: Duration = Duration::from_millis(1);
/// Delay before a kernel dump is repeated if entries changed during it, since it may then have skipped some. Doubles
/// with each repeat.
const FIRST_REREAD: Duration = Duration::from_secs(5);

/// Keeps the kernel's mirror devices and the host in sync. `run_dir` is the folder of FRR's vty sockets.
///
/// The mirror devices are left in place when this future is dropped, so that FRR withdraws no routes; the next run
/// reuses them.
pub async fn run(session: Session, run_dir: PathBuf) -> io::Result<!> {
    let (sender, probes) = mpsc::channel(1);
    let (placed, placements) = mpsc::channel(1);
    let (anycast, wanted) = watch::channel(None);
    let (contested, asked) = watch::channel(Vec::new());
    let (answers, alternatives) = mpsc::channel(1);
    tokio::select! {
        never = vty::routes::watch(&run_dir, asked, answers) => match never {},
        never = vty::watch(&run_dir, wanted, sender) => match never {},
        never = vty::segments::watch(&run_dir, placed) => match never {},
        Err(error) = drive(&session, &anycast, &contested, probes, placements, alternatives) => Err(io::Error::new(error.kind(), format!("netlink: {error}"))),
    }
}

/// Removes the devices and addresses that [`run`] left in the kernel, so that FRR withdraws this host's routes.
pub fn remove_mirror() -> io::Result<()> {
    let mut client = Client::open()?;
    let (mut requests, mut has_devices) = (Vec::new(), false);
    client.objects(|notice| match notice {
        Notice::New(Object::Anycast(tap, address)) => {
            requests.push(Request::DeleteAnycast(tap, address));
        }
        Notice::New(Object::Link(link)) => has_devices |= link.device().is_some(),
        _ => {}
    })?;
    requests.extend(has_devices.then_some(Request::DeleteAll));
    client.execute(&requests)?.first().map_or(Ok(()), |(_, errno)| Err((*errno).into()))
}

async fn drive(
    session: &Session,
    anycast: &watch::Sender<Option<IpAddr>>,
    contested: &watch::Sender<Vec<IpNet>>,
    mut probes: Receiver<vty::Answer>,
    mut placements: Receiver<Placement>,
    mut alternatives: Receiver<Alternatives>,
) -> io::Result<!> {
    let started = Instant::now();
    let mut adapter = Adapter::default();
    let mut client = Client::open()?;
    let mut reread_after = FIRST_REREAD;
    loop {
        // Open a new socket, because notifications queued in the old one predate the dump.
        #[expect(
            deprecated,
            reason = "sound, as `Monitor` owns its descriptor; the successor is unsafe"
        )]
        let mut monitor = AsyncFd::with_interest(Monitor::open()?, Interest::READABLE)?;
        adapter.forget_kernel();
        client.objects(|notice| adapter.notice(notice))?;
        let mut reread_at = None;
        let mut backlog = monitor.get_mut().read(|notice| {
            reread_at.get_or_insert_with(|| started.elapsed() + reread_after);
            adapter.notice(notice);
        })?;
        while backlog != Backlog::Overrun && reread_at.is_none_or(|at| started.elapsed() < at) {
            // Plan new requests only after all notifications are read, so that the effects of earlier requests are
            // known.
            if backlog == Backlog::Empty {
                if adapter.needs_routes(started.elapsed()) {
                    adapter.set_routes(started.elapsed(), client.routes()?);
                    contested.send_replace(adapter.contested().to_vec());
                }
                for (request, errno) in client.execute(&adapter.requests(started.elapsed()))? {
                    adapter.refused(started.elapsed(), request, errno);
                }
            }
            session.send(adapter.updates(started.elapsed()));
            anycast.send_replace(adapter.anycast());
            tokio::select! {
                events = session.events() => events.into_iter().for_each(|event| adapter.event(event)),
                Some(vty::Answer { probe, unadvertised, has_ipv6 }) = probes.recv() => {
                    if let Some(has_ipv6) = has_ipv6 {
                        adapter.set_ipv6_support(has_ipv6);
                    }
                    adapter.probe(started.elapsed(), probe);
                    adapter.record_unadvertised(unadvertised);
                }
                Some(placement) = placements.recv() => adapter.set_placement(placement),
                Some(routes) = alternatives.recv() => adapter.set_alternatives(routes),
                ready = monitor.readable() => {
                    ready?.clear_ready();
                    sleep(PAUSE).await;
                }
                () = sleep(PAUSE), if backlog == Backlog::More || adapter.has_work() => {}
            }
            backlog = monitor.get_mut().read(|notice| adapter.notice(notice))?;
        }
        if backlog == Backlog::Overrun {
            tracing::warn!(
                "the kernel has dropped netlink notifications; reading the EVPN mirror again"
            );
            reread_after = FIRST_REREAD;
            sleep(PAUSE).await;
        } else {
            reread_after *= 2;
        }
    }
}
