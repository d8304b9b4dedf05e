//! Tests with real TLS handshakes and key files: which peers are accepted, and which errors the others get.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bridge_model::replicated::{
    ApiRole, ClusterId, NodeId, Purpose, Replicated, Scope, Token, Tokens, WallTime,
};
use futures_util::StreamExt as _;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::ServerName;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::accept::{self, Kind, Origin, Refusals, SecureStream};
use super::files::{self, FileError, KeyDirectory};
use super::identity::{ClientIdentity, MemberIdentity};
use super::pki::{self, Ca, Issued, PkiError, PrivateKey, Root};
use super::reload::{self, Material};
use super::{tls, token};

mod handshakes;
mod keys;
mod requests;

const LIMIT: Duration = Duration::from_secs(20);
const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
const YEAR: Duration = pki::LIFETIME;

#[expect(clippy::disallowed_methods, reason = "certificates of tests are good now")]
fn now() -> WallTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    WallTime(u64::try_from(since.as_millis()).unwrap())
}

fn long_ago() -> WallTime {
    WallTime(now().0 - 2 * u64::try_from(YEAR.as_millis()).unwrap())
}

/// A test cluster's CAs and its hosts' key directories.
struct Site {
    directory: TempDir,
    cluster: ClusterId,
    peer: Ca,
    client: Ca,
}

impl Site {
    fn new(cluster: ClusterId) -> Self {
        let ca = |root| Ca::generate(root, cluster, long_ago()).unwrap();
        Self {
            directory: TempDir::new().unwrap(),
            cluster,
            peer: ca(Root::Peer),
            client: ca(Root::Client),
        }
    }

    fn identity(&self, node: u64) -> MemberIdentity {
        MemberIdentity { cluster: self.cluster, node: NodeId(node) }
    }

    fn keys(&self, node: u64) -> KeyDirectory {
        KeyDirectory::new(self.directory.path().join(format!("{node}/tls")))
    }

    /// Gives a host a member certificate that is issued at time `at`.
    fn admit(&self, node: u64, at: WallTime) -> KeyDirectory {
        let keys = self.keys(node);
        let key = keys.member_key().unwrap();
        let request = key.signing_request().unwrap();
        let certificate = self.peer.issue_member(&request, self.identity(node), at).unwrap();
        keys.save_member(&certificate, self.peer.certificate()).unwrap();
        keys.save_ca_certificate(Root::Client, self.client.certificate()).unwrap();
        keys
    }

    fn member(&self, node: u64) -> Arc<Material> {
        Material::load(self.admit(node, now()).member_paths()).unwrap()
    }

    /// Creates the TLS material of a host's API server.
    fn api(&self, node: u64) -> Arc<Material> {
        let keys = self.keys(node);
        keys.save_ca_certificate(Root::Client, self.client.certificate()).unwrap();
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let key = keys.server_key().unwrap();
        keys.save_server(&self.client.issue_server(&key, &hosts, now()).unwrap()).unwrap();
        Material::load(keys.server_paths()).unwrap()
    }

    fn client_of(&self, name: &str, role: ApiRole, at: WallTime) -> Issued {
        let identity = ClientIdentity {
            cluster: self.cluster,
            name: name.into(),
            role,
            scope: Scope::default(),
        };
        self.client.issue_client(&identity, YEAR, at).unwrap()
    }

    /// Returns the TLS configuration of an API client with this certificate.
    fn connector(&self, own: Option<&Issued>) -> Arc<ClientConfig> {
        connector(&self.client, own)
    }
}

fn connector(trusted: &Ca, own: Option<&Issued>) -> Arc<ClientConfig> {
    let roots = reload::roots([trusted.certificate().clone()]).unwrap();
    let builder = ClientConfig::builder_with_provider(tls::provider())
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match own {
        Some(own) => {
            builder.with_client_auth_cert(vec![own.certificate.clone()], own.key.der()).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

/// A listener with its accepted and refused connections.
struct Server {
    address: SocketAddr,
    streams:
        std::pin::Pin<Box<dyn tokio_stream::Stream<Item = std::io::Result<SecureStream>> + Send>>,
    refusals: Arc<Refusals>,
}

impl Server {
    async fn listen(kind: Kind, material: &Arc<Material>) -> Self {
        let config: Arc<ServerConfig> = match kind {
            Kind::Peers => tls::peer_server(material).unwrap(),
            Kind::Api => tls::api_server(material).unwrap(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let refusals = Arc::new(Refusals::default());
        let streams = Box::pin(accept::incoming(listener, kind, config, Arc::clone(&refusals)));
        Self { address, streams, refusals }
    }

    /// Waits for the next connection, and returns it or the reason why it was refused.
    async fn next(&mut self) -> Result<SecureStream, String> {
        let before = self.refusals.count();
        self.outcome(before).await
    }

    async fn outcome(&mut self, before: u64) -> Result<SecureStream, String> {
        let waited = tokio::time::timeout(LIMIT, async {
            loop {
                tokio::select! {
                    stream = self.streams.next() => return Ok(stream.unwrap().unwrap()),
                    () = tokio::time::sleep(Duration::from_millis(5)) => {}
                }
                if self.refusals.count() > before {
                    return Err(self.refusals.last().unwrap());
                }
            }
        });
        waited.await.expect("the connection is neither accepted nor refused")
    }

    /// Connects a client, and returns the outcome on the server side and on the client side.
    async fn handshake(
        &mut self,
        client: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> (Result<SecureStream, String>, Result<TlsStream<TcpStream>, String>) {
        let before = self.refusals.count();
        let client = tokio::spawn(connect(self.address, client, name));
        let server = self.outcome(before).await;
        (server, client.await.unwrap())
    }
}

async fn connect(
    address: SocketAddr,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> Result<TlsStream<TcpStream>, String> {
    let stream = TcpStream::connect(address).await.unwrap();
    TlsConnector::from(config).connect(name, stream).await.map_err(|error| {
        let of_tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        of_tls.map_or_else(|| error.to_string(), tls::explain)
    })
}

fn member_name() -> ServerName<'static> {
    tls::member_server_name().unwrap()
}

fn host_name() -> ServerName<'static> {
    ServerName::try_from("localhost").unwrap()
}

/// Returns the server's reason for refusing a connection, and panics if it was accepted.
fn refusal(outcome: Result<SecureStream, String>) -> String {
    match outcome {
        Ok(stream) => panic!("let in: {:?}", stream.origin()),
        Err(why) => why,
    }
}
