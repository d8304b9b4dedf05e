//! A three-member etcd cluster, as a baseline for the cost of replicated writes on this machine.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::member::loopback_address;
use crate::trio::until;

/// The fields of `etcdserverpb.PutRequest` that are used here.
#[derive(Clone, prost::Message)]
struct Put {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// An etcd cluster that runs until it is dropped.
pub(crate) struct Etcd {
    members: Vec<(Child, Channel)>,
    _folder: TempDir,
}

impl Etcd {
    /// Starts etcd with its defaults, plus TLS between members as in Sluice.
    pub(crate) async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let addresses = [(); 3].map(|()| loopback_address());
        let cluster = addresses.map(|ip| format!("{ip}=https://{ip}:7602")).join(",");
        let members = addresses.map(|ip| {
            let (peers, clients) = (format!("https://{ip}:7602"), format!("http://{ip}:7603"));
            let child = Command::new("etcd")
                .current_dir(&folder)
                .args(["--name", &ip.to_string(), "--initial-cluster", &cluster, "--peer-auto-tls"])
                .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
                .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
                .stdout(Stdio::null())
                .stderr(File::create(folder.path().join(format!("{ip}.log"))).unwrap())
                .spawn()
                .expect("etcd is installed: use ./scripts/bench");
            (child, Endpoint::from_shared(clients).unwrap().connect_lazy())
        });
        let etcd = Self { members: members.into(), _folder: folder };
        for member in 0..etcd.members.len() {
            let put = async || etcd.put(member, "ready".to_owned(), Vec::new()).await.is_ok();
            until("etcd to take writes", put).await;
        }
        etcd
    }

    /// Writes one key through a member.
    pub(crate) async fn put(
        &self,
        member: usize,
        key: String,
        value: Vec<u8>,
    ) -> tonic::Result<()> {
        let mut client = Grpc::new(self.members[member].1.clone());
        client.ready().await.map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        let mut request = tonic::Request::new(Put { key, value });
        request.set_timeout(crate::member::TIMEOUT);
        let method = PathAndQuery::from_static("/etcdserverpb.KV/Put");
        client.unary(request, method, ProstCodec::<Put, ()>::default()).await.map(drop)
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for (child, _) in &mut self.members {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
