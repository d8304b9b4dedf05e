//! A cluster of three member processes, joined through the API as an operator would.

use std::time::{Duration, Instant};

use proto::failure::Failure;
use proto::v1;
use proto::v1::create_token_request::Purpose;

use crate::load::may_be_repeated;
use crate::member::{Member, Program, TIMEOUT};

/// Three members of one cluster.
#[derive(Debug)]
pub(crate) struct Trio {
    pub(crate) members: Vec<Member>,
}

impl Trio {
    /// Starts three witnesses, which exercise Raft and the disk without forwarding.
    pub(crate) async fn of_witnesses() -> Self {
        let names = ["w1", "w2", "w3"];
        Self::joined(names.map(|name| Member::new(name, Program::Witness)).into()).await
    }

    /// Starts members and joins them to the first.
    pub(crate) async fn joined(mut members: Vec<Member>) -> Self {
        for member in &mut members {
            member.start().await;
        }
        let first = &members[0];
        until("the first member leads", async || {
            first.status().await.is_some_and(|status| status.leader == first.name)
        })
        .await;
        first.cluster().init_cluster(v1::InitClusterRequest {}).await.unwrap();
        for member in &members[1..] {
            join(first, member).await;
        }
        let trio = Self { members };
        trio.settled().await;
        trio
    }

    /// Waits until every member votes, is reachable and is up to date.
    pub(crate) async fn settled(&self) {
        let most = self.members.len();
        until("three members that are up to date", async || {
            let mut newest = None;
            for member in &self.members {
                let Some(status) = member.status().await else { return false };
                let voters = status.members.iter().filter(|member| member.voter).count();
                if status.leader.is_empty() || status.members.len() != most || voters != most {
                    return false;
                }
                let at = (status.leader, status.applied_index);
                if *newest.get_or_insert_with(|| at.clone()) != at {
                    return false;
                }
            }
            true
        })
        .await;
    }

    /// Returns the index of the leader, according to the responding member with the highest term.
    pub(crate) async fn leader(&self) -> Option<usize> {
        let mut newest: Option<v1::Cluster> = None;
        for member in &self.members {
            if let Some(status) = member.status().await
                && !status.leader.is_empty()
                && newest.as_ref().is_none_or(|newest| newest.term < status.term)
            {
                newest = Some(status);
            }
        }
        let leader = newest?.leader;
        self.members.iter().position(|member| member.name == leader)
    }

    /// Asserts that all members have the same state, and returns its digest.
    pub(crate) async fn assert_same_state(&self) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let answer = self.members[0].cluster().hash_state(v1::HashStateRequest {}).await;
            if let Ok(answer) = answer {
                let answer = answer.into_inner();
                let whole = answer.hashes.len() == self.members.len()
                    && answer.hashes.iter().all(|hash| hash.error.is_empty());
                assert!(answer.equal, "the states differ: {answer:?}");
                if whole {
                    return answer.hashes[0].sha256.clone();
                }
            }
            assert!(Instant::now() < deadline, "not everybody says its digest");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Applies a document through the first member.
    pub(crate) async fn apply(&self, document: &str) -> v1::ApplyResponse {
        let request = v1::ApplyRequest { document: document.to_owned(), ..Default::default() };
        self.apply_request(request).await
    }

    /// Sends an `Apply` request through the first member, retrying until its outcome is known.
    pub(crate) async fn apply_request(&self, request: v1::ApplyRequest) -> v1::ApplyResponse {
        let request_id = format!("apply-{:016x}", rand::random::<u64>());
        let request = v1::ApplyRequest { request_id, ..request };
        let config = self.members[0].config();
        let send = || {
            let (mut config, request) = (config.clone(), request.clone());
            async move { config.apply(request).await }
        };
        repeated(send).await
    }
}

/// Joins `member` to the cluster of `of`, with a new token.
pub(crate) async fn join(of: &Member, member: &Member) {
    let purpose = Some(Purpose::Join(member.role().into()));
    let token = v1::CreateTokenRequest { purpose, ..Default::default() };
    let token = of.cluster().create_token(token).await.unwrap().into_inner().token;
    let request = v1::JoinClusterRequest { token, discard_site: true, ..Default::default() };
    let joined = member.cluster().join_cluster(request).await;
    joined.unwrap_or_else(|why| panic!("{} does not join: {why}", member.name));
}

/// Retries a request that has a request ID until its outcome is known.
pub(crate) async fn repeated<T, F>(mut send: impl FnMut() -> F) -> T
where
    F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
{
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let status = match send().await {
            Ok(response) => return response.into_inner(),
            Err(status) => status,
        };
        let passes = Failure::from_status(&status).is_none_or(|why| may_be_repeated(why.reason));
        assert!(passes && Instant::now() < deadline, "{status}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Polls until `probe` returns true, and panics on timeout.
pub(crate) async fn until(what: &str, mut probe: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !probe().await {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
