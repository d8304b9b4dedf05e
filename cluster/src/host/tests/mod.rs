//! Clusters of several hosts in one process, over TCP and TLS on the loopback.

mod addresses;
mod clients;
mod clocks;
mod expiry;
mod joining;
mod keys;
mod relay;
mod rotation;
mod running;
mod storage;

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bridge_model::replicated::{
    Action, Author, Change, Edit, MemberRole, Object, Presence, Replicated, RequestId, WallTime,
};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::Name;
use cluster_raft::node::{Proposed, Timing};
use proto::failure::Failure;
use proto::v1::{self, create_token_request::Purpose};

use super::{Cluster, Options};
use crate::transport::addresses::AddressBook;

/// Timeout for any wait, generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The tests' wall clock: real time, so that certificates are valid, plus an adjustable offset.
#[derive(Clone, Default)]
struct Clock(Arc<AtomicI64>);

impl Clock {
    fn advance(&self, by: Duration) {
        self.0.fetch_add(milliseconds(by).try_into().unwrap(), Ordering::Relaxed);
    }

    fn set_days_ahead(&self, days: i64) {
        self.0.store(days * 24 * 60 * 60 * 1000, Ordering::Relaxed);
    }

    #[expect(clippy::disallowed_methods, reason = "certificates are checked by the real time")]
    fn now(&self) -> WallTime {
        let real = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        WallTime(milliseconds(real).saturating_add_signed(self.0.load(Ordering::Relaxed)))
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap()
}

/// A test host that can be restarted.
struct Host {
    cluster: Option<Cluster>,
    options: Options,
    clock: Clock,
    _directory: Option<tempfile::TempDir>,
}

fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn options(label: &str, role: MemberRole, directory: &Path, clock: &Clock) -> Options {
    let clock = clock.clone();
    Options {
        name: name(label),
        role,
        version: format!("test-{label}"),
        directory: directory.to_owned(),
        listen: vec![free_address()],
        advertise: Vec::new(),
        first_site: Arc::default(),
        wall: Arc::new(move || clock.now()),
        seed: 7,
        // Slow enough for a debug build on a busy machine.
        timing: Timing {
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(900),
            election_max: Duration::from_millis(1800),
            request_timeout: Duration::from_secs(10),
            ..Timing::default()
        },
    }
}

impl Host {
    async fn new(label: &str) -> Self {
        Self::with(label, |_| {}).await
    }

    async fn with(label: &str, change: impl FnOnce(&mut Options)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let clock = Clock::default();
        let mut options = options(label, MemberRole::Gateway, directory.path(), &clock);
        change(&mut options);
        let cluster = Some(Cluster::start(options.clone()).await.unwrap());
        Self { cluster, options, clock, _directory: Some(directory) }
    }

    fn cluster(&self) -> &Cluster {
        self.cluster.as_ref().unwrap()
    }

    /// Stops the host as a crash would, without notifying other members.
    async fn kill(&mut self) {
        self.cluster = None;
        let address = self.options.listen[0];
        until("the address is free", || TcpListener::bind(address).is_ok()).await;
    }

    async fn restart(&mut self) {
        self.cluster = Some(Cluster::start(self.options.clone()).await.unwrap());
    }

    async fn settled(&self) {
        until("a state that knows this host", || {
            let state = self.cluster().state();
            state.members.by_name(&self.options.name).is_some_and(|me| me.incarnation > 0)
        })
        .await;
    }

    async fn token(&self, role: v1::MemberRole) -> Result<String, Failure> {
        let request = v1::CreateTokenRequest {
            purpose: Some(Purpose::Join(role.into())),
            ..v1::CreateTokenRequest::default()
        };
        Ok(self.cluster().create_token(author(), request).await?.token)
    }

    async fn join(&self, token: &str) -> Result<v1::JoinClusterResponse, Failure> {
        let request =
            v1::JoinClusterRequest { token: token.to_owned(), ..v1::JoinClusterRequest::default() };
        self.cluster().join(request).await
    }
}

fn author() -> Author {
    Author::new("test", "test")
}

fn bridge(label: &str) -> Object {
    let site = site::parse("t", &format!("bridges:\n- name: {label}\n")).unwrap();
    Object::Bridge(site.bridges.values().next().unwrap().clone())
}

async fn add(host: &Cluster, label: &str) -> Result<Proposed, Failure> {
    let edits = vec![Edit::Put(bridge(label), Presence::Any)];
    let change = Action::Change(Change { edits, ..Change::default() });
    let request = RequestId { id: format!("add-{label}"), digest: 1 };
    host.propose(change, author(), Some(request)).await
}

fn has(state: &Replicated, label: &str) -> bool {
    state.topology.bridges.contains_key(&name(label))
}

fn site_with(label: &str) -> Arc<Topology> {
    Arc::new(site::parse("t", &format!("bridges:\n- name: {label}\n")).unwrap())
}

/// Waits for a condition.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let waited = tokio::time::timeout(TIMEOUT, async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    assert!(waited.await.is_ok(), "not in time: {what}");
}

/// Starts a gateway that is initialised and ready to admit others.
async fn founder() -> Host {
    let host = Host::new("gw-a").await;
    host.settled().await;
    host.cluster().init().await.unwrap();
    host
}

/// Three gateways in one cluster.
async fn three_gateways() -> BTreeMap<&'static str, Host> {
    let a = founder().await;
    let (b, c) = (Host::new("gw-b").await, Host::new("gw-c").await);
    for host in [&b, &c] {
        host.settled().await;
        let token = a.token(v1::MemberRole::Gateway).await.unwrap();
        host.join(&token).await.unwrap();
    }
    let hosts = BTreeMap::from([("gw-a", a), ("gw-b", b), ("gw-c", c)]);
    until("three voters", || hosts.values().all(|host| host.cluster().status().voters.len() == 3))
        .await;
    hosts
}
