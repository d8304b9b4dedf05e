//! Accepts connections on the member and API listeners: performs the TLS handshake and identifies the peer. A service
//! finds the result as [`Origin`] in a request's extensions.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bridge_model::replicated::{ClusterId, NodeId};
use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;

use super::connection::Connection;
use super::identity::{Certified, ClientIdentity, MemberIdentity};
use super::tls;

/// Timeout of a TLS handshake.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);

/// Maximum number of concurrent handshakes.
const HANDSHAKES: usize = 128;

/// Delay after `accept` fails, for example because file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Minimum interval between two logged refusals.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The identity of a connection's peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A process on the local socket, with its user ID.
    Local(u32),
    /// A remote peer that presented no certificate.
    Anonymous(SocketAddr),
    /// A cluster member, with its certificate.
    Member(SocketAddr, Certified<MemberIdentity>),
    /// An API client, with its certificate.
    Client(SocketAddr, Certified<ClientIdentity>),
}

impl Origin {
    /// The peer's address, or `None` on the local socket.
    pub fn remote(&self) -> Option<SocketAddr> {
        match self {
            Self::Local(_) => None,
            Self::Anonymous(remote) | Self::Member(remote, _) | Self::Client(remote, _) => {
                Some(*remote)
            }
        }
    }

    /// Returns the peer's member certificate if it is for `cluster`. Used by the `Peer` service. The caller must check
    /// that the member and its key are still in the member list.
    ///
    /// # Errors
    /// Fails if the peer has no member certificate of that cluster.
    pub fn member(&self, cluster: ClusterId) -> Result<&Certified<MemberIdentity>, Failure> {
        let refused = |message: String| Failure::new(ErrorReason::Unauthenticated, message);
        let Self::Member(_, certified) = self else {
            return Err(refused(
                "only members of the cluster may call this, and no member certificate was presented"
                    .to_owned(),
            ));
        };
        if certified.identity.cluster != cluster {
            return Err(refused(format!(
                "the certificate belongs to {}, and this is cluster {cluster}",
                certified.identity
            )));
        }
        Ok(certified)
    }
}

/// Checks that the sender named in a peer message matches the caller's certificate, and that the message is addressed
/// to this member.
///
/// # Errors
/// Fails if the cluster, the sender or the recipient does not match.
pub fn check_sender(
    certified: &Certified<MemberIdentity>,
    cluster_id: &[u8],
    from: u64,
    to: u64,
    own: NodeId,
) -> Result<(), Failure> {
    let refused = |message: String| Failure::new(ErrorReason::Unauthenticated, message);
    let identity = certified.identity;
    if cluster_id != identity.cluster.0 {
        let claimed = super::hexadecimal(cluster_id);
        return Err(refused(format!(
            "the message claims cluster {claimed} but came from {identity}"
        )));
    }
    if from != identity.node.0 {
        return Err(refused(format!(
            "the message claims to be from member {from} but came from {identity}"
        )));
    }
    if to != own.0 {
        return Err(refused(format!("the message is for member {to}, and this is member {own}")));
    }
    Ok(())
}

/// The kind of certificate that a listener accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Member certificates.
    Peers,
    /// API client certificates.
    Api,
}

impl Kind {
    /// The section of the node file that opens such a listener.
    const fn section(self) -> &'static str {
        match self {
            Self::Peers => "cluster",
            Self::Api => "api",
        }
    }
}

/// The number of refused connections, and the reason for the last refusal.
#[derive(Debug, Default)]
pub struct Refusals {
    count: AtomicU64,
    last: Mutex<Option<(String, Instant)>>,
}

impl Refusals {
    /// Number of refused connections.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// The address and reason of the last refusal.
    pub fn last(&self) -> Option<String> {
        self.last.lock().as_ref().map(|(why, _)| why.clone())
    }

    /// Records a connection that was refused after its handshake.
    pub fn note_for(&self, kind: Kind, origin: &Origin, why: &str) {
        if let Some(remote) = origin.remote() {
            self.note(kind, remote, why);
        }
    }

    fn note(&self, kind: Kind, remote: SocketAddr, why: &str) {
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let now = Instant::now();
        let mut last = self.last.lock();
        let logged = last.as_ref().map(|(_, at)| *at);
        let due = logged.is_none_or(|at| now.duration_since(at) >= LOG_INTERVAL);
        if due {
            tracing::warn!(listener = kind.section(), %remote, refused = count, "a connection was refused: {why}");
        }
        let at = if due { now } else { logged.unwrap_or(now) };
        *last = Some((format!("{remote}: {why}"), at));
    }
}

/// A connection after its handshake.
pub type SecureStream = Connection<TlsStream<TcpStream>, Origin>;

/// Returns the stream of accepted connections, for `Server::serve_with_incoming`. Handshakes run concurrently, and a
/// failed one is only recorded in `refusals`. Dropping the stream closes the listener.
pub fn incoming(
    listener: TcpListener,
    kind: Kind,
    config: Arc<ServerConfig>,
    refusals: Arc<Refusals>,
) -> impl Stream<Item = io::Result<SecureStream>> + Send + use<> {
    let (ready, accepted) = mpsc::channel(HANDSHAKES);
    tokio::spawn(async move {
        tokio::select! {
            () = accept(&listener, kind, TlsAcceptor::from(config), &refusals, &ready) => {}
            () = ready.closed() => {}
        }
    });
    ReceiverStream::new(accepted)
}

async fn accept(
    listener: &TcpListener,
    kind: Kind,
    acceptor: TlsAcceptor,
    refusals: &Arc<Refusals>,
    ready: &mpsc::Sender<io::Result<SecureStream>>,
) {
    let slots = Arc::new(Semaphore::new(HANDSHAKES));
    loop {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { return };
        let (stream, remote) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(listener = kind.section(), %error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (acceptor, refusals, ready) = (acceptor.clone(), Arc::clone(refusals), ready.clone());
        tokio::spawn(async move {
            match timeout(HANDSHAKE_LIMIT, handshake(stream, remote, kind, &acceptor)).await {
                // Sending fails only if the server is stopping.
                Ok(Ok(stream)) => drop(ready.send(Ok(stream)).await),
                Ok(Err(why)) => refusals.note(kind, remote, &why),
                Err(_) => refusals.note(kind, remote, "the handshake took too long"),
            }
            drop(slot);
        });
    }
}

async fn handshake(
    stream: TcpStream,
    remote: SocketAddr,
    kind: Kind,
    acceptor: &TlsAcceptor,
) -> Result<SecureStream, String> {
    // Messages are small and urgent. Failing to set `TCP_NODELAY` only adds latency.
    let _ = stream.set_nodelay(true);
    let stream = acceptor.accept(stream).await.map_err(|error| {
        let of_tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        of_tls.map_or_else(|| error.to_string(), tls::explain)
    })?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let odd = |error| format!("its certificate is from the right CA but invalid: {error}");
    let origin = match (chain.split_first(), kind) {
        (None, _) => Origin::Anonymous(remote),
        (Some((der, rest)), Kind::Peers) => Origin::Member(
            remote,
            MemberIdentity::from_certificate(der).map_err(odd)?.with_chain(rest),
        ),
        (Some((der, rest)), Kind::Api) => Origin::Client(
            remote,
            ClientIdentity::from_certificate(der).map_err(odd)?.with_chain(rest),
        ),
    };
    Ok(Connection::new(stream, origin))
}
