//! Fuzzes the REST API: methods, paths, queries and bodies are sent to the real server of a one-member cluster.
//!
//! The mock host rejects every change during validation, so each input sees the same site.

use std::error::Error;
use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{MemberRole, Replicated, WallTime};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{Name, Revision};
use cluster::api::{Api, ApiServer, Listener, LocalHost};
use cluster::host::{Cluster, Options};
use cluster_raft::node::Timing;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tonic::service::Routes;

use crate::Outcome;
use crate::files::assert_exportable;

const METHODS: [&str; 5] = ["GET", "POST", "PATCH", "DELETE", "PUT"];
const REFUSAL: &str = "the fuzz target changes nothing";
/// Maximum size of an error body, which must also fit into gRPC headers.
const ERROR_BYTES_MAX: usize = 32 << 10;

/// A server on a socket in a temporary folder.
#[derive(Debug)]
pub struct Rest {
    socket: PathBuf,
    cluster: Cluster,
    _server: ApiServer,
    runtime: Runtime,
    _folder: TempDir,
}

impl Rest {
    /// Starts the server.
    pub fn start() -> Self {
        Self::try_start().unwrap_or_else(|error| panic!("the server does not start: {error}"))
    }

    fn try_start() -> Result<Self, Box<dyn Error>> {
        let folder = tempfile::tempdir()?;
        let socket = folder.path().join("api.sock");
        let options = Options {
            name: "h".parse()?,
            role: MemberRole::Gateway,
            version: "fuzz".to_owned(),
            directory: folder.path().join("cluster"),
            listen: Vec::new(),
            advertise: Vec::new(),
            first_site: Arc::new(site::parse("site.yaml", include_str!("site.yaml"))?),
            wall: Arc::new(|| WallTime(1_000_000)),
            seed: 1,
            timing: Timing { request_timeout: Duration::from_secs(120), ..Timing::default() },
        };
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (cluster, server) = runtime.block_on(async {
            let cluster = Cluster::start(options).await?;
            cluster.follow().wait_for(|state| !state.topology.bridges.is_empty()).await?;
            let backend = Arc::new(cluster.clone());
            let api =
                Api::new(backend, Arc::new(RefusingHost), None, |_| Routes::default(), &[]).await?;
            let server = api.serve(Listener::Local(UnixListener::bind(&socket)?))?;
            Ok::<_, Box<dyn Error>>((cluster, server))
        })?;
        Ok(Self { socket, cluster, _server: server, runtime, _folder: folder })
    }

    /// Sends an input of three lines: `METHOD target`, an optional header, and the body. The server must respond, not
    /// with status 500, and an error must be bounded JSON.
    pub fn request(&self, input: &[u8]) -> Outcome {
        let Some(request) = http(input) else { return Outcome::Refused };
        let (status, body) =
            self.exchange(&request).unwrap_or_else(|error| panic!("no answer: {error}"));
        assert_ne!(status, 500, "{body}");
        assert!(body.len() <= ERROR_BYTES_MAX, "an error of {} bytes", body.len());
        // The HTTP library refuses some requests itself, without a body.
        assert!(body.is_empty() || body.starts_with("{\"error\""), "{status}: {body}");
        Outcome::from(status < 400 || body.contains(REFUSAL))
    }

    /// Sends a request, and returns the status and, for an error, the body. A successful body is not read, because a
    /// watch never ends.
    fn exchange(&self, request: &[u8]) -> io::Result<(u16, String)> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.write_all(request)?;
        let mut answer = BufReader::new(stream);
        let mut line = String::new();
        answer.read_line(&mut line)?;
        let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status = status.ok_or_else(|| io::Error::other(format!("status line {line:?}")))?;
        let mut rest = String::new();
        if status >= 400 {
            // A server that closes without reading the request body resets the connection after its response.
            _ = answer.read_to_string(&mut rest);
        }
        Ok((status, rest.split_once("\r\n\r\n").unwrap_or_default().1.to_owned()))
    }
}

impl Drop for Rest {
    fn drop(&mut self) {
        self.runtime.block_on(self.cluster.stop());
    }
}

/// Builds a well-formed HTTP request from the input, so that the fuzzer exercises Sluice rather than the HTTP library.
fn http(input: &[u8]) -> Option<Vec<u8>> {
    let mut lines = input.splitn(3, |byte| *byte == b'\n');
    let first = lines.next()?;
    let (header, body) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let (method, target) = METHODS
        .iter()
        .find_map(|method| Some((method, first.strip_prefix(format!("{method} /").as_bytes())?)))?;
    let mut head = format!("{method} /");
    for &byte in target {
        if byte.is_ascii_graphic() {
            head.push(byte.into());
        } else {
            _ = write!(head, "%{byte:02x}");
        }
    }
    _ = write!(
        head,
        " HTTP/1.1\r\nhost: fuzz\r\nconnection: close\r\ncontent-length: {}\r\n",
        body.len()
    );
    let header = String::from_utf8_lossy(header);
    let is_ours =
        ["content-type:", "accept:", "if-match:"].iter().any(|name| header.starts_with(name));
    if is_ours && !header.contains(char::is_control) && !header.contains("grpc") {
        _ = write!(head, "{header}\r\n");
    }
    Some([head.as_bytes(), b"\r\n", body].concat())
}

#[derive(Debug)]
struct RefusingHost;

#[tonic::async_trait]
impl LocalHost for RefusingHost {
    /// Asserts that any valid site that a request produces round-trips as a site file, then rejects the change.
    async fn check(&self, site: Arc<Topology>, _: bool) -> Result<Vec<String>, Failure> {
        if site.check().is_ok() {
            assert_exportable(&site);
        }
        Err(Failure::new(ErrorReason::LimitExceeded, REFUSAL))
    }

    fn offer_text(&self, _: &Topology, _: String) {}

    async fn programmed(&self, _: Revision, _: Duration) -> bool {
        true
    }

    async fn site_file(&self, _current: Arc<Replicated>) -> Result<(Topology, String), Failure> {
        Err(Failure::new(ErrorReason::SiteFileMissing, REFUSAL))
    }

    fn applied(&self) -> Revision {
        Revision::default()
    }

    fn conditions(&self) -> Vec<v1::Condition> {
        Vec::new()
    }

    fn effective_mtu(&self, _: &Name) -> Option<u32> {
        None
    }
}
