//! Writers that create and delete VLAN links through random members. Like an orchestrator, each retries a write with
//! the same request ID until its outcome is known.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use proto::failure::Failure;
use proto::v1;
use proto::v1::ErrorReason;
use proto::v1::gateway_config_client::GatewayConfigClient;
use proto::v1::resource::Spec;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Channel;

use crate::ledger::{Acknowledged, History, Ledger};
use crate::member::{Member, TIMEOUT};
use crate::trio::Trio;

/// Number of VLANs per writer.
const VLANS: u16 = 40;
/// Timeout of one attempt, after which another member is tried.
const ATTEMPT: Duration = Duration::from_millis(2500);
/// How long a member that did not respond is avoided.
const AVOID_FOR: Duration = Duration::from_millis(1000);
/// Interval between two reads of the revision history. The history keeps 10000 records, far more than are written in
/// one interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The API clients of all members.
#[derive(Debug)]
pub(crate) struct Clients {
    config: Vec<GatewayConfigClient<Channel>>,
    begin: Instant,
    /// For each member, until when it is avoided, in milliseconds since `begin`.
    suspect: Vec<AtomicU64>,
    /// Number of attempts per outcome.
    outcomes: parking_lot::Mutex<BTreeMap<String, u64>>,
}

impl Clients {
    pub(crate) fn new(trio: &Trio) -> Arc<Self> {
        Arc::new(Self {
            config: trio.members.iter().map(Member::config).collect(),
            begin: Instant::now(),
            suspect: trio.members.iter().map(|_| AtomicU64::new(0)).collect(),
            outcomes: parking_lot::Mutex::default(),
        })
    }

    /// Time since the load began.
    pub(crate) fn elapsed(&self) -> Duration {
        self.begin.elapsed()
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_millis()).unwrap()
    }

    /// Picks a random member, preferring those that responded recently.
    fn choose(&self) -> usize {
        let start = usize::from(rand::random::<u16>());
        let mut order = (0..self.config.len()).map(|step| (start + step) % self.config.len());
        let trusted = |at: &usize| self.suspect[*at].load(Ordering::Relaxed) <= self.now();
        order.clone().find(trusted).or_else(|| order.next()).unwrap()
    }

    /// Sends the write once, to a random member.
    async fn attempt(&self, write: &Write) -> Result<v1::ChangeResponse, Option<Failure>> {
        let at = self.choose();
        let mut config = self.config[at].clone();
        let sent = async {
            match write.clone() {
                Write::Create(request) => config.create_resource(request).await,
                Write::Delete(request) => config.delete_resource(request).await,
            }
        };
        let failure = match tokio::time::timeout(ATTEMPT, sent).await {
            Ok(Ok(response)) => {
                self.count("acknowledged");
                return Ok(response.into_inner());
            }
            Ok(Err(status)) => Failure::from_status(&status).ok_or(status),
            Err(_) => Err(Status::deadline_exceeded("")),
        };
        match failure {
            Ok(failure) => {
                self.count(failure.reason.as_str_name().trim_start_matches("ERROR_REASON_"));
                Err(Some(failure))
            }
            Err(status) => {
                let word =
                    if status.message().is_empty() { "no answer in time" } else { "no connection" };
                self.count(word);
                let until = self.now() + AVOID_FOR.as_millis() as u64;
                self.suspect[at].store(until, Ordering::Relaxed);
                Err(None)
            }
        }
    }

    fn count(&self, outcome: &str) {
        *self.outcomes.lock().entry(outcome.to_owned()).or_default() += 1;
    }

    /// Formats the number of attempts per outcome.
    pub(crate) fn outcomes(&self) -> String {
        let outcomes = self.outcomes.lock();
        let each: Vec<_> = outcomes.iter().map(|(word, count)| format!("{count} {word}")).collect();
        each.join(", ")
    }
}

/// A request that creates or deletes a VLAN link.
#[derive(Clone, Debug)]
enum Write {
    Create(v1::CreateResourceRequest),
    Delete(v1::DeleteResourceRequest),
}

fn link_name(vid: u16) -> String {
    format!("vlanLinks/gw/{vid}")
}

/// A request to link a VLAN to a bridge.
pub(crate) fn create_link(vid: u16, bridge: &str, request_id: String) -> v1::CreateResourceRequest {
    let link = v1::VlanLink {
        gateway_bridge: "gw".to_owned(),
        vid: vid.into(),
        bridge: bridge.to_owned(),
        join: true,
        ..Default::default()
    };
    let resource = v1::Resource {
        name: link_name(vid),
        spec: Some(Spec::VlanLink(link)),
        ..Default::default()
    };
    v1::CreateResourceRequest { resource: Some(resource), request_id, ..Default::default() }
}

/// The site that the writers expect.
pub(crate) fn site(writers: u16) -> String {
    let bridges: Vec<_> = (0..writers).map(|writer| format!("{{name: b{writer}}}")).collect();
    format!("gatewayBridges: [{{name: gw}}]\nbridges: [{}]\n", bridges.join(", "))
}

/// One writer with VLANs of its own.
#[derive(Debug)]
struct Writer {
    number: u16,
    clients: Arc<Clients>,
    stop: Arc<AtomicBool>,
    ledger: Ledger,
}

impl Writer {
    async fn run(mut self) -> Ledger {
        let mut count = 0_u64;
        while !self.stop.load(Ordering::Relaxed) {
            let vid = 1 + self.number * VLANS + rand::random::<u16>() % VLANS;
            let request_id = format!("w{}-{count}", self.number);
            count += 1;
            let write = if self.ledger.linked.contains(&vid) {
                let name = link_name(vid);
                Write::Delete(v1::DeleteResourceRequest { name, request_id, ..Default::default() })
            } else {
                Write::Create(create_link(vid, &format!("b{}", self.number), request_id))
            };
            self.write(vid, &write).await;
        }
        self.ledger
    }

    /// Retries a write until its outcome is known. It is never abandoned, because an unknown outcome cannot be checked.
    async fn write(&mut self, vid: u16, write: &Write) {
        let begin = Instant::now();
        let request = match write {
            Write::Create(request) => request.request_id.clone(),
            Write::Delete(request) => request.request_id.clone(),
        };
        let mut attempts = 0;
        let response = loop {
            attempts += 1;
            match self.clients.attempt(write).await {
                Ok(response) => break response,
                Err(Some(failure)) if !may_be_repeated(failure.reason) => {
                    let what = format!("{request} (attempt {attempts}): {failure}");
                    self.ledger.violations.push(what);
                    // The effect of this write is unknown, so the ledger cannot be trusted any more.
                    self.stop.store(true, Ordering::Relaxed);
                    return;
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
            if begin.elapsed() > TIMEOUT {
                self.ledger.violations.push(format!("{request}: no outcome in {TIMEOUT:?}"));
                self.stop.store(true, Ordering::Relaxed);
                return;
            }
        };
        match write {
            Write::Create(_) => self.ledger.linked.insert(vid),
            Write::Delete(_) => self.ledger.linked.remove(&vid),
        };
        self.ledger.writes.push(Acknowledged {
            request: request.clone(),
            revision: response.revision,
            at: self.clients.begin.elapsed(),
            took: begin.elapsed(),
            attempts,
        });
        if rand::random::<u8>() < 13 {
            self.repeat(write, &request, response.revision).await;
        }
    }

    /// Repeats an acknowledged write, which must get the same response.
    async fn repeat(&mut self, write: &Write, request: &str, revision: u64) {
        match self.clients.attempt(write).await {
            Ok(again) => {
                self.ledger.repeated += 1;
                if again.revision != revision {
                    let what = format!("{request}: {revision}, repeated {}", again.revision);
                    self.ledger.violations.push(what);
                }
            }
            Err(Some(failure)) if !may_be_repeated(failure.reason) => {
                self.ledger.violations.push(format!("{request}, repeated: {failure}"));
            }
            Err(_) => {}
        }
    }
}

/// Whether the same request may succeed later.
pub(crate) fn may_be_repeated(reason: ErrorReason) -> bool {
    use ErrorReason as R;
    matches!(
        reason,
        R::NoLeader | R::StoreUnavailable | R::OutcomeUnknown | R::Stopping | R::Overloaded
    )
}

/// A running set of writers.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) clients: Arc<Clients>,
    stop: Arc<AtomicBool>,
    writers: Vec<JoinHandle<Ledger>>,
    follower: JoinHandle<History>,
    stop_following: Arc<AtomicBool>,
}

/// The results of a load run.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) ledgers: Vec<Ledger>,
    pub(crate) history: History,
    /// Time from the first write to the last.
    pub(crate) lasted: Duration,
}

impl Load {
    /// Makes the bridges and starts the writers.
    pub(crate) async fn start(trio: &Trio, writers: u16) -> Self {
        trio.apply(&site(writers)).await;
        let clients = Clients::new(trio);
        let stop = Arc::new(AtomicBool::new(false));
        let writer = |number| Writer {
            number,
            clients: Arc::clone(&clients),
            stop: Arc::clone(&stop),
            ledger: Ledger::default(),
        };
        let stop_following = Arc::new(AtomicBool::new(false));
        Self {
            writers: (0..writers).map(|number| tokio::spawn(writer(number).run())).collect(),
            follower: tokio::spawn(follow(Arc::clone(&clients), Arc::clone(&stop_following))),
            stop_following,
            stop,
            clients,
        }
    }

    /// Whether a writer has seen a violation, which stops all writers.
    pub(crate) fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Stops the load, waits for the outcome of every write, and reads the rest of the history.
    pub(crate) async fn end(self) -> Outcome {
        self.stop.store(true, Ordering::Relaxed);
        let mut ledgers = Vec::new();
        for writer in self.writers {
            ledgers.push(writer.await.unwrap());
        }
        let lasted = self.clients.begin.elapsed();
        self.stop_following.store(true, Ordering::Relaxed);
        let history = self.follower.await.unwrap();
        Outcome { ledgers, history, lasted }
    }
}

/// Collects the history continuously, because the cluster discards old records. Reads once more after `stop` is set.
async fn follow(clients: Arc<Clients>, stop: Arc<AtomicBool>) -> History {
    let mut history = History::default();
    loop {
        let last = stop.load(Ordering::Relaxed);
        let begin = Instant::now();
        while !read_new_records(&clients, &mut history).await {
            assert!(!last || begin.elapsed() < TIMEOUT, "the history cannot be read");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        if last {
            return history;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Adds the records that are newer than those in `history`. Returns false if they could not be read.
async fn read_new_records(clients: &Clients, history: &mut History) -> bool {
    let known = history.records.last_key_value().map_or(0, |(revision, _)| *revision);
    let mut config = clients.config[clients.choose()].clone();
    let (mut page_token, mut news) = (String::new(), BTreeMap::new());
    loop {
        let request =
            v1::ListRevisionsRequest { page_size: 1000, page_token, ..Default::default() };
        let asked = tokio::time::timeout(ATTEMPT, config.list_revisions(request)).await;
        let Ok(Ok(page)) = asked else { return false };
        let page = page.into_inner();
        let reached = page.revisions.last().is_none_or(|record| record.revision <= known);
        news.extend(page.revisions.into_iter().map(|record| (record.revision, record.request_id)));
        page_token = page.next_page_token;
        if reached || page_token.is_empty() {
            break;
        }
    }
    for (revision, request) in news {
        let before = history.records.insert(revision, request.clone());
        let same = before.is_none_or(|before| before == request);
        assert!(same, "revision {revision} is {request} now and was another one");
    }
    true
}
