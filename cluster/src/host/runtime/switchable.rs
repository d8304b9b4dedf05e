//! A transport to other members that exists only once there are keys, and is replaced when they change.

use std::sync::Arc;
use std::time::Duration;

use cluster_raft::transport::{CallError, Callee, Transport};
use parking_lot::RwLock;
use proto::cluster::{PeerRequest, PeerResponse};

/// A transport that can be replaced while a node is using it.
#[derive(Debug, Default)]
pub(crate) struct Switchable(RwLock<Option<Arc<dyn Transport>>>);

impl Switchable {
    pub(crate) fn set(&self, transport: Option<Arc<dyn Transport>>) {
        *self.0.write() = transport;
    }
}

#[tonic::async_trait]
impl Transport for Switchable {
    async fn call(
        &self,
        to: &Callee,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, CallError> {
        let transport = self.0.read().clone();
        let Some(transport) = transport else {
            let why = "this host has no keys (sluice cluster init)".to_owned();
            return Err(CallError::Unreachable { callee: to.clone(), why });
        };
        transport.call(to, request, limit).await
    }

    fn release(&self, to: &Callee) {
        if let Some(transport) = &*self.0.read() {
            transport.release(to);
        }
    }
}
