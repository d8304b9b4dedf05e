//! Polls a host's counters through the API.

use std::time::Duration;

use proto::v1::{
    GetAccountingRequest, GetStatusRequest, ListDropsRequest, ListPortsRequest, ListTunnelsRequest,
    Peer, Port,
};
use tokio::time::Instant;

use super::sample::{Reading, Sample};
use crate::client::Client;
use crate::failure::Failure;

/// The API's maximum page size.
const PAGE_SIZE: i32 = 10_000;

/// Polls one host, and keeps its last reading.
#[derive(Debug)]
pub(super) struct Source {
    client: Client,
    began: Instant,
    last: Option<Reading>,
}

impl Source {
    pub(super) fn new(client: Client) -> Self {
        Self { client, began: Instant::now(), last: None }
    }

    /// Returns the rates over the `interval` after the last reading. Starts over after a failure or a daemon restart;
    /// the channel reconnects automatically.
    pub(super) async fn next(&mut self, interval: Duration) -> Result<Sample, Failure> {
        loop {
            let before = self.last.take();
            if let Some(before) = &before {
                tokio::time::sleep_until(self.began + before.at + interval).await;
            }
            let now = Box::pin(self.read()).await?;
            let sample = before.and_then(|before| Sample::between(&before, &now));
            self.last = Some(now);
            if let Some(sample) = sample {
                return Ok(sample);
            }
        }
    }

    /// Issues all requests concurrently, so that the counters are from the same moment.
    async fn read(&self) -> Result<Reading, Failure> {
        let client = &self.client;
        let at = self.began.elapsed();
        let [mut for_status, mut for_drops, mut for_workers] = [(); 3].map(|()| client.state());
        let (status, ports, peers, drops, accounting) = tokio::join!(
            client.call("read the status", for_status.get_status(GetStatusRequest {})),
            ports(client),
            peers(client),
            client.call("read the drops", for_drops.list_drops(ListDropsRequest::default())),
            client.call("read the accounting", for_workers.get_accounting(GetAccountingRequest {})),
        );
        Ok(Reading {
            at,
            status: status?,
            ports: ports?,
            peers: peers?,
            drops: drops?.drops,
            workers: accounting?.workers,
        })
    }
}

async fn ports(client: &Client) -> Result<Vec<Port>, Failure> {
    let (mut state, mut all) = (client.state(), Vec::new());
    let mut request =
        ListPortsRequest { with_vlans: true, page_size: PAGE_SIZE, ..Default::default() };
    loop {
        let page = client.call("list the ports", state.list_ports(request.clone())).await?;
        all.extend(page.ports);
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}

async fn peers(client: &Client) -> Result<Vec<Peer>, Failure> {
    let (mut state, mut all) = (client.state(), Vec::new());
    let mut request = ListTunnelsRequest { page_size: PAGE_SIZE, ..Default::default() };
    loop {
        let page = client.call("list the tunnels", state.list_tunnels(request.clone())).await?;
        all.extend(page.peers);
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}
