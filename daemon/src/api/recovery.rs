//! Implements `sluice cluster forward-alone`, its marker file, and the conditions that come from VLAN claims.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use failover::claims::{Cause, Claims, Setting};
use failover::gateway::{Event, Gateway};
use failover::{Timing, Vids};
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::drivers::failover::LeaseKeeper;
use crate::state::Shared;
use crate::state::conditions::{Condition, Reason};

/// Interval at which the conditions are refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for writing the marker file. Forwarding does not depend on the write.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

/// Controls whether this host forwards alone, without the other gateways.
#[derive(Debug)]
pub struct Recovery {
    shared: Arc<Shared>,
    keeper: Arc<LeaseKeeper>,
    /// Marker file that exists while this host forwards alone.
    marker: PathBuf,
    /// Whether the marker file was last set to exist. The lock also serialises requests.
    is_marked: Mutex<bool>,
}

impl Recovery {
    /// Restores the setting from the marker file in the directory `state`, and starts monitoring the claims. Call it
    /// within the runtime.
    pub fn start(shared: Arc<Shared>, keeper: Arc<LeaseKeeper>, state: &Path) -> Arc<Self> {
        let marker = state.join("forward-alone");
        let is_marked = marker.exists();
        keeper.handle(Event::Set(Setting::Alone(is_marked)));
        let recovery = Arc::new(Self { shared, keeper, marker, is_marked: Mutex::new(is_marked) });
        tokio::spawn(Arc::clone(&recovery).follow());
        recovery
    }

    pub(super) async fn forward_alone(&self) -> Result<v1::ForwardAloneResponse, Failure> {
        let mut is_marked = self.is_marked.lock().await;
        let refuse = |why: &str| {
            let message = format!("{} need not forward alone: {why}", self.shared.host.name);
            Failure::new(ErrorReason::FieldInvalid, message)
        };
        if !self.with_claims(Claims::has_siblings) {
            return Err(refuse(
                "it shares no VLAN with another gateway. Run this on the surviving gateway",
            ));
        }
        let forwarders = self.keeper.peer_claims();
        let mut conflicts = self.with_claims(Claims::conflicts).into_iter();
        if let Some(conflict) = conflicts.find(|one| {
            one.cause != Cause::Unverified
                && !one.yielded.is_empty()
                && forwarders.contains_key(&one.host)
        }) {
            return Err(refuse(&format!("{conflict}. See `sluice explain FORWARDER_CONFLICT`")));
        }
        self.keeper.handle(Event::Set(Setting::Alone(true)));
        let decided = async {
            while self.with_claims(|claims| {
                claims.is_alone() && !(claims.is_settled() && claims.forwards_all())
            }) {
                sleep(Timing::REVIEW).await;
            }
        };
        let is_done = timeout(Timing::DRAIN_ANSWER, decided).await.is_ok();
        if !self.with_claims(Claims::is_alone) {
            return Err(refuse(
                "another gateway of its cluster answers. See `sluice status` for what is wrong",
            ));
        }
        let mut response = self.response();
        if !is_done {
            response.incomplete = true;
            response.notes.push(
                "some VLANs are not forwarded here yet: another gateway claims them, or this host \
                 lacks its trunk or underlay. See `sluice status`"
                    .to_owned(),
            );
        }
        *is_marked = true;
        if let Err(error) = self.store(true).await {
            response.notes.push(format!("{error}; run the command again after a restart"));
        }
        Ok(response)
    }

    pub(super) async fn undo(&self) -> v1::ForwardAloneResponse {
        let mut is_marked = self.is_marked.lock().await;
        let (was_alone, before) = self.with_claims(|claims| (claims.is_alone(), claims.adopted()));
        self.keeper.handle(Event::Set(Setting::Alone(false)));
        let closed = async {
            while !self.with_claims(Claims::is_settled) {
                sleep(Timing::REVIEW).await;
            }
        };
        let is_done = timeout(Timing::DRAIN_ANSWER, closed).await.is_ok();
        let mut response = self.response();
        response.notes.extend(
            (!is_done).then(|| "a worker has not followed yet: see `sluice status`".to_owned()),
        );
        response.notes.extend(
            (!was_alone).then(|| "it did not forward alone: nothing has changed".to_owned()),
        );
        let open = super::forwarding::vlans(&self.shared, &self.keeper);
        for (gateway, vids) in before.iter().filter(|_| was_alone) {
            let stopped = vids.difference(&open.get(gateway).cloned().unwrap_or_default());
            if !stopped.is_empty() {
                response.notes.push(format!("VLANs of {gateway} that it has stopped: {stopped}"));
            }
        }
        *is_marked = false;
        if let Err(error) = self.store(false).await {
            response.notes.push(format!("{error}; delete that file before a restart"));
        }
        response
    }

    fn with_claims<T>(&self, read: impl FnOnce(&Claims) -> T) -> T {
        self.keeper.with_gateway(|gateway| read(gateway.claims()))
    }

    fn response(&self) -> v1::ForwardAloneResponse {
        self.publish_conditions();
        let vlans = self.with_claims(Claims::adopted).into_iter().map(|(gateway, vids)| {
            let (gateway_bridge, vids) = (gateway.to_string(), proto::resource::ranges(&vids));
            v1::VlansOfGatewayBridge { gateway_bridge, vids }
        });
        let host = self.shared.host.name.to_string();
        v1::ForwardAloneResponse { host, vlans: vlans.collect(), ..Default::default() }
    }

    async fn store(&self, is_alone: bool) -> Result<(), String> {
        let marker = self.marker.clone();
        let write = tokio::task::spawn_blocking(move || {
            if is_alone {
                File::create(&marker)?;
            } else if marker.exists() {
                fs::remove_file(&marker)?;
            }
            marker.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
        });
        let written: io::Result<()> = async { timeout(DISK_TIMEOUT, write).await?? }.await;
        written.map_err(|error| format!("cannot update {}: {error}", self.marker.display()))
    }

    async fn follow(self: Arc<Self>) {
        let mut logged = Vids::new();
        loop {
            sleep(REFRESH_INTERVAL).await;
            self.publish_conditions();
            let adopted = self.with_claims(Claims::adopted);
            for (gateway, vlans) in
                adopted.iter().filter(|(name, vids)| logged.get(*name) != Some(vids))
            {
                tracing::info!(%gateway, %vlans, "forwarding in place of a gateway that has resigned or is absent");
            }
            logged = adopted;
            let Ok(mut is_marked) = self.is_marked.try_lock() else { continue };
            if *is_marked && !self.with_claims(Claims::is_alone) {
                tracing::info!("the cluster is back: this host no longer forwards alone");
                *is_marked = false;
                if let Err(error) = self.store(false).await {
                    tracing::error!(error, "after a restart this host would forward alone again");
                }
            }
        }
    }

    fn publish_conditions(&self) {
        let (conflicts, is_alone) =
            self.with_claims(|claims| (claims.conflicts(), claims.is_alone()));
        let conflicts = conflicts.iter().map(|conflict| {
            let object = format!("gatewayBridges/{}", conflict.gateway);
            Condition::new(conflict.reason(), object, conflict.to_string())
        });
        let alone = is_alone.then(|| {
            Condition::new(Reason::ForwardingAlone, "host", "the silent gateways were declared off")
        });
        let silent = self.keeper.with_gateway(Gateway::is_underlay_silent).then(|| {
            let message = "the underlay has carrier, but no next hop answers; another gateway got answers meanwhile";
            Condition::new(Reason::UnderlaySilent, "host", message)
        });
        self.shared.observed.lock().claims = conflicts.chain(alone).chain(silent).collect();
    }
}
