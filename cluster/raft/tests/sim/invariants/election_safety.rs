//! Election safety: a member never retracts a vote, even across a crash, so no two leaders win the
//! same leadership. A new leader has every acknowledged entry.
//!
//! A leadership is a pair of term and member. openraft orders these pairs, and a vote for a higher
//! one supersedes a lower one, even within a term.

use std::collections::BTreeMap;

use proto::cluster::{PeerRequest, PeerResponse, append_response, peer_request, peer_response};

/// A leadership: the term and the leader's member id.
type Leadership = (u64, u64);

#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// The highest leadership that each member has voted for or followed.
    promised: BTreeMap<u64, Leadership>,
    /// Where each candidate's log ended. A leader's first message does not tell, because it may hold only a part.
    last_index: BTreeMap<Leadership, u64>,
    /// The highest leadership that was won.
    won: Option<Leadership>,
}

impl Elections {
    pub(crate) fn check_request(
        &mut self,
        from: u64,
        request: &PeerRequest,
        acknowledged: u64,
    ) -> Result<(), String> {
        match &request.message {
            Some(peer_request::Message::Vote(asked)) => {
                let vote = asked.vote.unwrap_or_default();
                let last = asked.last.map_or(0, |id| id.index);
                self.last_index.insert((vote.term, vote.node), last);
                self.promise(from, (vote.term, vote.node), "stands for")
            }
            Some(peer_request::Message::Append(append)) => {
                let vote = append.vote.unwrap_or_default();
                let leadership = (vote.term, vote.node);
                if vote.node != from {
                    return Err(format!("{from} speaks as the leader of {leadership:?}"));
                }
                // A later leader may have acknowledged more while the votes for this one were on their way.
                let is_newest = self.won < Some(leadership);
                self.won = self.won.max(Some(leadership));
                match self.last_index.get(&leadership) {
                    Some(last) if is_newest && *last < acknowledged => Err(format!(
                        "{leadership:?} is won with a log up to {last}, but {acknowledged} is acknowledged"
                    )),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn check_response(
        &mut self,
        member: u64,
        asked: &PeerRequest,
        answer: &PeerResponse,
    ) -> Result<(), String> {
        match (&asked.message, &answer.message) {
            (
                Some(peer_request::Message::Vote(asked)),
                Some(peer_response::Message::Vote(answer)),
            ) if answer.granted => {
                let vote = asked.vote.unwrap_or_default();
                self.promise(member, (vote.term, vote.node), "votes for")
            }
            (
                Some(peer_request::Message::Append(asked)),
                Some(peer_response::Message::Append(answer)),
            ) if answer.outcome() == append_response::Outcome::Success => {
                let vote = asked.vote.unwrap_or_default();
                self.promise(member, (vote.term, vote.node), "obeys")
            }
            _ => Ok(()),
        }
    }

    fn promise(&mut self, member: u64, new: Leadership, does: &str) -> Result<(), String> {
        let old = self.promised.entry(member).or_default();
        if new < *old {
            return Err(format!("{member} {does} {new:?} after it had promised {old:?}"));
        }
        *old = new;
        Ok(())
    }
}
