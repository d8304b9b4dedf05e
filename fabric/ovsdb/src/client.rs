//! The OVSDB client's state machine. Its inputs are received bytes, site changes and clock ticks; its outputs are bytes
//! to send and updates for the host.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::text::Quoted;
use fabric::{Health, Site, Update};

use crate::cluster::Cluster;
use crate::framing::Framer;
use crate::heartbeat::ControllerHeartbeat;
use crate::message::{self, Message, Tables};
use crate::networks::Networks;
use crate::replica::Replica;
use crate::{Error, bindings, southbound};

/// Seconds of silence after which an echo request is sent.
pub(crate) const PROBE_SECONDS: u32 = 5;
/// Seconds of silence after which the connection is dropped. The server has one thread, which a large transaction
/// occupies for seconds.
pub(crate) const DEAD_SECONDS: u32 = 30;
/// The same if there is another server to try, which has to happen before the controller counts as lost.
const DEAD_SECONDS_IN_LIST: u32 = 10;
/// The only supported UDP port, since the schema has no column for it.
const VXLAN_PORT: u16 = 4789;
const NO_ANSWER: &str = "ovn-controller-vtep does not answer; start it, and check that it reaches \
                         OVN's southbound database and has the version of ovn-northd";
const NO_SOUTHBOUND: &str = "ovn-controller-vtep has lost OVN's southbound database; check that \
                             database, and the route to it";

/// The pending output of a [`Client`].
#[derive(Debug, Default)]
pub struct Output {
    /// Bytes to send to the server.
    pub bytes: Vec<u8>,
    /// Updates for the host, in order.
    pub updates: Vec<Update>,
}

/// One gateway's client of one database, over any number of connections.
#[derive(Debug)]
pub struct Client {
    database: String,
    /// The last error of each server since one has worked.
    failures: BTreeMap<String, String>,
    dead_seconds: u32,
    cluster: Cluster,
    site: Site,
    connection: Connection,
    networks: Networks,
    heartbeat: ControllerHeartbeat,
    health: Option<Health>,
    is_synced: bool,
    /// Problems seen at the last tick. One is reported only if it persists, since most are transient steps of a normal
    /// change.
    suspected: BTreeSet<&'static str>,
    problems: BTreeMap<&'static str, String>,
    output: Output,
}

#[derive(Debug, Default)]
struct Connection {
    framer: Framer,
    /// The copy of the database; `None` until the snapshot has arrived.
    replica: Option<Replica>,
    silent_seconds: u32,
    is_writing: bool,
    needs_plan: bool,
    /// The error of the last transaction, if it failed.
    failure: Option<String>,
}

impl Client {
    /// Creates a client. `database` is the server's address, used in messages.
    pub fn new(database: String, site: Site) -> Self {
        Self {
            database,
            failures: BTreeMap::new(),
            dead_seconds: DEAD_SECONDS,
            cluster: Cluster::default(),
            site,
            connection: Connection::default(),
            networks: Networks::default(),
            heartbeat: ControllerHeartbeat::default(),
            health: None,
            is_synced: false,
            suspected: BTreeSet::new(),
            problems: BTreeMap::new(),
            output: Output::default(),
        }
    }

    /// Takes the output produced since the last call.
    pub fn take_output(&mut self) -> Output {
        std::mem::take(&mut self.output)
    }

    /// Names the server of the next connection, if the database has several.
    pub fn select_server(&mut self, database: String) {
        (self.database, self.dead_seconds) = (database, DEAD_SECONDS_IN_LIST);
    }

    /// Starts monitoring the database on a newly opened connection.
    pub fn connected(&mut self) {
        // The replies come in order, so an unfit server is refused before its data is used.
        self.send(&message::monitor_server());
        self.send(&message::monitor());
    }

    /// Handles a closed or failed connection. Call it after any error from this type's methods. VNIs, peers and MACs
    /// stay in force.
    pub fn disconnected(&mut self, error: &Error) {
        self.connection = Connection::default();
        self.output.bytes.clear();
        self.networks.hold();
        self.heartbeat.disconnected();
        let text = format!("the database at {} {error}", self.database);
        self.failures.insert(self.database.clone(), text);
        let text = self.failures.values().map(String::as_str).collect::<Vec<_>>().join("; ");
        self.set_health(match self.health {
            Some(Health::Up | Health::Stale(_)) => Health::Stale(text),
            Some(Health::Down(_)) | None => Health::Down(text),
        });
    }

    /// Applies a changed site.
    pub fn set_site(&mut self, site: Site) {
        self.site = site;
        self.assign();
        self.review_health();
        self.write();
    }

    /// Processes bytes received from the server.
    pub fn receive(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        self.connection.silent_seconds = 0;
        while let Some(message) = self.connection.framer.next_message(&mut bytes)? {
            match Message::parse(&message)? {
                Message::Snapshot(tables) => self.load(tables)?,
                Message::Update(tables) => self.update(tables)?,
                Message::Server(tables) => self.cluster.check(tables)?,
                Message::Transacted { failure } => {
                    // The server sends a transaction's updates before its reply (ovsdb-server(7), 4.1.5).
                    self.connection.is_writing = false;
                    self.connection.failure = failure;
                }
                Message::HeartbeatWritten { has_succeeded } => {
                    self.heartbeat.written(has_succeeded);
                }
                Message::Echo { reply } => self.send(&reply),
                Message::Other => {}
            }
            self.review_health();
        }
        self.write();
        Ok(())
    }

    /// Processes the controller's reply to `sb-connection-status`, which is empty if there was none.
    pub fn controller_replied(&mut self, reply: &[u8]) {
        self.heartbeat.set_cut_off(southbound::is_lost(reply));
        self.review_health();
    }

    /// Advances the timers by one second while disconnected.
    pub fn tick_offline(&mut self) {
        self.heartbeat.tick();
        self.review_health();
    }

    /// Advances the timers by one second while connected.
    pub fn tick(&mut self) -> Result<(), Error> {
        self.tick_offline();
        self.connection.silent_seconds += 1;
        match self.connection.silent_seconds {
            PROBE_SECONDS => self.send(&message::echo()),
            seconds if seconds >= self.dead_seconds => return Err(Error::Silent),
            _ => {}
        }
        self.connection.needs_plan |= self.connection.failure.is_some();
        self.write();
        self.report_problems();
        Ok(())
    }

    fn load(&mut self, tables: Tables) -> Result<(), Error> {
        self.connection.replica.insert(Replica::default()).apply(tables)?;
        self.failures.clear();
        self.networks.hold();
        self.assign();
        if !std::mem::replace(&mut self.is_synced, true) {
            self.output.updates.push(Update::Synced);
        }
        Ok(())
    }

    fn update(&mut self, tables: Tables) -> Result<(), Error> {
        let Some(replica) = &mut self.connection.replica else {
            return Err(Error::Malformed("an update before the snapshot".to_owned()));
        };
        let changes = replica.apply(tables)?;
        if changes.has_switches {
            self.assign();
        }
        if let Some(replica) = &self.connection.replica {
            self.networks.follow(changes, replica, &mut self.output.updates);
        }
        Ok(())
    }

    fn assign(&mut self) {
        let updates = &mut self.output.updates;
        let Some(replica) = &self.connection.replica else {
            // Even without a database, a site change can revoke a bridge's VNI.
            return self.networks.assign(&self.site, &Replica::default(), updates);
        };
        self.networks.assign(&self.site, replica, updates);
        self.connection.needs_plan = true;
    }

    /// Updates the health. A gateway that misses OVN's changes for long is down, because its VNIs may have been
    /// reassigned to other networks.
    fn review_health(&mut self) {
        let Some(replica) = &self.connection.replica else {
            if let Some(Health::Stale(why)) = &self.health
                && self.heartbeat.is_lost()
            {
                self.set_health(Health::Down(why.clone()));
            }
            return;
        };
        if let Some(fault) = unsupported(&self.site) {
            return self.set_health(Health::Down(fault));
        }
        if let Some(operation) = self.heartbeat.advance(&self.site.host, replica) {
            self.send(&message::heartbeat(&operation));
        }
        // Report down if OVN serves no bridge: a controller that exits deletes the chassis, and the hypervisors then
        // refuse this gateway.
        let unserved = self.networks.faults().first().filter(|_| !self.networks.follows_any());
        let why = if self.heartbeat.is_cut_off_for(0) { NO_SOUTHBOUND } else { NO_ANSWER };
        self.set_health(match unserved {
            Some(fault) => Health::Down(fault.clone()),
            None if self.heartbeat.is_lost() => Health::Down(why.to_owned()),
            None if self.heartbeat.is_late() => Health::Stale(why.to_owned()),
            None => Health::Up,
        });
    }

    fn write(&mut self) {
        let connection = &mut self.connection;
        if let Some(replica) = &connection.replica
            && !connection.is_writing
            && std::mem::take(&mut connection.needs_plan)
            && unsupported(&self.site).is_none()
        {
            let operations = bindings::plan(&self.site, replica);
            if operations.is_empty() {
                connection.failure = None;
            } else {
                connection.is_writing = true;
                self.send(&message::transact(operations));
            }
        }
    }

    fn report_problems(&mut self) {
        let Some(replica) = &self.connection.replica else { return };
        let faults = if self.networks.follows_any() { self.networks.faults() } else { &[] };
        let refused = self.connection.failure.as_ref().map(|failure| {
            format!("the database refuses a change: {}; see its log", Quoted(failure))
        });
        let invalid = replica.invalid.values().map(|fault| {
            format!("a row is ignored, as {fault}; find it with `vtep-ctl list-remote-macs`")
        });
        let duplicates = replica.duplicates.iter().map(|(switch, mac)| {
            let name = Quoted(replica.logical_switches.get(switch).map_or("", |row| &row.name));
            format!("{name} has {mac} behind several VTEPs; remove all its rows but one")
        });
        for (subject, message) in [
            ("Logical_Switch", summary(faults.iter().cloned())),
            ("Physical_Switch", refused),
            ("invalid rows", summary(invalid)),
            ("duplicate MACs", summary(duplicates)),
        ] {
            self.set_problem(subject, message);
        }
    }

    fn set_problem(&mut self, subject: &'static str, message: Option<String>) {
        let before = match &message {
            Some(_) if self.suspected.insert(subject) => return,
            Some(message) => self.problems.insert(subject, message.clone()),
            None => {
                self.suspected.remove(subject);
                self.problems.remove(subject)
            }
        };
        if before != message {
            self.output.updates.push(Update::Problem { subject: subject.to_owned(), message });
        }
    }

    fn set_health(&mut self, health: Health) {
        if self.health.as_ref() != Some(&health) {
            self.health = Some(health.clone());
            self.output.updates.push(Update::Health(health));
        }
    }

    fn send(&mut self, message: &impl ToString) {
        self.output.bytes.extend_from_slice(message.to_string().as_bytes());
    }
}

/// Returns the reason, if any, why OVN cannot use this host as the site describes it.
fn unsupported(site: &Site) -> Option<String> {
    let Site { host, zone, udp_port, .. } = site;
    if site.vtep != site.own_vtep {
        Some(format!("OVN needs an address for each gateway; remove `anycastVtep` of hosts/{host}"))
    } else if site.vtep.is_ipv6() {
        Some(format!("hardware_vtep has only IPv4 tunnels; give hosts/{host} an IPv4 `vtep`"))
    } else if *udp_port != VXLAN_PORT {
        Some(format!("tunnelZones/{zone} has UDP port {udp_port}; OVN needs {VXLAN_PORT}"))
    } else {
        None
    }
}

/// Formats the first fault and a count of the rest.
fn summary(mut faults: impl ExactSizeIterator<Item = String>) -> Option<String> {
    let first = faults.next()?;
    Some(match faults.len() {
        0 => first,
        more => format!("{first} (and {more} more)"),
    })
}
