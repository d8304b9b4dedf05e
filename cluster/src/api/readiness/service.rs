//! The gRPC method handlers of `GatewayReadiness`.

use std::time::Duration;

use bridge_model::replicated::Replicated;
use bridge_model::topology::LinkKey;
use cluster_security::Caller;
use failover::readiness::Fault;
use prost::Message as _;
use proto::failure::Failure;
use proto::field::bad;
use proto::limits::{WAIT_LINKS, WAIT_LONGEST};
use proto::v1::gateway_readiness_server::GatewayReadiness;
use proto::v1::{self, ErrorReason};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Request, Response, Status};

use super::super::config::SizeBudget;
use super::super::survey::{ANSWER_TIMEOUT, Surveyor};
use super::super::{ConfigService, caller, failures, wire};
use super::{GET_HOST, LINKS_PER_CALL, messages};

const WAIT: &str = "/sluice.v1.GatewayReadiness/WaitReady";
/// The first pause between two surveys of a wait. Each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// Answers whether frames pass on VLAN links.
#[derive(Clone, Debug)]
pub(in crate::api) struct ReadinessService {
    config: ConfigService,
    surveyor: Surveyor,
}

impl ReadinessService {
    pub(in crate::api) fn new(config: ConfigService) -> Self {
        Self { surveyor: config.surveyor(), config }
    }

    /// Applies the changes that other members have acknowledged.
    async fn catch_up(&self) -> Result<(), Failure> {
        let backend = &self.surveyor.backend;
        let no_leader = || {
            let message =
                "a link does not exist on this member, which reaches no leader: try again";
            Failure::new(ErrorReason::NoLeader, message)
        };
        backend.status().leader.ok_or_else(no_leader)?;
        timeout(ANSWER_TIMEOUT, backend.read()).await.map_err(|_| no_leader())?.map(drop)
    }

    /// Surveys the links until all are ready, or until `deadline`. No `named` link stands for all.
    async fn wait(
        &self,
        caller: &Caller,
        named: &[LinkKey],
        deadline: Instant,
        budget: SizeBudget,
    ) -> Result<v1::WaitReadyResponse, Failure> {
        // Forwarding needs no leader, so its lack matters only if this member may have missed a new link.
        let behind = self.catch_up().await.err();
        let mut pause = FIRST_PAUSE;
        loop {
            let state = self.surveyor.backend.state();
            let keys = select(&state, named).map_err(|gone| behind.clone().unwrap_or(gone))?;
            let links = self.surveyor.survey(caller, &state, &keys).await;
            if links.iter().all(|link| link.ready) || Instant::now() >= deadline {
                return Ok(response(&state, links, budget));
            }
            sleep_until(deadline.min(Instant::now() + pause)).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }
}

fn select(state: &Replicated, named: &[LinkKey]) -> Result<Vec<LinkKey>, Failure> {
    let links = &state.topology.vlan_links;
    match named.iter().find(|key| !links.contains_key(*key)) {
        Some(missing) => Err(failures::not_found(&messages::resource_name(missing))),
        None if named.is_empty() => Ok(links.keys().cloned().collect()),
        None => Ok(named.to_vec()),
    }
}

fn response(
    state: &Replicated,
    mut links: Vec<v1::LinkReadiness>,
    mut budget: SizeBudget,
) -> v1::WaitReadyResponse {
    let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
    let total_count = count(links.len());
    let ready_count = count(links.iter().filter(|link| link.ready).count());
    links.sort_by_key(|link| link.ready);
    let fitting = links.iter().take_while(|link| budget.try_spend(link.encoded_len())).count();
    links.truncate(fitting);
    let (ready, revision) = (ready_count == total_count, state.revision.0);
    v1::WaitReadyResponse { ready, links, total_count, ready_count, revision }
}

#[tonic::async_trait]
impl GatewayReadiness for ReadinessService {
    async fn wait_ready(
        &self,
        request: Request<v1::WaitReadyRequest>,
    ) -> Result<Response<v1::WaitReadyResponse>, Status> {
        self.config.access().admit(request.extensions(), WAIT).await?;
        let (caller, budget) = (caller::caller(request.extensions())?, SizeBudget::of(&request)?);
        let mut permit = self.config.stream_permit(request.extensions())?;
        let request = request.into_inner();
        let mut named = messages::keys(&request.names, WAIT_LINKS)?;
        named.sort();
        named.dedup();
        let limit = request.timeout.as_ref().map(|span| wire::parse_duration("timeout", span));
        let limit = limit.transpose()?.unwrap_or_default();
        if limit > WAIT_LONGEST {
            let why = format!("longer than {} s: repeat the call instead", WAIT_LONGEST.as_secs());
            return Err(bad("timeout", &why).into());
        }
        tokio::select! {
            answer = self.wait(&caller, &named, Instant::now() + limit, budget) => {
                Ok(Response::new(answer?))
            }
            why = permit.wait_for_end() => Err(Failure::new(ErrorReason::Stopping, why).into()),
        }
    }

    async fn get_host_readiness(
        &self,
        request: Request<v1::GetHostReadinessRequest>,
    ) -> Result<Response<v1::GetHostReadinessResponse>, Status> {
        self.config.access().admit(request.extensions(), GET_HOST).await?;
        let keys = messages::keys(&request.get_ref().names, LINKS_PER_CALL)?;
        let Surveyor { backend, host } = &self.surveyor;
        let found = host.examine_links(&keys);
        let state = |key: &LinkKey| {
            let missing = || Fault::not_programmed(&backend.options().name).into();
            messages::to_wire(key, found.links.get(key).cloned().unwrap_or_else(missing))
        };
        let links = keys.iter().map(state).collect();
        Ok(Response::new(v1::GetHostReadinessResponse { links, revision: found.revision.0 }))
    }
}
