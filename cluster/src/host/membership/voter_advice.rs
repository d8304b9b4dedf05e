//! Advice for the operator about the voter set, shown by join, remove and status.

use std::collections::BTreeSet;

use bridge_model::replicated::{Member, MemberRole, Members, NodeId};

/// Explains why a newly joined member does not vote, and what would change that. Returns nothing if it votes, or if its
/// role never does.
pub(crate) fn after_join(members: &Members, voters: &BTreeSet<NodeId>, me: NodeId) -> Vec<String> {
    let Some(member) = members.get(me) else { return Vec::new() };
    if voters.contains(&me) {
        return Vec::new();
    }
    match member.role {
        MemberRole::Host => Vec::new(),
        MemberRole::Gateway | MemberRole::Witness => {
            vec![non_voter_note(member, members)]
        }
    }
}

/// Describes how many failures the remaining voters tolerate after a removal.
pub(crate) fn after_removal(members: &Members, voters: &BTreeSet<NodeId>) -> Vec<String> {
    let mut notes = Vec::new();
    match voters.len() {
        0 | 2 => {}
        1 => notes.push(
            "one voter is left: if it fails, nothing can be changed until it is back. Fail-over \
             between hosts no longer works"
                .to_owned(),
        ),
        count => notes.push(format!(
            "{count} voters are left: changes are possible while {} of them are up",
            count / 2 + 1
        )),
    }
    notes.extend(
        eligible(members)
            .filter(|member| !voters.contains(&member.id))
            .map(|member| non_voter_note(member, members)),
    );
    notes
}

fn eligible(members: &Members) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| member.role != MemberRole::Host)
}

fn non_voter_note(member: &Member, members: &Members) -> String {
    let (name, eligible) = (&member.name, eligible(members).count());
    if eligible == 2 && members.iter().any(|one| one.role == MemberRole::Witness) {
        return format!(
            "{name} follows and does not vote: with two voters, every change would need both. Join \
             a second gateway: `sluice cluster token --join gateway` on a member, then `sluice \
             cluster join TOKEN` on the new gateway"
        );
    }
    if eligible == 2 {
        return format!(
            "{name} follows and does not vote: with two voters, every change would need both, \
             which is worse than one voter. Add a witness on a third machine: `sluice cluster \
             token --join witness` on a member; there `sluice-witness --name NAME --state DIR \
             --listen ADDRESS:PORT --socket PATH`, then `sluice --endpoints unix:PATH cluster join \
             TOKEN`"
        );
    }
    format!(
        "{name} follows and does not vote: {eligible} voters tolerate no more failures than {}. It \
         becomes a voter when a voter is removed, or when one more gateway or witness joins",
        eligible.saturating_sub(1)
    )
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::WallTime;

    use super::*;

    fn members(roles: &[MemberRole]) -> Members {
        let member = |(at, role): (usize, &MemberRole)| Member {
            id: NodeId(at as u64 + 1),
            name: format!("gw-{}", at + 1).parse().unwrap(),
            role: *role,
            address: String::new(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: 0,
        };
        Members::new(roles.iter().enumerate().map(member), [])
    }

    fn ids(numbers: &[u64]) -> BTreeSet<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn second_gateway_gets_advice_to_add_a_witness() {
        let two = members(&[MemberRole::Gateway; 2]);

        let notes = after_join(&two, &ids(&[1]), NodeId(2));

        assert!(notes[0].contains("sluice cluster token --join witness"), "{notes:?}");
        assert!(after_join(&two, &ids(&[1]), NodeId(1)).is_empty());
    }

    #[test]
    fn gateway_and_witness_get_advice_to_join_a_gateway_whichever_votes() {
        let two = members(&[MemberRole::Gateway, MemberRole::Witness]);
        for voter in [1, 2] {
            let notes = after_removal(&two, &ids(&[voter]));

            assert!(notes[1].contains("--join gateway") && !notes[1].contains("witness"));
        }
    }

    #[test]
    fn fourth_gateway_gets_a_note_that_it_does_not_vote() {
        let four = members(&[MemberRole::Gateway; 4]);

        let notes = after_join(&four, &ids(&[1, 2, 3]), NodeId(4));

        assert!(
            notes[0].contains("gw-4 follows and does not vote: 4 voters tolerate"),
            "{notes:?}"
        );
    }

    #[test]
    fn compute_host_gets_no_voter_advice() {
        let site = members(&[MemberRole::Gateway, MemberRole::Host]);

        assert!(after_join(&site, &ids(&[1]), NodeId(2)).is_empty());
    }

    #[test]
    fn removing_one_of_three_voters_warns_that_only_one_still_votes() {
        let two = members(&[MemberRole::Gateway; 2]);

        let notes = after_removal(&two, &ids(&[1]));

        assert!(notes[0].starts_with("one voter is left"), "{notes:?}");
        assert!(notes[1].contains("gw-2 follows"), "{notes:?}");
    }
}
