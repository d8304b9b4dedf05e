//! Queries FRR's BGP sessions and the route of the anycast VTEP, on the sockets that `vtysh` uses. It stays in view
//! mode, so it cannot change the configuration.

pub(crate) mod routes;
pub(crate) mod segments;

use std::io;
use std::net::IpAddr;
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

/// The sockets of FRR's other routing daemons, by address family. If one runs, the anycast address need not be in BGP.
const IGP_SOCKETS_V4: [&str; 4] = ["ospfd.vty", "isisd.vty", "fabricd.vty", "ripd.vty"];
const IGP_SOCKETS_V6: [&str; 4] = ["ospf6d.vty", "isisd.vty", "fabricd.vty", "ripngd.vty"];

/// The first release of FRR that takes a VXLAN device's IPv6 address as its VTEP.
const IPV6_VTEP_VERSION: (u32, u32) = (10, 6);

#[derive(Debug)]
pub(crate) struct Answer {
    pub probe: Probe,
    /// The anycast address, if FRR does not advertise it.
    pub unadvertised: Option<IpAddr>,
    /// Whether FRR supports IPv6 VTEPs; `None` if it does not answer.
    pub has_ipv6: Option<bool>,
}

/// Sends a probe result at every interval, and at once when an FRR daemon exits. `anycast` has the address that FRR
/// should advertise.
pub(crate) async fn watch(
    run_dir: &Path,
    anycast: Receiver<Option<IpAddr>>,
    probes: Sender<Answer>,
) -> ! {
    loop {
        let Err(fault) = follow(run_dir, &anycast, &probes).await;
        // A send error can be ignored: the receiver is dropped together with this future.
        let _ = probes.send(Answer { probe: Err(fault), unadvertised: None, has_ipv6: None }).await;
        sleep(INTERVAL).await;
    }
}

async fn follow(
    run_dir: &Path,
    anycast: &Receiver<Option<IpAddr>>,
    probes: &Sender<Answer>,
) -> Result<!, String> {
    let mut zebra = Vty::connect(run_dir, "zebra").await?;
    let mut bgpd = Vty::connect(run_dir, "bgpd").await?;
    let evpn = zebra.query(b"show evpn json\0").await?;
    if !serde_json::from_slice::<Value>(&evpn).is_ok_and(|evpn| evpn.get("numVnis").is_some()) {
        return Err("EVPN is off in FRR; `sluice fabric frr` prints a configuration".into());
    }
    let has_ipv6 = Some(has_ipv6_vteps(&zebra.query(b"show version\0").await?));
    loop {
        let answer = bgpd.query(b"show bgp l2vpn evpn summary json\0").await?;
        // Without a BGP instance, some versions answer in plain text.
        let probe = Ok(neighbors(&answer).unwrap_or_default());
        let mut unadvertised = *anycast.borrow();
        if let Some(address) = unadvertised {
            let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
            let command = format!("show bgp {family} unicast {address} json\0");
            if has_own_path(&bgpd.query(command.as_bytes()).await?)
                || runs_igp(run_dir, address).await
            {
                unadvertised = None;
            }
        }
        let _ = probes.send(Answer { probe, unadvertised, has_ipv6 }).await;
        tokio::select! {
            biased;
            _ = zebra.stream.read_u8() => return Err("FRR's zebra has exited; start FRR".into()),
            _ = bgpd.stream.read_u8() => return Err("FRR's bgpd has exited; start FRR".into()),
            () = sleep(INTERVAL) => {}
        }
    }
}

/// Whether one of FRR's IGP daemons for the family of `address` runs. A dead one leaves its socket behind, which
/// refuses connections.
async fn runs_igp(run_dir: &Path, address: IpAddr) -> bool {
    for name in if address.is_ipv4() { IGP_SOCKETS_V4 } else { IGP_SOCKETS_V6 } {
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

/// Whether the answer to `show version`, such as `FRRouting 10.6.1 (gw-a) on Linux`, names a release with IPv6 VTEPs.
pub(crate) fn has_ipv6_vteps(answer: &[u8]) -> bool {
    let text = String::from_utf8_lossy(answer);
    let version = text.split_whitespace().nth(1).unwrap_or_default();
    let mut numbers = version.split(['.', '-']).map_while(|number| number.parse::<u32>().ok());
    let major = numbers.next();
    major.zip(numbers.next()).is_some_and(|release| release >= IPV6_VTEP_VERSION)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::{has_ipv6_vteps, runs_igp};

    #[tokio::test]
    async fn igp_counts_only_while_it_runs_and_for_its_address_family() {
        for (socket, families) in [
            ("ospfd.vty", [true, false]),
            ("ospf6d.vty", [false, true]),
            ("isisd.vty", [true, true]),
            ("bgpd.vty", [false, false]),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let runs =
                async |address: &str| runs_igp(folder.path(), address.parse().unwrap()).await;
            let daemon = UnixListener::bind(folder.path().join(socket)).unwrap();
            assert_eq!([runs("192.0.2.1").await, runs("2001:db8::1").await], families, "{socket}");
            drop(daemon);
            assert!(!runs("192.0.2.1").await && !runs("2001:db8::1").await, "{socket}");
        }
    }

    #[test]
    fn ipv6_vteps_need_frr_10_6() {
        let has = |version| has_ipv6_vteps(format!("FRRouting {version} (a) on Linux").as_bytes());
        assert_eq!(["8.4.4", "10.3", "10.5.4", "x"].map(has), [false; 4]);
        assert_eq!(["10.6.0", "10.10-dev", "11.0"].map(has), [true; 3]);
    }
}
