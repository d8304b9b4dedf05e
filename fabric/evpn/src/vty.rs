//! Queries FRR's BGP sessions and the route of the anycast VTEP, on the sockets that `vtysh` uses. It stays in view
//! mode, so it cannot change the configuration.

use std::convert::Infallible;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc::Sender;
use tokio::sync::watch::Receiver;
use tokio::time::{sleep, timeout};

use crate::adapter::{Neighbor, Probe};

const INTERVAL: Duration = Duration::from_millis(200);
/// Timeout of a query: the hold time of FRR's `datacenter` profile. A busy bgpd keeps its sessions, and a hung one has
/// lost them by then.
const TIMEOUT: Duration = Duration::from_secs(9);
const MAX_ANSWER_LEN: usize = 16 << 20;

/// The sockets of FRR's other routing daemons. If one runs, the anycast address need not be in BGP.
const IGP_SOCKETS: [&str; 4] = ["ospfd.vty", "isisd.vty", "fabricd.vty", "ripd.vty"];

/// A probe result, and the anycast address if FRR does not advertise it.
pub(crate) type Answer = (Probe, Option<Ipv4Addr>);

/// Sends a probe result at every interval, and at once when an FRR daemon exits. `anycast` has the address that FRR
/// should advertise.
pub(crate) async fn watch(
    run_dir: &Path,
    anycast: Receiver<Option<Ipv4Addr>>,
    probes: Sender<Answer>,
) -> Infallible {
    loop {
        let Err(fault) = follow(run_dir, &anycast, &probes).await;
        // A send error can be ignored: the receiver is dropped together with this future.
        let _ = probes.send((Err(fault), None)).await;
        sleep(INTERVAL).await;
    }
}

async fn follow(
    run_dir: &Path,
    anycast: &Receiver<Option<Ipv4Addr>>,
    probes: &Sender<Answer>,
) -> Result<Infallible, String> {
    let mut zebra = Vty::connect(run_dir, "zebra").await?;
    let mut bgpd = Vty::connect(run_dir, "bgpd").await?;
    let evpn = zebra.query(b"show evpn json\0").await?;
    if !serde_json::from_slice::<Value>(&evpn).is_ok_and(|evpn| evpn.get("numVnis").is_some()) {
        return Err("EVPN is off in FRR; `sluice fabric frr` prints a configuration".into());
    }
    loop {
        let answer = bgpd.query(b"show bgp l2vpn evpn summary json\0").await?;
        // Without a BGP instance, some versions answer in plain text.
        let probe = Ok(neighbors(&answer).unwrap_or_default());
        let mut unadvertised = *anycast.borrow();
        if let Some(address) = unadvertised {
            let command = format!("show bgp ipv4 unicast {address} json\0");
            if has_own_path(&bgpd.query(command.as_bytes()).await?) || runs_igp(run_dir).await {
                unadvertised = None;
            }
        }
        let _ = probes.send((probe, unadvertised)).await;
        tokio::select! {
            biased;
            _ = zebra.stream.read_u8() => return Err("FRR's zebra has exited; start FRR".into()),
            _ = bgpd.stream.read_u8() => return Err("FRR's bgpd has exited; start FRR".into()),
            () = sleep(INTERVAL) => {}
        }
    }
}

/// Whether one of FRR's IGP daemons runs. A dead one leaves its socket behind, which refuses connections.
async fn runs_igp(run_dir: &Path) -> bool {
    for name in IGP_SOCKETS {
        let error = UnixStream::connect(run_dir.join(name)).await.err().map(|error| error.kind());
        if !matches!(error, Some(io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)) {
            return true;
        }
    }
    false
}

struct Vty {
    path: PathBuf,
    stream: UnixStream,
}

impl Vty {
    async fn connect(run_dir: &Path, daemon: &str) -> Result<Self, String> {
        let path = run_dir.join(daemon).with_extension("vty");
        let stream = UnixStream::connect(&path).await.map_err(|error| fault(&path, &error))?;
        Ok(Self { path, stream })
    }

    async fn query(&mut self, command: &[u8]) -> Result<Vec<u8>, String> {
        let answer = timeout(TIMEOUT, self.exchange(command)).await;
        answer
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| fault(&self.path, &error))
    }

    async fn exchange(&mut self, command: &[u8]) -> io::Result<Vec<u8>> {
        self.stream.write_all(command).await?;
        let mut answer = Vec::new();
        while answer.len() < MAX_ANSWER_LEN {
            if self.stream.read_buf(&mut answer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if let [text @ .., 0, 0, 0, _status] = &answer[..] {
                return Ok(text.to_vec());
            }
        }
        Err(io::Error::other("the answer does not end"))
    }
}

fn fault(path: &Path, error: &io::Error) -> String {
    format!(
        "FRR does not answer on {}: {error}; start it with bgpd=yes in /etc/frr/daemons, or set evpn.run_dir in the node file",
        path.display()
    )
}

/// Parses the sessions from the BGP summary of an address family.
pub(crate) fn neighbors(summary: &[u8]) -> Option<Vec<Neighbor>> {
    let summary: Value = serde_json::from_slice(summary).ok()?;
    let neighbors = summary["peers"].as_object()?.iter().map(|(name, peer)| Neighbor {
        address: name.parse().ok(),
        is_established: peer["state"] == "Established",
        received: peer["pfxRcd"].as_u64().unwrap_or(0),
        sent: peer["pfxSnt"].as_u64().unwrap_or(0),
    });
    Some(neighbors.collect())
}

/// Whether a route of the BGP table has a valid path that this router originates.
pub(crate) fn has_own_path(route: &[u8]) -> bool {
    let route: Value = serde_json::from_slice(route).unwrap_or_default();
    let is_set = |path: &Value, key: &str| path[key].as_bool() == Some(true);
    let mut paths = route["paths"].as_array().into_iter().flatten();
    paths.any(|path| is_set(path, "valid") && is_set(path, "sourced"))
}
