//! The class `Reuse`: VNIs and VIDs move between bridges while hosts run different revisions, also of a cluster
//! that has been replaced.
//!
//! Only the order of events matters here, so this model uses steps instead of time. It drives the real replicated
//! state, quarantine and incremental compiler, and checks every path that the tables allow.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::compile::{
    BridgePortRoute, Compilation, HostView, InterfaceView, Leases, Link, Numbering, Tables, compile,
};
use bridge_model::replicated::{
    Action, Answer, Author, ClusterId, Command, Member, MemberRole, Members, NodeId, Replicated,
    WallTime,
};
use bridge_model::reuse::{Ledger, Marker, PeerRevisions, Quarantine};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::{MacAddr, Name, PeerId, Revision, VlanId, Vni};

use crate::seeds;
use crate::support::Random;

const GATEWAYS: [&str; 2] = ["h0", "h1"];
const HOSTS: [&str; 4] = ["h0", "h1", "h2", "h3"];
const BRIDGES: [&str; 3] = ["red", "green", "blue"];
/// The VNIs, and also the VIDs.
const NUMBERS: [u16; 4] = [10, 11, 12, 13];
const STEPS: u64 = 600;

type Verdict = Result<(), String>;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    StaticElection,
    Lease,
    Mlag,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Change,
    Rollback,
    /// Cuts or repairs the management network of a host.
    Management,
    Install,
    Bfd,
    Report,
    TunnelDown,
    Restart,
    RestartFromOldDisk,
    /// The host founds a new cluster from its site, as after a lost majority.
    NewCluster,
    /// The host joins the newest cluster with an empty disk, unless it follows that cluster already.
    Rejoin,
}

struct Host {
    view: HostView,
    /// Whether the host runs release 0.2.0, which has no quarantine and sends no revision in BFD packets.
    is_old_release: bool,
    has_management: bool,
    running: Replicated,
    /// The cluster that the host has left to found the one that it runs.
    survived: Option<ClusterId>,
    /// Every state that the host's disk has had.
    disks: Vec<(Replicated, Marker)>,
    ledger: Ledger,
    peers: PeerRevisions,
    numbering: Numbering,
    compilation: Compilation,
}

impl Host {
    fn new(host: &str, mode: Mode, is_old_release: bool) -> Self {
        let interface = |text| InterfaceView {
            name: name(text),
            mtu: 1600,
            mac: MacAddr::ZERO,
            link: Link::Up,
        };
        let interfaces = BRIDGES.into_iter().chain(["trunk", "underlay"]).map(interface);
        let mut view = HostView::new(name(host), interfaces.collect());
        view.lags_up.insert(name("bond"));
        view.leases = (mode != Mode::StaticElection).then(|| leases(host));
        let mut numbering = Numbering::default();
        Self {
            compilation: Compilation::new(&Topology::default(), &view, &mut numbering).unwrap(),
            view,
            is_old_release,
            has_management: true,
            running: Replicated::default(),
            survived: None,
            disks: vec![Default::default()],
            ledger: Ledger::default(),
            peers: PeerRevisions::default(),
            numbering,
        }
    }

    fn install(&mut self, state: Replicated) {
        if !self.is_old_release {
            self.ledger = self.ledger.after(&self.view.host, &state);
        }
        self.disks.push((state.clone(), self.ledger.marker().clone()));
        self.running = state;
    }

    fn compile(&mut self) -> Verdict {
        self.view.quarantine = Quarantine::new(&self.ledger, &self.peers);
        let (site, mut numbering) = (&self.running.topology, self.numbering.clone());
        self.compilation = self.compilation.next(site, &self.view, &mut self.numbering).unwrap();
        if self.compilation.is_unaffected()
            || compile(site, &self.view, &mut numbering).unwrap().tables == *self.tables()
        {
            return Ok(());
        }
        Err(format!("{}: the incremental compile differs from a full one", self.view.host))
    }

    fn tables(&self) -> &Tables {
        &self.compilation.compiled().tables
    }

    fn is_gateway(&self) -> bool {
        GATEWAYS.contains(&self.view.host.as_str())
    }

    fn peer(&self, other: &Self) -> Option<PeerId> {
        let mut peers = (0..).map(PeerId).zip(&self.tables().underlay.peers);
        let (id, peer) = peers.find(|(_, peer)| peer.name == other.view.host)?;
        (!self.view.peers_down.contains(&peer.name)).then_some(id)
    }

    /// Returns the VNIs that this host sends to `other`, now or after a fail-over.
    fn sends(&self, other: &Self) -> BTreeSet<Vni> {
        let fids = self.tables().fids.iter();
        let entries = fids.flat_map(|fid| {
            fid.standby.iter().map(|one| &one.replacement).chain(&fid.bridge_ports)
        });
        let vnis = entries.filter_map(|member| match member.route {
            BridgePortRoute::Tunnel { peer, vni } if Some(peer) == self.peer(other) => Some(vni),
            _ => None,
        });
        vnis.collect()
    }

    /// Whether this host accepts a VNI from `other`, with any mark that `other` may set.
    fn accepts(&self, other: &Self, vni: Vni) -> bool {
        self.tables().underlay.vnis.get(&vni).zip(self.peer(other)).is_some_and(|(table, peer)| {
            let is_speaker = table.segments.values().any(|one| one.ingress_port(peer).is_some());
            table.bridge_ports.contains_key(&peer) || other.is_gateway() && is_speaker
        })
    }

    fn has_member(&self, other: &Self) -> bool {
        self.running.members.by_name(&other.view.host).is_some()
    }

    /// Returns the tenant of a VNI: one lifetime of a bridge, identified by its name and creation revision.
    fn tenant(&self, vni: Vni) -> (&Name, Revision) {
        let bridge = self.running.topology.bridges.values().find(|one| one.vni == Some(vni));
        let bridge = &bridge.unwrap().name;
        (bridge, self.running.stamps[&ObjectRef::new(Kind::Bridge, bridge)].created)
    }
}

fn member(at: usize) -> Member {
    Member {
        id: NodeId(at as u64 + 1),
        name: name(HOSTS[at]),
        role: MemberRole::Gateway,
        address: String::new(),
        key: [1; 32],
        joined: WallTime(0),
        incarnation: 0,
    }
}

/// Returns leases in which the two gateways forward alternating VIDs. The gateways keep these leases even without the
/// management network.
fn leases(host: &str) -> Leases {
    let hosts: BTreeMap<_, _> = (1..).map(NodeId).zip(HOSTS.map(name)).collect();
    let lines = NUMBERS.map(|vid| {
        let [designated, backup] = [vid, vid + 1].map(|at| NodeId(u64::from(at % 2) + 1));
        (VlanId::new(vid).unwrap(), DfPair { designated, backup: Some(backup) })
    });
    let own = lines.iter().filter(|(_, line)| hosts[&line.designated].as_str() == host);
    let open = [(name("gw"), own.map(|(vid, _)| *vid).collect())].into();
    let segments = [(name("gw"), DfTable::new(lines).unwrap())].into();
    let assignments = Assignments::new(Assignment { segments, ..Assignment::default() }, None);
    Leases { assignments: assignments.into(), hosts, open, ..Leases::none() }
}

struct World {
    random: Random,
    now: Duration,
    mode: Mode,
    encapsulation: &'static str,
    /// The bridge that owns each VNI in [`NUMBERS`]. A bridge without a VNI does not exist.
    vnis: [Option<&'static str>; 4],
    vids: [Option<&'static str>; 4],
    state: Replicated,
    hosts: [Host; 4],
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mode = random.pick(&[Mode::StaticElection, Mode::Lease, Mode::Mlag]);
        let old_release = random.pick(&[None, None, Some("h0"), Some("h3")]);
        let (cluster, members) =
            (ClusterId([1; 16]), Members::new((0..HOSTS.len()).map(member), []));
        let owners = [Some("red"), Some("green"), Some("blue"), None];
        Self {
            encapsulation: random.pick(&["vxlan", "gre"]),
            random,
            now: Duration::ZERO,
            mode,
            vnis: owners,
            vids: owners,
            state: Replicated { cluster, members, ..Replicated::default() },
            hosts: HOSTS.map(|host| Host::new(host, mode, old_release == Some(host))),
        }
    }

    fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.random.below(len as u64)).unwrap()
    }

    /// Makes a random edit: creates, deletes or renumbers a bridge, swaps VNIs, or relinks a VID.
    fn edit(&mut self) {
        let [one, other] = [(); 2].map(|()| self.index(NUMBERS.len()));
        let bridge = Some(self.random.pick(&BRIDGES));
        match self.random.below(7) {
            0 => self.vnis[one] = None,
            1 => self.vnis.swap(one, other),
            2 => self.vids[one] = None,
            3..=5 if !self.vnis.contains(&bridge) => self.vnis[one] = bridge,
            _ => self.vids[one] = bridge,
        }
    }

    fn site(&mut self) -> Topology {
        let [mut hosts, mut bridges, mut ports, mut links] = [const { String::new() }; 4];
        for (number, host) in (1..).zip(HOSTS) {
            let link = format!("{{interface: underlay, addresses: [192.0.2.{number}/24]}}");
            write!(hosts, "{{name: {host}, vtep: 192.0.2.{number}, underlay: [{link}]}},").unwrap();
        }
        for (vni, bridge) in NUMBERS.into_iter().zip(self.vnis) {
            let Some(bridge) = bridge else { continue };
            write!(bridges, "{{name: {bridge}, vni: {vni}}},").unwrap();
            for host in HOSTS.into_iter().filter(|_| self.random.below(8) > 0) {
                let binding = format!("host: {host}, interface: {bridge}");
                write!(ports, "{{name: {host}-{bridge}, bridge: {bridge}, {binding}}},").unwrap();
            }
            for (vid, _) in NUMBERS.iter().zip(self.vids).filter(|(_, of)| *of == Some(bridge)) {
                write!(links, "{{gatewayBridge: gw, vid: {vid}, bridge: {bridge}, join: true}},")
                    .unwrap();
            }
        }
        let trunks = if self.mode == Mode::Mlag {
            "gatewayBridges: [{name: gw, mode: mlag}]
lags: [{name: bond, members: [{host: h0, interface: trunk}, {host: h1, interface: trunk}]}]
trunks: [{name: t, gatewayBridge: gw, lag: bond}]"
        } else {
            "gatewayBridges: [{name: gw}]
trunks:
- {name: t0, gatewayBridge: gw, host: h0, interface: trunk}
- {name: t1, gatewayBridge: gw, host: h1, interface: trunk}"
        };
        let kind = self.encapsulation;
        let text = format!(
            "hosts: [{hosts}]
tunnelZones: [{{name: dc, kind: {kind}, hosts: {HOSTS:?}}}]
bridges: [{bridges}]
accessPorts: [{ports}]
vlanLinks: [{links}]
{trunks}"
        );
        bridge_model::site::parse("site.yaml", &text).unwrap()
    }

    fn commit(&mut self, action: Action) {
        let command = Command { at: WallTime(0), author: Author::default(), request: None, action };
        let answer = self.state.apply(self.state.revision.0 + 1, &command);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
    }

    fn step(&mut self, step: Step, at: usize) -> Verdict {
        self.now += Duration::from_millis(1);
        match step {
            Step::Change => {
                (0..=self.random.below(3)).for_each(|_| self.edit());
                let site = self.site();
                self.commit(Action::Restore(site.into()));
            }
            Step::Rollback => {
                let to = Revision(self.random.below(self.state.revision.0 + 1));
                self.commit(Action::Rollback { to, expected: None });
            }
            Step::Management => self.hosts[at].has_management ^= true,
            Step::Install => {
                let host = &mut self.hosts[at];
                let follows = host.has_management && host.running.cluster == self.state.cluster;
                host.install(if follows { &self.state } else { &host.running }.clone());
            }
            Step::NewCluster => self.found_cluster(at),
            Step::Rejoin => self.rejoin(at),
            Step::Restart | Step::RestartFromOldDisk => {
                let count = self.hosts[at].disks.len();
                let disk =
                    if matches!(step, Step::Restart) { count - 1 } else { self.index(count) };
                let host = &mut self.hosts[at];
                let (state, marker) = host.disks[disk].clone();
                host.survived = host.survived.filter(|_| host.running.cluster == state.cluster);
                (host.running, host.ledger) = (state, marker.into());
                self.restart(at);
            }
            Step::Bfd | Step::Report | Step::TunnelDown => self.notify_others(step, at),
        }
        self.hosts.iter_mut().try_for_each(Host::compile)?;
        self.pairs().try_for_each(|(from, to)| no_tunnel_joins_two_tenants(from, to))
    }

    fn found_cluster(&mut self, at: usize) {
        let lost = self.hosts[at].running.clone();
        // Release 0.2.0 does not name its cluster.
        if lost.cluster != self.state.cluster || self.hosts.iter().any(|host| host.is_old_release) {
            return;
        }
        let cluster = ClusterId([lost.cluster.0[0] + 1; 16]);
        let members = Members::new([member(at)], []);
        self.state = Replicated { cluster, members, ..Replicated::default() };
        self.commit(Action::Restore(Topology::clone(&lost.topology).into()));
        let host = &mut self.hosts[at];
        (host.ledger, host.survived) = (host.ledger.marker().clone().into(), Some(lost.cluster));
        host.install(self.state.clone());
        self.restart(at);
    }

    fn rejoin(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.running.cluster != self.state.cluster {
            let members = self.state.members.iter().cloned().chain([member(at)]);
            self.state.members = Members::new(members, []);
            (host.ledger, host.survived) = Default::default();
            host.install(self.state.clone());
            self.restart(at);
        }
    }

    /// A starting host takes its tunnels to be up. Its peers do not, until it has answered their BFD packets.
    fn restart(&mut self, at: usize) {
        let ours = self.hosts[at].running.cluster;
        // Nothing tells two clusters apart before the first BFD packet, so the model skips that moment.
        let others = self.hosts.iter().filter(|host| host.running.cluster != ours);
        let down = others.map(|host| host.view.host.clone()).collect();
        let host = &mut self.hosts[at];
        (host.peers, host.view.peers_down) = (PeerRevisions::default(), down);
        self.notify_others(Step::TunnelDown, at);
    }

    fn notify_others(&mut self, step: Step, from: usize) {
        let Host { is_old_release, has_management, .. } = self.hosts[from];
        let Replicated { cluster, revision, .. } = self.hosts[from].running;
        let audience = BTreeSet::clone(self.hosts[from].ledger.audience());
        let (runs, from) = ((cluster, revision), name(HOSTS[from]));
        for host in self.hosts.iter_mut().filter(|host| host.view.host != from) {
            match step {
                Step::TunnelDown => {
                    host.view.peers_down.insert(from.clone());
                    host.peers.record_bfd(self.now, from.clone(), None);
                }
                Step::Bfd => {
                    host.view.peers_down.remove(&from);
                    if !is_old_release {
                        let trailer = audience.contains(&host.view.host).then_some(runs);
                        host.peers.record_bfd(self.now, from.clone(), trailer);
                    }
                }
                Step::Report
                    if has_management && host.has_management && host.running.cluster == cluster =>
                {
                    host.peers.record_report(self.now, from.clone(), runs);
                }
                _ => {}
            }
        }
    }

    fn pairs(&self) -> impl Iterator<Item = (&Host, &Host)> {
        let all = self.hosts.iter().flat_map(|from| self.hosts.iter().map(move |to| (from, to)));
        all.filter(|(from, to)| from.view.host != to.view.host)
    }

    fn run(&mut self, is_shown: bool) -> Verdict {
        let rare = [
            Step::Rollback,
            Step::Management,
            Step::TunnelDown,
            Step::Restart,
            Step::RestartFromOldDisk,
        ];
        (0..HOSTS.len()).try_for_each(|at| self.step(Step::Rejoin, at))?;
        for _ in 0..STEPS {
            let rare = match self.random.below(20) {
                0 => Step::NewCluster,
                1..=6 => Step::Rejoin,
                _ => self.random.pick(&rare),
            };
            let steps = [
                rare,
                Step::Change,
                Step::Install,
                Step::Install,
                Step::Bfd,
                Step::Bfd,
                Step::Report,
            ];
            let (step, at) = (self.random.pick(&steps), self.index(HOSTS.len()));
            if is_shown {
                println!("at revision {}: {step:?} on h{at}", self.state.revision);
            }
            self.step(step, at)?;
        }
        self.hosts.iter_mut().for_each(|host| host.has_management = true);
        for step in [Step::Rejoin, Step::Install, Step::Bfd, Step::Report] {
            (0..HOSTS.len()).try_for_each(|at| self.step(step, at))?;
        }
        let waits = self.hosts.iter().find(|host| host.view.quarantine != Quarantine::default());
        waits.map_or(Ok(()), |host| Err(format!("{} still excludes a host", host.view.host)))
    }
}

fn no_tunnel_joins_two_tenants(from: &Host, to: &Host) -> Verdict {
    let age = |host: &Host| (host.running.cluster, host.running.revision);
    let (older, newer) = if age(from) < age(to) { (from, to) } else { (to, from) };
    let is_one_cluster = older.running.cluster == newer.running.cluster;
    // Hosts that know nothing of each other are like standalone hosts, which are not covered.
    let knows_older = newer.has_member(older) || newer.survived == Some(older.running.cluster);
    if newer.is_old_release || !(is_one_cluster || knows_older && older.has_member(newer)) {
        return Ok(());
    }
    for vni in from.sends(to).into_iter().filter(|vni| to.accepts(from, *vni)) {
        let leak = |what| Err(format!("leak from {} to {}: {what}", from.view.host, to.view.host));
        let (was, is) = (older.tenant(vni), newer.tenant(vni));
        // A new cluster numbers its revisions anew.
        if was.0 != is.0 || is_one_cluster && was.1 != is.1 {
            return leak(format!(
                "VNI {vni} joins {} of revision {} and {} of {}",
                was.0, was.1, is.0, is.1
            ));
        }
        let links = older.running.topology.vlan_links.values();
        for link in links.filter(|link| older.is_gateway() && link.bridge == *was.0) {
            let moved = newer.running.topology.vlan_links.get(&link.key);
            if let Some(now) = moved.filter(|now| now.bridge != link.bridge) {
                return leak(format!("VLAN {} of {} is still in {}", link.key, now.bridge, was.0));
            }
        }
    }
    Ok(())
}

#[test]
fn a_reused_vni_or_vid_never_joins_two_tenants() {
    let range = seeds::range("Reuse", 6, 1).filter(|_| !seeds::is_enumerating());
    seeds::judge("Reuse", range, |seed| {
        let mut world = World::new(seed);
        world.run(seeds::is_traced()).map_err(|violation| format!("{violation} ({:?})", world.mode))
    });
}
