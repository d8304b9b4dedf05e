//! Tests of the event and MAC history APIs.

use proto::v1;
use proto::v1::gateway_events_client::GatewayEventsClient;
use tonic::{Code, Status};

use crate::client::Client;
use crate::frames::{ALL, frame, tagged, test_mac, text};
use crate::gateway::{Gateway, enter_new_namespaces, ip, wait_for};
use crate::wire::Wire;

impl Client {
    fn events(&self, request: v1::ListEventsRequest) -> Result<v1::ListEventsResponse, Status> {
        let mut service = GatewayEventsClient::new(self.channel.clone());
        Ok(self.wait(service.list_events(request))?.into_inner())
    }

    /// Waits until the history of end host 1 has at least `count` events.
    #[track_caller]
    fn history(&self, count: usize) -> v1::ListMacHistoryResponse {
        let mut service = GatewayEventsClient::new(self.channel.clone());
        let request = v1::ListMacHistoryRequest { mac: text(test_mac(1)), ..Default::default() };
        wait_for("the history", || {
            let history =
                self.wait(service.list_mac_history(request.clone())).unwrap().into_inner();
            (history.events.len() >= count).then_some(history)
        })
    }
}

#[test]
fn mac_history_and_link_events_appear_in_the_list_stream_and_log() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    guest.send(&frame(ALL, test_mac(1), 0));
    client.history(1);
    trunk.send(&tagged(10, ALL, test_mac(1), 0));
    client.history(2);
    let scope = Some(v1::flush_macs_request::Scope::Port("t1".to_owned()));
    client
        .state(|mut c| async move { c.flush_macs(v1::FlushMacsRequest { scope }).await })
        .unwrap();
    guest.send(&frame(ALL, test_mac(1), 0));

    let history = client.history(4);
    let messages: Vec<_> = history.events.iter().map(|event| &event.message[18..]).collect();
    let expected = [
        "learned on a1",
        "moved from a1 to t1 VLAN 10: a frame from it arrived there",
        "flushed from t1 VLAN 10: an operator asked for it",
        "learned on a1",
    ];
    assert_eq!((messages, history.entries[0].port.as_str()), (expected.to_vec(), "a1"));

    let all = client.events(v1::ListEventsRequest::default()).unwrap();
    let (mut paged, mut after, mut more) = (Vec::new(), "oldest".to_owned(), true);
    while more {
        let page =
            client.events(v1::ListEventsRequest { limit: 1, after, ..Default::default() }).unwrap();
        paged.extend(page.events);
        (after, more) = (page.cursor, page.more);
    }
    assert_eq!((paged[0].kind.as_str(), paged[0].action.as_str()), ("host", "started"));
    assert!(all.events.iter().all(|event| paged.contains(event)), "{paged:?}");
    let unknown = v1::ListEventsRequest { after: "yesterday".to_owned(), ..Default::default() };
    assert_eq!(client.events(unknown).unwrap_err().code(), Code::InvalidArgument);

    ip("link set p1 down");
    let (object, actions) = ("trunks/t1".to_owned(), vec!["down".to_owned()]);
    let filter = Some(v1::EventFilter { object, actions, ..Default::default() });
    let mut service = GatewayEventsClient::new(client.channel.clone());
    let request = v1::WatchEventsRequest { filter, after: all.cursor };
    let mut stream = client.wait(service.watch_events(request)).unwrap().into_inner();
    let down = wait_for("the event", || client.wait(stream.message()).unwrap()?.events.pop());
    assert_eq!((down.kind.as_str(), down.object.as_str()), ("link", "interfaces/eth1"));
    drop((stream, service, client));
    let log = gateway.stop();
    assert!(log.contains("event=link.down object=interfaces/eth1"), "{log}");
    assert!(!log.contains("event=mac."), "{log}");
}
