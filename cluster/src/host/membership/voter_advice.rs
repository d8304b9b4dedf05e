//! What follows from who votes, in words, with what to do: for join, remove and status.

use std::collections::BTreeSet;

use bridge_model::replicated::{Member, MemberRole, Members, NodeId};

/// Why a member that has just joined does not vote, and what would change that; nothing if it does, or
/// if a host of its role never should.
pub(crate) fn of_joined(members: &Members, voters: &BTreeSet<NodeId>, me: NodeId) -> Vec<String> {
    let Some(member) = members.get(me) else { return Vec::new() };
    if voters.contains(&me) {
        return Vec::new();
    }
    match member.role {
        MemberRole::Host => Vec::new(),
        MemberRole::Gateway | MemberRole::Witness => {
            vec![spare(member, eligible(members).count())]
        }
    }
}

/// What the voters can bear now that somebody has gone.
pub(crate) fn of_remaining(members: &Members, voters: &BTreeSet<NodeId>) -> Vec<String> {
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
    let eligible_count = eligible(members).count();
    notes.extend(
        eligible(members)
            .filter(|member| !voters.contains(&member.id))
            .map(|member| spare(member, eligible_count)),
    );
    notes
}

fn eligible(members: &Members) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| member.role != MemberRole::Host)
}

fn spare(member: &Member, eligible: usize) -> String {
    let name = &member.name;
    if eligible == 2 && member.role == MemberRole::Witness {
        return format!(
            "{name} follows and does not vote: with two voters, every change would need both. Join \
             a second gateway: `sluice cluster token --join gateway`"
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
    fn the_second_gateway_is_told_to_add_a_witness() {
        let two = members(&[MemberRole::Gateway; 2]);

        let notes = of_joined(&two, &ids(&[1]), NodeId(2));

        assert!(notes[0].contains("sluice cluster token --join witness"), "{notes:?}");
        assert!(of_joined(&two, &ids(&[1]), NodeId(1)).is_empty());
    }

    #[test]
    fn a_fourth_gateway_is_told_that_it_is_a_spare() {
        let four = members(&[MemberRole::Gateway; 4]);

        let notes = of_joined(&four, &ids(&[1, 2, 3]), NodeId(4));

        assert!(
            notes[0].contains("gw-4 follows and does not vote: 4 voters tolerate"),
            "{notes:?}"
        );
    }

    #[test]
    fn a_compute_host_needs_no_explanation() {
        let site = members(&[MemberRole::Gateway, MemberRole::Host]);

        assert!(of_joined(&site, &ids(&[1]), NodeId(2)).is_empty());
    }

    #[test]
    fn whoever_removes_the_third_voter_learns_that_one_is_left() {
        let two = members(&[MemberRole::Gateway; 2]);

        let notes = of_remaining(&two, &ids(&[1]));

        assert!(notes[0].starts_with("one voter is left"), "{notes:?}");
        assert!(notes[1].contains("gw-2 follows"), "{notes:?}");
    }
}
