//! Three gateways of one cluster, each with its own devices, on one kernel.

use std::fs;

use nix::sys::signal::Signal;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};

use crate::client::Client;
use crate::frames::{ALL, frame, number, test_mac, text};
use crate::gateway::{Gateway, enter_new_namespaces, wait_for};
use crate::wire::Wire;

const HOSTS: [&str; 3] = ["a", "b", "c"];

/// Site in which each host `X` has its own bridge with two ports, on the interfaces `vX` and `wX`.
const SITE: &str = "\
hosts: [{name: gw-a}, {name: gw-b}, {name: gw-c}]
bridges: [{name: own-a}, {name: own-b}, {name: own-c}]
accessPorts:
  - {name: v-a, bridge: own-a, host: gw-a, interface: va}
  - {name: w-a, bridge: own-a, host: gw-a, interface: wa}
  - {name: v-b, bridge: own-b, host: gw-b, interface: vb}
  - {name: w-b, bridge: own-b, host: gw-b, interface: wb}
  - {name: v-c, bridge: own-c, host: gw-c, interface: vc}
  - {name: w-c, bridge: own-c, host: gw-c, interface: wc}
";

/// One host: its daemon, and the far ends of its cables.
struct Host {
    gateway: Gateway,
    client: Client,
    wires: [Wire; 2],
    sent: u32,
}

impl Host {
    /// Starts a host with a cluster listener, and with an underlay interface if `tunnelling`.
    fn start(at: usize, site: Option<&str>, tunnelling: bool) -> Self {
        let name = HOSTS[at];
        let wires =
            ["v", "w"].map(|port| Wire::cable(&format!("{port}{name}"), &format!("{port}x{name}")));
        let mut names = vec![format!("v{name}"), format!("w{name}")];
        names.extend(tunnelling.then(|| format!("u{name}")));
        let interfaces = names
            .iter()
            .map(|name| format!("[interfaces.{name}]\nkind = \"af_packet\"\nmtu = 1500\n"));
        let listen = format!("[cluster]\nlisten = \"127.0.0.1:{}\"\n", 7401 + at);
        let text: String = interfaces.chain([listen]).collect();
        let mut gateway = Gateway::named(&format!("gw-{name}"), &text);
        if let Some(site) = site {
            fs::write(gateway.site(), site).unwrap();
        }
        let client = gateway.start();
        Self { gateway, client, wires, sent: 0 }
    }

    fn kill(&mut self) {
        self.gateway.signal(Signal::SIGKILL);
        self.gateway.wait();
    }

    fn restart(&mut self) {
        self.client = self.gateway.start();
    }

    fn token(&self, role: v1::MemberRole) -> String {
        let purpose = Some(v1::create_token_request::Purpose::Join(role.into()));
        let request = v1::CreateTokenRequest { purpose, ..Default::default() };
        wait_for("a token", || {
            let request = request.clone();
            let made = self.client.cluster(|mut c| async move { c.create_token(request).await });
            made.ok().map(|made| made.token)
        })
    }

    #[track_caller]
    fn join(&self, token: String) {
        let request = v1::JoinClusterRequest { token, ..Default::default() };
        self.client.cluster(|mut c| async move { c.join_cluster(request).await }).unwrap();
    }

    /// Applies a document, retrying while there is no leader.
    #[track_caller]
    fn apply(&self, text: &str) -> v1::ApplyResponse {
        let id = format!("{text:.60}");
        wait_for("a leader", || self.try_apply(text, &id).ok())
    }

    fn try_apply(&self, text: &str, request_id: &str) -> Result<v1::ApplyResponse, Failure> {
        let (document, request_id) = (text.to_owned(), request_id.to_owned());
        let request = v1::ApplyRequest { document, request_id, ..Default::default() };
        self.client.apply(request).map_err(|status| Failure::from_status(&status).unwrap())
    }

    /// Sends a numbered frame between the host's two guests, and checks that it is the next to arrive.
    #[track_caller]
    fn assert_forwards(&mut self) {
        self.sent += 1;
        self.wires[0].send(&frame(ALL, test_mac(1), self.sent));
        assert_eq!(number(&self.wires[1].expect()), self.sent, "a frame was lost");
    }

    #[track_caller]
    fn wait_programmed(&self, revision: u64) {
        wait_for("the revision to be programmed", || {
            (self.client.status().applied_revision == revision).then_some(())
        });
    }

    fn has(&self, reason: &str, object: &str) -> bool {
        self.client.conditions().contains(&(reason.to_owned(), object.to_owned()))
    }
}

/// Starts a cluster of three voters, with `site` programmed on all.
fn start_cluster(site: &str, tunnelling: bool) -> [Host; 3] {
    let hosts = [0, 1, 2].map(|at| Host::start(at, (at == 0).then_some(site), tunnelling));
    let [a, b, c] = &hosts;
    let request = v1::InitClusterRequest {};
    a.client.cluster(|mut c| async move { c.init_cluster(request).await }).unwrap();
    b.join(a.token(v1::MemberRole::Gateway));
    c.join(a.token(v1::MemberRole::Gateway));
    wait_for("three voters", || {
        let has_all = |host: &Host| host.client.members().members.iter().all(|one| one.voter);
        hosts.iter().all(has_all).then_some(())
    });
    let revision = a.client.status().revision;
    for host in &hosts {
        host.wait_programmed(revision);
        host.client.wait_forwarding(2);
    }
    hosts
}

fn stop(hosts: [Host; 3]) {
    for host in hosts {
        assert_eq!(host.client.accounting().difference, 0);
        host.gateway.stop();
    }
}

#[test]
fn change_via_any_member_reaches_all_workers_and_site_files() {
    enter_new_namespaces();
    let mut hosts = start_cluster(SITE, false);

    for at in 0..3 {
        let text = format!("bridges: [{{name: by-{}, vni: {}}}]", HOSTS[at], at + 1);
        let revision = hosts[at].apply(&text).revision;
        for host in &mut hosts {
            host.wait_programmed(revision);
            host.assert_forwards();
            let file = fs::read_to_string(host.gateway.site()).unwrap();
            assert!(file.contains(&format!("by-{}", HOSTS[at])), "{file}");
        }
        wait_for("everybody to hear of it", || {
            let members = hosts[0].client.members().members;
            let has = |member: &v1::ClusterMember| member.programmed_revision == Some(revision);
            members.iter().all(has).then_some(())
        });
    }
    for host in &hosts {
        wait_for("quiet", || host.client.conditions().is_empty().then_some(()));
    }
    stop(hosts);
}

#[test]
fn member_that_joins_without_a_revision_reaches_the_reuse_marker() {
    enter_new_namespaces();
    let hosts = start_cluster(SITE, false);

    wait_for("the marker to name both peers", || {
        let marker = fs::read_to_string(hosts[0].gateway.path("state/reuse")).ok()?;
        marker.ends_with(" gw-b gw-c\n").then_some(())
    });
    stop(hosts);
}

#[test]
fn leader_failure_loses_no_frames_and_the_new_leader_accepts_changes() {
    enter_new_namespaces();
    let mut hosts = start_cluster(SITE, false);
    let leader = hosts[0].client.members().leader;
    let at = HOSTS.iter().position(|name| leader == format!("gw-{name}")).unwrap();
    let gone = HOSTS[at];

    hosts[at].kill();
    let others: Vec<usize> = (0..3).filter(|other| *other != at).collect();
    let revision = wait_for("the next leader", || {
        for other in &others {
            hosts[*other].assert_forwards();
        }
        let members = hosts[others[0]].client.members();
        if members.leader.is_empty() || members.leader == leader {
            return None;
        }
        hosts[others[0]].try_apply("bridges: [{name: later, vni: 9}]", "later").ok()
    });
    for other in &others {
        let host = &mut hosts[*other];
        host.wait_programmed(revision.revision);
        let silent = format!("members/gw-{gone}");
        wait_for("the silence to be noticed", || {
            host.assert_forwards();
            host.has("MEMBER_SILENT", &silent).then_some(())
        });
        assert!(!host.has("NO_LEADER", "host"));
    }

    hosts[at].restart();
    hosts[at].wait_programmed(revision.revision);
    hosts[at].client.wait_forwarding(2);
    hosts[at].assert_forwards();
    for host in &hosts {
        wait_for("quiet", || host.client.conditions().is_empty().then_some(()));
    }
    stop(hosts);
}

#[test]
fn lone_member_forwards_from_its_site_file_and_reports_no_leader() {
    enter_new_namespaces();
    let mut hosts = start_cluster(SITE, false);
    // Kill all hosts at once, so that the store has not recorded the commit and no leader is left to confirm it.
    let revision = hosts[1].apply("bridges: [{name: last, vni: 9}]").revision;
    for at in [1, 0, 2] {
        hosts[at].kill();
    }

    let alone = &mut hosts[1];
    alone.restart();

    alone.client.wait_forwarding(2);
    alone.assert_forwards();
    assert_eq!(alone.client.status().revision, revision, "what was acknowledged is not undone");
    wait_for("the condition", || {
        alone.assert_forwards();
        alone.has("NO_LEADER", "host").then_some(())
    });
    let failure = alone.try_apply("bridges: [{name: none}]", "").unwrap_err();
    assert_eq!(failure.reason, ErrorReason::NoLeader, "{}", failure.message);
    assert_eq!(alone.client.status().revision, revision);

    hosts[0].restart();
    hosts[2].restart();
    let later = hosts[1].apply("bridges: [{name: later, vni: 10}]").revision;
    for host in &mut hosts {
        host.wait_programmed(later);
        host.client.wait_forwarding(2);
        host.assert_forwards();
    }
    wait_for("a leader", || (!hosts[1].has("NO_LEADER", "host")).then_some(()));
    stop(hosts);
}

#[test]
fn offline_edit_on_a_cluster_member_is_kept_but_not_loaded() {
    enter_new_namespaces();
    let mut hosts = start_cluster(SITE, false);
    hosts[2].kill();
    let path = hosts[2].gateway.site();
    let edited = format!("{}# mine\n", fs::read_to_string(&path).unwrap()).replace("w-c", "z-c");
    fs::write(&path, &edited).unwrap();
    let revision = hosts[0].apply("bridges: [{name: meanwhile, vni: 9}]").revision;

    hosts[2].restart();

    hosts[2].wait_programmed(revision);
    wait_for("the edit to be noticed", || hosts[2].has("SITE_FILE_EDITED", "host").then_some(()));
    let next = hosts[0].apply("bridges: [{name: next, vni: 10}]").revision;
    hosts[2].wait_programmed(next);
    assert_eq!(fs::read_to_string(&path).unwrap(), edited, "nobody's work is lost");
    let failure = hosts[2].try_apply("bridges: [{name: x}]", "").unwrap_err();
    assert_eq!(failure.reason, ErrorReason::SiteFileChanged, "{}", failure.message);
    // The edit is based on an older revision, so loading it would undo other changes.
    let request = v1::ReloadRequest::default();
    let client = &hosts[2].client;
    let refused = client.config(|mut c| async move { c.reload(request).await }).unwrap_err();
    let failure = Failure::from_status(&refused).unwrap();
    assert_eq!(failure.reason, ErrorReason::RevisionMismatch, "{}", failure.message);
    stop(hosts);
}

#[test]
fn mac_sync_installs_a_mac_on_a_host_that_never_saw_its_frames() {
    let site = "\
hosts:
  - {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: ua, addresses: [192.0.2.1/24]}]}
  - {name: gw-b, vtep: 192.0.2.2, underlay: [{interface: ub, addresses: [192.0.2.2/24]}]}
  - {name: gw-c}
bridges: [{name: web, vni: 5001}, {name: own-a}, {name: own-b}, {name: own-c}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}]
accessPorts:
  - {name: v-a, bridge: web, host: gw-a, interface: va}
  - {name: w-a, bridge: own-a, host: gw-a, interface: wa}
  - {name: v-b, bridge: web, host: gw-b, interface: vb}
  - {name: w-b, bridge: own-b, host: gw-b, interface: wb}
  - {name: v-c, bridge: own-c, host: gw-c, interface: vc}
  - {name: w-c, bridge: own-c, host: gw-c, interface: wc}
";
    enter_new_namespaces();
    drop(Wire::cable("ua", "ub"));
    drop(Wire::cable("uc", "xc"));
    let mut hosts = start_cluster(site, true);
    hosts[1].kill();
    // gw-b is down for this frame, so it can learn the MAC only from MAC sync.
    let (one, two) = (text(test_mac(1)), text(test_mac(2)));
    hosts[0].wires[0].send(&frame(ALL, test_mac(1), 1));
    let here = format!("web {one} v-a");
    wait_for("the station", || (hosts[0].client.mac_lines() == [here.clone()]).then_some(()));

    hosts[1].restart();

    let there = format!("web {one} @gw-a");
    wait_for("the station", || hosts[1].client.mac_lines().contains(&there).then_some(()));

    // Frames to their own source stay on gw-b, so gw-a too can learn these MACs only from MAC sync.
    hosts[1].wires[0].send(&frame(test_mac(1), test_mac(1), 2));
    let moved = format!("web {one} @gw-b");
    wait_for("the move", || hosts[0].client.mac_lines().contains(&moved).then_some(()));
    hosts[1].wires[0].send(&frame(test_mac(2), test_mac(2), 3));
    let second = format!("web {two} @gw-b");
    wait_for("the second", || hosts[0].client.mac_lines().contains(&second).then_some(()));

    // Flushing on the owning host withdraws its MACs from the other host.
    let scope = v1::flush_macs_request::Scope::Bridge("web".to_owned());
    let request = v1::FlushMacsRequest { scope: Some(scope) };
    hosts[1].client.state(|mut c| async move { c.flush_macs(request).await }).unwrap();
    wait_for("them to be forgotten", || hosts[0].client.mac_lines().is_empty().then_some(()));
    stop(hosts);
}
