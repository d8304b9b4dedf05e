//! ARP suppression between two access ports, and its API.

use std::fs;

use proto::v1;
use proto::v1::gateway_suppression_client::GatewaySuppressionClient;
use proto::v1::suppression_entry::State;
use tonic::{Code, Status};

use crate::client::Client;
use crate::frames::{ALL, frame, number, test_mac, text};
use crate::gateway::{Gateway, INTERFACES, enter_new_namespaces, wait_for};
use crate::packets::arp;
use crate::wire::Wire;

const SITE: &str = "\
hosts: [{name: gw-a}]
bridges: [{name: web, neighborSuppression: true}, {name: elsewhere}]
accessPorts:
  - {name: a1, bridge: web, host: gw-a, interface: vm1}
  - {name: a2, bridge: web, host: gw-a, interface: eth1}
";

/// Starts the gateway. Returns it with the wires of the ARP requester and of the address owner.
fn start() -> (Gateway, Client, [Wire; 2]) {
    enter_new_namespaces();
    let wires = [Wire::cable("vm1", "p1"), Wire::cable("eth1", "p2")];
    let mut gateway = Gateway::new(INTERFACES);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);
    (gateway, client, wires)
}

/// Builds end host 1's ARP request for 10.0.0.2.
fn request() -> Vec<u8> {
    arp(ALL, false, (test_mac(1), [10, 0, 0, 1]), ([0; 6], [10, 0, 0, 2]))
}

fn reply(owner: u8) -> Vec<u8> {
    arp(test_mac(1), true, (test_mac(owner), [10, 0, 0, 2]), (test_mac(1), [10, 0, 0, 1]))
}

impl Client {
    fn suppressed(
        &self,
        request: v1::ListSuppressionEntriesRequest,
    ) -> Result<v1::ListSuppressionEntriesResponse, Status> {
        let mut service = GatewaySuppressionClient::new(self.channel.clone());
        Ok(self.wait(service.list_suppression_entries(request))?.into_inner())
    }

    fn flush_suppressed(&self, bridge: &str, address: &str, all: bool) -> Result<u64, Code> {
        let mut service = GatewaySuppressionClient::new(self.channel.clone());
        let (bridge, address) = (bridge.to_owned(), address.to_owned());
        let request = v1::FlushSuppressionEntriesRequest { bridge, address, all };
        let answer = self.wait(service.flush_suppression_entries(request));
        answer.map(|answer| answer.into_inner().flushed).map_err(|status| status.code())
    }

    /// Waits until the cache entry of 10.0.0.2 satisfies `is_wanted`.
    #[track_caller]
    fn wait_entry(&self, is_wanted: impl Fn(&v1::SuppressionEntry) -> bool) {
        let address = "10.0.0.2".to_owned();
        let request = v1::ListSuppressionEntriesRequest { address, ..Default::default() };
        wait_for("the entry", || {
            self.suppressed(request.clone()).unwrap().entries.pop().filter(&is_wanted)
        });
    }

    /// Waits until requests for 10.0.0.2 are answered with the MAC of `owner`.
    #[track_caller]
    fn wait_owner(&self, owner: u8) {
        let mac = text(test_mac(owner));
        self.wait_entry(|entry| entry.mac == mac && entry.state() == State::Answered);
        wait_for("the MAC", || self.mac_lines().into_iter().find(|line| line.contains(&mac)));
    }
}

#[test]
fn s4_repeated_arp_request_updates_the_cached_mac_and_flush_clears_cache() {
    let (gateway, client, [requester, owner]) = start();
    owner.send(&reply(2));
    assert_eq!(requester.expect(), reply(2));
    client.wait_owner(2);

    requester.send(&request());
    assert_eq!(requester.expect(), reply(2));
    requester.send(&frame(ALL, test_mac(1), 9));
    assert_eq!(number(&owner.expect()), 9, "the request is not before it");
    requester.send(&request());
    assert_eq!(owner.expect(), request());
    client.wait_entry(|entry| entry.state() == State::Unconfirmed);
    owner.send(&reply(3));
    assert_eq!(requester.expect(), reply(3));
    client.wait_owner(3);
    requester.send(&request());
    assert_eq!(requester.expect(), reply(3));

    // Rule S6: the requester's address has a new MAC, so the request must reach the owner.
    let newcomer = |to| arp(to, false, (test_mac(4), [10, 0, 0, 1]), ([0; 6], [10, 0, 0, 2]));
    requester.send(&newcomer(ALL));
    assert_eq!(owner.expect(), newcomer(test_mac(3)));

    assert_eq!(client.flush_suppressed("elsewhere", "", false), Ok(0));
    assert_eq!(client.flush_suppressed("web", "10.0.0.2", false), Ok(1));
    assert_eq!(client.flush_suppressed("", "", true), Ok(1));
    assert_eq!(client.flush_suppressed("", "", false), Err(Code::InvalidArgument));
    assert_eq!(client.flush_suppressed("", "10.0.0", false), Err(Code::InvalidArgument));
    assert_eq!(client.flush_suppressed("nowhere", "", false), Err(Code::NotFound));
    assert_eq!(client.accounting().difference, 0);
    gateway.stop();
}

#[test]
fn s8_arp_for_a_static_mac_address_is_answered_and_entries_are_paged() {
    let (gateway, client, [requester, owner]) = start();
    let mac = Some(v1::StaticMac {
        bridge: "web".into(),
        mac: text(test_mac(2)),
        port: "a2".into(),
        addresses: vec!["fe80::2".into(), "10.0.0.2".into()],
        ..Default::default()
    });
    let seed = v1::AddMacRequest { mac, ..Default::default() };
    let added = client.state(|mut c| async move { c.add_mac(seed).await }).unwrap();
    client.wait_programmed(added.revision);
    client.wait_owner(2);

    owner.send(&reply(3));
    assert_eq!(requester.expect(), reply(3));
    client.wait_entry(|entry| entry.seeded && entry.other_mac == text(test_mac(3)));
    assert_eq!(client.flush_suppressed("", "", true), Ok(0));
    requester.send(&request());
    assert_eq!(requester.expect(), reply(2));

    let mac = text(test_mac(2));
    let first = v1::ListSuppressionEntriesRequest { mac, page_size: 1, ..Default::default() };
    let one = client.suppressed(first.clone()).unwrap();
    let second = v1::ListSuppressionEntriesRequest { page_token: one.next_page_token, ..first };
    let two = client.suppressed(second).unwrap();
    let entries = one.entries.iter().chain(&two.entries);
    let listed: Vec<_> = entries.map(|entry| (entry.address.as_str(), entry.state())).collect();
    assert_eq!(listed, [("10.0.0.2", State::Answered), ("fe80::2", State::Unconfirmed)]);
    assert_eq!((two.total_size, two.next_page_token.as_str()), (2, ""));
    gateway.stop();
}
