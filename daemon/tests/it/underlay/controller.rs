//! Tests in which an API client acts as a gateway's fabric controller.

use proto::v1;
use proto::v1::gateway_fabric_client::GatewayFabricClient;
use proto::v1::list_fabric_entries_request::Kind;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::{INTERFACES, Scene};
use crate::client::Client;
use crate::frames::{ALL, frame, test_mac, text};
use crate::gateway::{TIMEOUT, wait_for};
use crate::packets;

const SITE: &str = "\
hosts: [{name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: [192.0.2.1/24]}]}]
bridges: [{name: web, neighborSuppression: true}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a], controlPlane: api}]
accessPorts: [{name: a1, bridge: web, host: gw-a, interface: vm1}]
";
const VNI: u32 = 77;
const NEAR: &str = "192.0.2.9";
const ROUTED: &str = "198.51.100.7";

fn api(client: &Client) -> GatewayFabricClient<Channel> {
    GatewayFabricClient::new(client.channel.clone())
}

struct Controller<'a> {
    client: &'a Client,
    events: Streaming<v1::AttachControllerResponse>,
    session: String,
}

impl<'a> Controller<'a> {
    fn attach(client: &'a Client) -> Self {
        let request = v1::AttachControllerRequest { zone: "dc".to_owned() };
        let attach = || client.wait(api(client).attach_controller(request.clone())).ok();
        let events = wait_for("a session", attach).into_inner();
        let mut controller = Self { client, events, session: String::new() };
        controller.session = controller.next().session;
        controller
    }

    fn next(&mut self) -> v1::AttachControllerResponse {
        let next = async { tokio::time::timeout(TIMEOUT, self.events.message()).await };
        self.client.wait(next).unwrap().unwrap().unwrap()
    }

    fn update(&self, request: v1::UpdateFabricRequest) -> Result<(), Status> {
        let request = v1::UpdateFabricRequest { session: self.session.clone(), ..request };
        self.client.wait(api(self.client).update_fabric(request)).map(drop)
    }
}

/// Builds a full update with the bridge's VNI and some end hosts, each with its VTEP.
fn full_update(hosts: &[(u8, &str)]) -> v1::UpdateFabricRequest {
    let mac = |&(number, vtep): &(u8, &str)| v1::FabricMac {
        vni: VNI,
        mac: text(test_mac(number)),
        vteps: vec![vtep.to_owned()],
        addresses: vec![format!("10.0.0.{number}")],
        ..Default::default()
    };
    let via = vec![v1::fabric_route::NextHop { link: "up0".into(), address: "fe80::9".into() }];
    v1::UpdateFabricRequest {
        bridges: vec![v1::FabricBridge { bridge: "web".into(), vni: Some(VNI), vlans: vec![] }],
        peers: hosts
            .iter()
            .map(|&(_, vtep)| v1::FabricPeer { vni: VNI, vtep: vtep.into() })
            .collect(),
        macs: hosts.iter().map(mac).collect(),
        routes: vec![v1::FabricRoute { to: "198.51.100.0/24".into(), via }],
        synced: true,
        ..Default::default()
    }
}

#[track_caller]
fn wait_for_macs(client: &Client, hosts: &[(u8, &str)]) {
    let line = |&(number, vtep): &(u8, &str)| format!("web {} @{vtep}", text(test_mac(number)));
    let remote = || client.mac_lines().into_iter().filter(|line| line.contains('@'));
    wait_for("the remote MACs", || remote().eq(hosts.iter().map(line)).then_some(()));
}

#[track_caller]
fn wait_for_conditions(client: &Client, wanted: &[&str]) {
    let of_zone =
        || client.conditions().into_iter().filter(|(_, object)| object == "tunnelZones/dc");
    wait_for("the conditions", || {
        of_zone().map(|(reason, _)| reason).eq(wanted.iter().copied()).then_some(())
    });
}

#[test]
fn controller_updates_create_no_site_revision_and_survive_a_disconnect() {
    let scene = Scene::start(SITE, INTERFACES);
    let Scene { client, guest, wire, .. } = &scene;
    scene.address();
    scene.peer.ip("addr add fe80::9/64 dev k0 nodad");
    wait_for_conditions(client, &["CONTROLLER_DOWN"]);
    let (revisions, both) = (client.revisions(), [(2, NEAR), (3, ROUTED)]);
    let mut controller = Controller::attach(client);
    controller.update(full_update(&both)).unwrap();
    wait_for_macs(client, &both);
    wait_for("the next hops", || {
        client.tunnels().iter().all(|peer| peer.state() == v1::peer::State::Up).then_some(())
    });
    let forwards = |number| {
        let inner = frame(test_mac(3), test_mac(1), number);
        guest.send(&inner);
        let outer = wire.expect_where(|outer| outer.ends_with(&packets::vxlan(VNI, &inner)));
        assert_eq!(outer[30..34], [198, 51, 100, 7]);
    };
    forwards(1);
    assert_eq!(wait_for("the local MAC", || controller.next().macs.pop()).mac, text(test_mac(1)));
    let answer = wait_for("an answer to ARP", || {
        guest.send(&packets::arp(
            ALL,
            false,
            (test_mac(1), [10, 0, 0, 1]),
            ([0; 6], [10, 0, 0, 2]),
        ));
        guest.receive().filter(|frame| frame[12..14] == [8, 6])
    });
    assert_eq!(answer[22..28], test_mac(2));

    drop(controller);
    wait_for_conditions(client, &["CONTROLLER_STALE"]);
    let flush =
        v1::FlushMacsRequest { scope: Some(v1::flush_macs_request::Scope::Bridge("web".into())) };
    client.state(|mut state| async move { state.flush_macs(flush).await }).unwrap();
    wait_for_macs(client, &both);
    forwards(2);
    wait_for("the local MAC", || (client.mac_lines().len() == 3).then_some(()));

    let (controller, moved) = (Controller::attach(client), [(1, NEAR), (3, NEAR)]);
    controller.update(full_update(&moved)).unwrap();
    wait_for_macs(client, &moved);
    wait_for_conditions(client, &[]);
    wait_for("the peer to go", || (client.tunnels().len() == 1).then_some(()));
    assert_eq!(client.revisions(), revisions);
}

#[test]
fn malformed_fabric_update_or_one_from_a_replaced_controller_is_refused() {
    let scene = Scene::start(SITE, INTERFACES);
    let client = &scene.client;
    let (old, new) = (Controller::attach(client), Controller::attach(client));
    assert_eq!(old.update(full_update(&[(1, NEAR)])).unwrap_err().code(), Code::NotFound);
    let refusal = new.update(full_update(&[(2, NEAR), (3, "far")])).unwrap_err();
    assert!(refusal.message().contains("peers[1].vtep"), "{refusal}");
    new.update(full_update(&[(4, NEAR), (5, NEAR)])).unwrap();

    let mut page_token = String::new();
    for number in [4, 5] {
        let request = v1::ListFabricEntriesRequest {
            kind: Kind::RemoteMacs.into(),
            vni: None,
            page_size: 1,
            page_token,
        };
        let page = client.wait(api(client).list_fabric_entries(request)).unwrap().into_inner();
        assert_eq!(page.macs[0].mac, text(test_mac(number)));
        page_token = page.next_page_token;
    }
    assert_eq!(page_token, "");
}
