//! Fuzzes the OVSDB client with a server's byte stream.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bridge_model::types::{Name, VlanId, Vni};
use fabric::{Bridge, Site, Update};
use fabric_ovsdb::Client;

use crate::Outcome;

/// Feeds the client one connection's stream. The updates must not depend on how it is split, and must name only the
/// bridge's VNI. The input counts as read if it yields a MAC.
pub fn ovsdb(input: &[u8]) -> Outcome {
    Client::new("unix:db".to_owned(), site()).controller_replied(input);
    let reported = updates(std::iter::once(input));
    assert_eq!(reported, updates(input.chunks(7)));
    for update in &reported {
        if let Update::Peer(vni, _) | Update::Mac(vni, ..) = update {
            assert_eq!(vni.get(), 1);
        }
    }
    reported.iter().any(|update| matches!(update, Update::Mac(..))).into()
}

fn updates<'a>(mut chunks: impl Iterator<Item = &'a [u8]>) -> Vec<Update> {
    let mut client = Client::new("unix:db".to_owned(), site());
    client.connected();
    match chunks.try_for_each(|chunk| client.receive(chunk)) {
        Ok(()) => assert!(client.tick().is_ok()),
        Err(error) => client.disconnected(&error),
    }
    client.take_output().updates
}

fn site() -> Site {
    let name = |text: &str| text.parse::<Name>().unwrap_or_else(|error| panic!("{error}"));
    let vtep = IpAddr::from([192, 0, 2, 1]);
    let web = Bridge { vni: Vni::new(1).ok(), vlans: vec![(name("gw"), VlanId::MIN)] };
    Site {
        host: name("gw-a"),
        zone: name("dc"),
        vtep,
        own_vtep: vtep,
        attracts: true,
        udp_port: 4789,
        host_vteps: BTreeSet::new(),
        links: Vec::new(),
        bridges: [(name("web"), web)].into(),
    }
}
