//! One member under test: its directory, its process and its API clients.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use proto::v1;
use proto::v1::gateway_cluster_client::GatewayClusterClient;
use proto::v1::gateway_config_client::GatewayConfigClient;
use proto::v1::gateway_state_client::GatewayStateClient;
use tempfile::TempDir;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};

/// Timeout for any wait, generous enough for a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The cluster port of every member. Each has its own loopback address, so no other connection can take the port while
/// the member is down.
const PORT: u16 = 7601;

/// The program that a member runs.
#[derive(Clone, Debug)]
pub(crate) enum Program {
    /// The witness: consensus, store and API, no forwarder.
    Witness,
    /// The daemon, with these tables of its node file.
    Daemon {
        /// The path of the executable.
        path: PathBuf,
        /// The `[interfaces]` table and any further text for the node file.
        node: String,
    },
}

/// The path of the daemon to measure, from `SLUICED`.
pub(crate) fn daemon() -> PathBuf {
    let path = std::env::var_os("SLUICED").expect("SLUICED names the daemon: use ./scripts/bench");
    PathBuf::from(path)
}

/// Returns a random loopback address that is unlikely to be in use.
pub(crate) fn loopback_address() -> IpAddr {
    let [a, b] = rand::random::<[u8; 2]>();
    IpAddr::V4(Ipv4Addr::new(127, a, b, 1 + rand::random::<u8>() % 250))
}

/// A member process under test.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) name: String,
    program: Program,
    folder: TempDir,
    address: SocketAddr,
    child: Option<Child>,
    /// Connects on first use, and reconnects after the process restarts.
    channel: Channel,
}

impl Member {
    /// Creates a member without starting it. Its directory is under `TMPDIR`.
    pub(crate) fn new(name: &str, program: Program) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("sluice.sock");
        let member = Self {
            name: name.to_owned(),
            program,
            address: SocketAddr::new(loopback_address(), PORT),
            child: None,
            channel: channel(&socket),
            folder,
        };
        member.write_node();
        member
    }

    fn write_node(&self) {
        let Program::Daemon { node, .. } = &self.program else { return };
        let at = |name: &str| self.path(name).display().to_string();
        let (name, address) = (&self.name, self.address);
        let (site, state, socket) = (at("conf/site.yaml"), at("state"), at("sluice.sock"));
        fs::create_dir_all(self.path("conf")).unwrap();
        // Give every daemon all CPUs. If each reserved a CPU for its workers, the remaining work of all daemons on this
        // machine would crowd onto the same other CPUs.
        let last = std::thread::available_parallelism().unwrap().get() - 1;
        let text = format!(
            "name = \"{name}\"\ncores = \"0-{last}\"\nsite = \"{site}\"\nstate = \"{state}\"\n{node}\n[control]\nsocket = \"{socket}\"\n\
             [cluster]\nlisten = \"{address}\"\n"
        );
        fs::write(self.path("sluice.toml"), text).unwrap();
    }

    /// The member's role, which follows from its program.
    pub(crate) fn role(&self) -> v1::MemberRole {
        match self.program {
            Program::Witness => v1::MemberRole::Witness,
            Program::Daemon { .. } => v1::MemberRole::Gateway,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The path of the member's store file.
    pub(crate) fn store(&self) -> PathBuf {
        let folder = self.path("state");
        let found = [folder.join("store"), folder.join("cluster").join("store")];
        let found = found.into_iter().map(|folder| folder.join("cluster.redb"));
        found.into_iter().find(|path| path.exists()).expect("a store")
    }

    fn command(&self) -> Command {
        let mut command = match &self.program {
            Program::Witness => {
                let mut command = Command::new(env!("CARGO_BIN_EXE_sluice-witness"));
                let address = self.address.to_string();
                command.args(["--name", &self.name, "--listen", &address, "--state"]);
                command.arg(self.path("state")).arg("--socket").arg(self.path("sluice.sock"));
                command
            }
            Program::Daemon { path, .. } => {
                let mut command = Command::new(path);
                command.arg("--config").arg(self.path("sluice.toml"));
                command
            }
        };
        command.stdin(Stdio::null()).env_remove("NOTIFY_SOCKET").env_remove("RUST_LOG");
        command
    }

    /// Starts the process and returns at once.
    pub(crate) fn spawn(&mut self) {
        assert!(self.child.is_none(), "{} runs", self.name);
        let log = fs::OpenOptions::new().create(true).append(true).open(self.path("log")).unwrap();
        let mut command = self.command();
        self.child = Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    /// Starts the process and waits until its API responds.
    pub(crate) async fn start(&mut self) {
        self.spawn();
        self.wait_until_ready().await;
    }

    /// Waits until the member's API responds.
    pub(crate) async fn wait_until_ready(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        while self.status().await.is_none() {
            self.must_run();
            assert!(Instant::now() < deadline, "{} does not answer:\n{}", self.name, self.log());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Panics if the process has exited by itself.
    pub(crate) fn must_run(&mut self) {
        if let Some(ended) = self.child.as_mut().and_then(|child| child.try_wait().unwrap()) {
            panic!("{} ended by itself with {ended}:\n{}", self.name, self.log());
        }
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(i32::try_from(self.child.as_ref().expect("a process").id()).unwrap())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).unwrap();
    }

    pub(crate) fn cpu_time(&self) -> Duration {
        crate::figures::cpu_time(self.pid())
    }

    /// The resident anonymous memory, which excludes the program and its libraries.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
        kib.unwrap().trim().parse::<u64>().unwrap() << 10
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        let mut child = self.child.take().expect("a process");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::SIGTERM);
        self.child.take().unwrap().wait().unwrap()
    }

    /// Waits for the process to exit by itself.
    pub(crate) async fn wait_for_exit(&mut self) -> ExitStatus {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.as_mut().expect("a process").try_wait().unwrap() {
                self.child = None;
                return status;
            }
            assert!(Instant::now() < deadline, "{} keeps running:\n{}", self.name, self.log());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// The process's output so far.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(crate) fn config(&self) -> GatewayConfigClient<Channel> {
        GatewayConfigClient::new(self.channel.clone()).max_decoding_message_size(64 << 20)
    }

    pub(crate) fn cluster(&self) -> GatewayClusterClient<Channel> {
        GatewayClusterClient::new(self.channel.clone())
    }

    pub(crate) fn state(&self) -> GatewayStateClient<Channel> {
        GatewayStateClient::new(self.channel.clone())
    }

    /// Returns the cluster status as this member sees it, or `None` if it does not respond.
    pub(crate) async fn status(&self) -> Option<v1::Cluster> {
        let mut client = self.cluster();
        let asked = client.get_cluster(v1::GetClusterRequest {});
        let answer = tokio::time::timeout(Duration::from_secs(2), asked).await;
        Some(answer.ok()?.ok()?.into_inner())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // SIGKILL also ends a process that is paused.
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            let log = self.log();
            let tail = log.len().saturating_sub(4000);
            let tail = log.get(tail..).unwrap_or_default();
            eprintln!("--- end of the log of {}\n{tail}", self.name);
        }
    }
}

fn channel(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connector = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://member").connect_with_connector_lazy(connector)
}
