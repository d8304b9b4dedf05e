//! The `GatewayRebalance` gRPC service, and the hints that suggest it.

use std::time::Duration;

use bridge_model::catalog::condition::Reason;
use bridge_model::replicated::{Action, Author, NodeId, Replicated};
use bridge_model::types::Name;
use failover::Timing;
use failover::coverage::{Coverage, Leg};
use failover::rebalance::{self, Move, Obstacle, Obstacles, Plan, Rebalancer, Share, Step};
use prost::Message as _;
use proto::failure::Failure;
use proto::limits::WAIT_LONGEST;
use proto::v1::gateway_rebalance_server::GatewayRebalance;
use proto::v1::{self, ErrorReason};
use proto::{field, resource};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Request, Response, Status};

use super::super::{Backend, digest, verdicts};
use super::ClusterService;
use crate::host::{Report, SILENCE};

const REBALANCE: &str = "/sluice.v1.GatewayRebalance/Rebalance";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The findings by which a gateway before release 0.4.0 tells that some VLAN may not work there.
const UNHEALTHY: [Reason; 3] =
    [Reason::VlanMissing, Reason::TrunkProbesLost, Reason::ControllerProblem];

#[tonic::async_trait]
impl GatewayRebalance for ClusterService {
    async fn rebalance(
        &self,
        request: Request<v1::RebalanceRequest>,
    ) -> Result<Response<v1::RebalanceResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| run(&*self.backend, author, &request).await;
        self.access.perform(&extensions, REBALANCE, ("", &request), work).await.map(Response::new)
    }
}

/// Returns a hint for each gateway bridge that is worth rebalancing. The `returning` host counts as able to forward,
/// because a host that was just undrained is still outside its shared LAGs.
pub(super) fn hints(
    backend: &dyn Backend,
    state: &Replicated,
    returning: Option<NodeId>,
) -> Vec<String> {
    let mut obstacles = obstacles(backend, state, &backend.coverage());
    obstacles.retain(|(_, host), _| Some(*host) != returning);
    Plan::new(state, &obstacles, None).hints
}

async fn run(
    backend: &dyn Backend,
    author: Author,
    request: &v1::RebalanceRequest,
) -> Result<v1::RebalanceResponse, Failure> {
    let only = field::optional_name("gateway_bridge", &request.gateway_bridge)?;
    let state = backend.read().await?;
    check(backend, &state, only.as_ref())?;
    let plan_for = |state: &Replicated| {
        let obstacles = obstacles(backend, state, &verdicts::current(backend, state));
        Plan::new(state, &obstacles, only.as_ref())
    };
    let plan = plan_for(&state);
    let mut response = to_wire(&state, &plan);
    if !request.etag.is_empty() && request.etag != response.etag {
        let why = "the plan has changed since it was shown, and no VLAN was moved: ask for the plan again";
        return Err(Failure::new(ErrorReason::EtagMismatch, why));
    }
    if request.validate_only || plan.moves.is_empty() {
        return Ok(response);
    }
    let refusal = timeout(WAIT_LONGEST, carry_out(backend, author, &plan.moves)).await;
    response.unmoved_vlans = count(unmoved(backend, &plan.moves));
    if response.unmoved_vlans > 0 {
        response.notes = plan_for(&backend.state()).notes;
        response.notes.extend(refusal.ok().flatten().map(|failure| failure.message));
        response
            .notes
            .push("check `sluice cluster status`, and run `sluice rebalance` again".to_owned());
    }
    Ok(response)
}

fn check(backend: &dyn Backend, state: &Replicated, only: Option<&Name>) -> Result<(), Failure> {
    if let Some(name) = only.filter(|name| !state.topology.gateway_bridges.contains_key(*name)) {
        let why = format!("gatewayBridges/{name} does not exist: see `sluice get gatewayBridges`");
        return Err(Failure::new(ErrorReason::ResourceNotFound, why));
    }
    let own = &backend.options().name;
    if state.members.by_name(own).is_some_and(|member| !member.role.may_vote()) {
        let why = format!("{own} cannot move VLANs: run the command on a gateway or a witness");
        return Err(Failure::new(ErrorReason::RoleInsufficient, why));
    }
    if state.assignments.as_deref().is_some_and(|known| known.current().has_arbiters()) {
        return Ok(());
    }
    let why = if state.members.iter().filter(|member| member.role.may_vote()).count() < 3 {
        "a rebalance needs two gateways and a third voter: add what is missing \
         (`sluice cluster token --join gateway`, or `--join witness`)"
    } else {
        "a rebalance needs leases, which begin once all gateways and witnesses are up: see \
         `sluice cluster status`"
    };
    Err(Failure::new(ErrorReason::NoOtherWay, why))
}

/// Returns the obstacles that the heartbeats show, and those that only reports and verdicts do.
fn obstacles(backend: &dyn Backend, state: &Replicated, coverage: &Coverage) -> Obstacles {
    let mut obstacles = rebalance::obstacles(state, &backend.heartbeats());
    let heard = backend.reports().into_iter().filter(|(_, heard)| heard.age < SILENCE);
    let own = (backend.options().name.clone(), backend.own_report());
    for (host, report) in heard.map(|(host, heard)| (host, heard.report)).chain([own]) {
        if let Some((member, reason)) = state.members.by_name(&host).zip(unhealthy(&report)) {
            for gateway in state.topology.gateway_bridges.keys() {
                let key = (gateway.clone(), member.id);
                obstacles.entry(key).or_insert(Obstacle::Reports(reason));
            }
        }
    }
    rebalance::add_verdicts(&mut obstacles, state, coverage);
    obstacles
}

/// Returns the name of a condition that makes a host a bad place for more VLANs.
fn unhealthy(report: &Report) -> Option<&'static str> {
    let is_reported = |word: &&str| report.findings.iter().flatten().any(|one| one.reason == *word);
    let lacks_vlans = report.lacks_vlans().then_some(Reason::RevisionRefused);
    let is_cut_off = report.has_lost_tunnels.then_some(Reason::TunnelDown);
    let has_problem = report.has_controller_problem.then_some(Reason::ControllerProblem);
    let known = lacks_vlans.or(is_cut_off).or(has_problem).map(Reason::word);
    known.or_else(|| {
        UNHEALTHY
            .into_iter()
            .map(Reason::word)
            .find(is_reported)
            .filter(|_| report.trunks.is_none())
    })
}

/// Proposes the steps, and waits until the hosts report the result. Returns the error of the last proposal, if any.
async fn carry_out(backend: &dyn Backend, author: Author, moves: &[Move]) -> Option<Failure> {
    let (mut rebalancer, started) = (Rebalancer::new(moves.to_vec()), Instant::now());
    let mut refusal = None;
    loop {
        let step = rebalancer.handle(started.elapsed(), &backend.state(), &backend.heartbeats());
        match step {
            Step::Wait => {}
            Step::Propose(next) => {
                refusal = backend.propose(Action::Grant(next), author.clone(), None).await.err();
            }
            Step::Finish => break,
        }
        sleep(POLL_INTERVAL).await;
    }
    let deadline =
        Instant::now() + Timing::of(backend.state().topology.failover_timers()).rebalance_timeout();
    while unmoved(backend, moves) > 0 && rebalancer.is_complete() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    refusal
}

/// Counts the VLANs of the `moves` that do not pass on their new host.
fn unmoved(backend: &dyn Backend, moves: &[Move]) -> usize {
    let coverage = backend.coverage();
    let of_move = |one: &Move| -> usize {
        let verdicts = coverage.of_gateway(&one.gateway).iter();
        let elsewhere = verdicts.filter(|verdict| !verdict.legs_on(&one.to).any(Leg::passes));
        elsewhere.map(|verdict| verdict.vids.intersection(&one.vids).len()).sum()
    };
    moves.iter().map(of_move).sum()
}

fn to_wire(state: &Replicated, plan: &Plan) -> v1::RebalanceResponse {
    let of_move = |one: &Move| v1::VlanMove {
        gateway_bridge: one.gateway.to_string(),
        vids: resource::ranges(&one.vids),
        from: one.from.to_string(),
        to: one.to.to_string(),
    };
    let of_share = |one: &Share| v1::VlanShare {
        gateway_bridge: one.gateway.to_string(),
        host: one.host.to_string(),
        before: count(one.before),
        after: count(one.after),
    };
    let moves: Vec<v1::VlanMove> = plan.moves.iter().map(of_move).collect();
    let bytes: Vec<u8> =
        moves.iter().flat_map(v1::VlanMove::encode_length_delimited_to_vec).collect();
    v1::RebalanceResponse {
        moves,
        shares: plan.shares.iter().map(of_share).collect(),
        warnings: plan.warnings(&state.topology),
        notes: plan.notes.clone(),
        etag: format!("{:016x}", digest(&bytes)),
        unmoved_vlans: count(plan.moves.iter().map(|one| one.vids.len()).sum()),
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
