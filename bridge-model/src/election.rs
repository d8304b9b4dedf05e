//! Stateless elections: of the trunk that forwards a VLAN in mode `lease`, and of the forwarding host in mode
//! `stp-transparent`.

pub(crate) mod static_election;

use std::cmp::Reverse;

pub use static_election::forwarders;

use crate::fnv;
use crate::topology::TrunkPort;
use crate::types::{MacAddr, Name, VlanId};

/// Returns a candidate's rank in the election for `vid`; the highest wins. A preferred candidate comes first, and then
/// the highest weight (rendezvous hashing), so removing a candidate moves only its own VLANs. Ties, which are rare with
/// a 64-bit hash, go to the smaller name.
pub fn rank(vid: VlanId, name: &Name, is_preferred: bool) -> (bool, u64, Reverse<&Name>) {
    (is_preferred, weight(vid.get().to_be_bytes(), name), Reverse(name))
}

/// Returns the name of the trunk with the highest [`rank`] for `vid`.
pub fn trunk<'a>(vid: VlanId, trunks: impl IntoIterator<Item = &'a TrunkPort>) -> Option<&'a Name> {
    let ranks = trunks.into_iter().map(|one| rank(vid, &one.name, one.preferred.contains(vid)));
    ranks.max().map(|(_, _, Reverse(name))| name)
}

/// Returns the candidate with the highest [`rank`] for `vid`, if none is preferred.
pub fn forwarder<'a>(
    vid: VlanId,
    candidates: impl IntoIterator<Item = &'a Name>,
) -> Option<&'a Name> {
    candidates.into_iter().max_by_key(|&name| rank(vid, name, false))
}

/// Elects the forwarding host of a gateway bridge in mode `stp-transparent`, from (host, number of VLANs carried)
/// pairs. The host with the most VLANs wins, so that few go unforwarded. Ties go to the highest weight for the gateway
/// bridge.
pub fn stp_forwarder<'a>(
    gateway_bridge: &Name,
    candidates: impl IntoIterator<Item = (&'a Name, usize)>,
) -> Option<&'a Name> {
    let rank = |&(host, vlans): &(&'a Name, usize)| {
        (vlans, weight(gateway_bridge.as_str().bytes(), host), Reverse(host))
    };
    candidates.into_iter().max_by_key(rank).map(|(host, _)| host)
}

/// FNV-1a over key and name, finished by the mixer of `SplitMix64` so that neighbouring VIDs spread.
pub fn weight(key: impl IntoIterator<Item = u8>, name: &Name) -> u64 {
    let hash = fnv::hash64(key.into_iter().chain(name.as_str().bytes()));
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// Derives an individual, locally administered MAC (IEEE 802 clause 8.4) from the [`weight`] of key and name.
pub fn derived_mac(key: impl IntoIterator<Item = u8>, name: &Name) -> MacAddr {
    let [_, _, mut bytes @ ..] = weight(key, name).to_be_bytes();
    bytes[0] = bytes[0] & 0xfc | 0x02;
    MacAddr::new(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_is_balanced_and_removing_a_trunk_moves_only_its_vlans() {
        let names = ["t0", "t1", "t2", "t3"].map(|name| name.parse::<Name>().unwrap());
        let mut counts = [0; 4];
        for vid in VlanId::all() {
            let chosen = forwarder(vid, &names).unwrap();
            let without: Vec<&Name> = names.iter().filter(|name| **name != names[3]).collect();
            let next = forwarder(vid, without).unwrap();
            assert!(chosen == next || chosen == &names[3], "{vid}");
            counts[names.iter().position(|name| name == chosen).unwrap()] += 1;
        }
        assert!(counts.iter().all(|count| (850..1200).contains(count)), "{counts:?}");
    }

    #[test]
    fn preferred_trunk_wins_its_vids_and_no_others() {
        let names = ["t0", "t1"].map(|name| name.parse::<Name>().unwrap());
        let mut trunks =
            names.clone().map(|name| TrunkPort::new(name, "gw".parse().unwrap(), None));
        trunks[1].preferred = VlanId::all().take(100).collect();
        for vid in VlanId::all() {
            let expected = if vid.get() <= 100 { Some(&names[1]) } else { forwarder(vid, &names) };
            assert_eq!(trunk(vid, &trunks), expected, "{vid}");
        }
    }

    #[test]
    fn election_without_candidates_returns_none() {
        assert_eq!(forwarder(VlanId::MIN, []), None);
        assert_eq!(stp_forwarder(&"gw".parse().unwrap(), []), None);
    }

    #[test]
    fn stp_election_prefers_most_vlans_and_spreads_ties() {
        let hosts = ["a", "b", "c"].map(|name| name.parse::<Name>().unwrap());
        let mut counts = [0; 3];
        for index in 0..300 {
            let gateway: Name = format!("gw{index}").parse().unwrap();
            let elect = |vlans: [usize; 3]| stp_forwarder(&gateway, hosts.iter().zip(vlans));
            assert_eq!(elect([1, 2, 1]), Some(&hosts[1]));
            assert_eq!(elect([9, 2, 1]), Some(&hosts[0]));
            let chosen = elect([5, 5, 5]).unwrap();
            assert!(chosen == &hosts[2] || elect([5, 5, 4]) == Some(chosen));
            counts[hosts.iter().position(|host| host == chosen).unwrap()] += 1;
        }
        assert!(counts.iter().all(|count| (60..140).contains(count)), "{counts:?}");
    }
}
