//! The listener for members, with mutual TLS. Serves the member-to-member services and the admission of joining hosts.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;

use cluster_raft::transport::MESSAGE_BYTES;
use cluster_security::accept::Refusals;
use cluster_security::tls;
use nix::sys::socket::{setsockopt, sockopt};
use proto::cluster::admission_server::AdmissionServer;
use proto::cluster::relay_server::RelayServer;
use proto::cluster::stream_relay_server::StreamRelayServer;
use tokio::net::{TcpListener, TcpSocket};
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;

use super::peer_handler::HostHandler;
use super::relay::RelayService;
use crate::host::StartError;
use crate::host::keys::Trust;
use crate::host::membership::admission::Admission;
use crate::host::state::Shared;
use crate::intake;
use crate::transport::relay;
use crate::transport::server::{self, MemberInterceptor, PeerService, Serving};

/// Maximum size of a join request, in bytes.
const ADMISSION_LIMIT: usize = 16 * 1024;

/// An open listener. It is closed when dropped.
#[derive(Debug)]
pub(crate) struct Listener {
    address: SocketAddr,
    socket: std::net::TcpListener,
    refusals: Arc<Refusals>,
    serving: Serving,
}

impl Listener {
    /// Listens at `address`.
    pub(crate) async fn open(
        shared: &Arc<Shared>,
        trust: &Arc<Trust>,
        address: SocketAddr,
    ) -> Result<Self, StartError> {
        let failed = |error: std::io::Error| StartError::Listen { address, why: error.to_string() };
        let has_others = shared.options.listen.len() > 1;
        let socket = match TcpListener::bind(address).await {
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable && has_others => {
                tracing::warn!(%address, "no interface has this cluster address; it will be used once one does");
                bind_in_advance(address)
            }
            bound => bound,
        };
        let socket = socket.and_then(TcpListener::into_std).map_err(failed)?;
        let refusals = Arc::new(Refusals::default());
        let serving = serve(shared, trust, &socket, refusals.clone()).map_err(failed)?;
        Ok(Self { address, socket, refusals, serving })
    }

    /// Switches to new keys. Connections made with the old ones are closed.
    pub(crate) fn replace(
        &mut self,
        shared: &Arc<Shared>,
        trust: &Arc<Trust>,
    ) -> Result<(), StartError> {
        let address = self.address;
        let serving = serve(shared, trust, &self.socket, self.refusals.clone())
            .map_err(|error| StartError::Listen { address, why: error.to_string() })?;
        drop(std::mem::replace(&mut self.serving, serving));
        Ok(())
    }
}

/// Binds an address that no interface has yet, as can happen after booting with a dead switch.
fn bind_in_advance(address: SocketAddr) -> std::io::Result<TcpListener> {
    const BACKLOG: u32 = 1024;
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    setsockopt(&socket, sockopt::IpFreebind, &true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn serve(
    shared: &Arc<Shared>,
    trust: &Arc<Trust>,
    socket: &std::net::TcpListener,
    refusals: Arc<Refusals>,
) -> std::io::Result<Serving> {
    let listener = TcpListener::from_std(socket.try_clone()?)?;
    let config = tls::peer_server(trust.material()).map_err(std::io::Error::other)?;
    let me = trust.identity();
    let membership = Arc::clone(shared);
    let peers = PeerService::server(
        me.cluster,
        me.node,
        Arc::new(move |node, key| !membership.is_non_member(node, Some(key))),
        Arc::new(HostHandler(Arc::clone(shared))),
    );
    let admission = AdmissionServer::new(Admission::new(shared.clone()))
        .max_decoding_message_size(ADMISSION_LIMIT);
    let relayed = RelayServer::new(RelayService(Arc::clone(shared)))
        .max_decoding_message_size(relay::REQUEST_BYTES);
    let relayed = InterceptedService::new(relayed, MemberInterceptor::new(me.cluster));
    let streamed = StreamRelayServer::new(RelayService(Arc::clone(shared)))
        .max_decoding_message_size(relay::REQUEST_BYTES);
    let streamed = InterceptedService::new(streamed, MemberInterceptor::new(me.cluster));
    // The requests of the other services are too short to take much memory.
    let peers = intake::for_members(Routes::new(peers), MESSAGE_BYTES);
    let routes = peers.add_service(admission).add_service(relayed).add_service(streamed);
    Ok(server::serve(listener, config, refusals, routes))
}
