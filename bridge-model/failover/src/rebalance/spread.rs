//! Distributes VLANs over hosts as evenly as their constraints allow, and among such distributions with the fewest moves.
//!
//! This is a minimum-cost flow, solved by successive shortest paths: each VLAN goes to the least loaded host that it can
//! reach, directly or by displacing other VLANs. Hosts are numbered from 0.

/// VLANs that are interchangeable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    /// The host that forwards them.
    pub(super) origin: usize,
    /// The hosts that may get them.
    pub(super) permitted: Vec<usize>,
}

impl Class {
    /// The number of moves that placing one VLAN on `host` takes.
    fn cost(&self, host: usize) -> isize {
        isize::from(host != self.origin)
    }
}

/// The cheapest known way to add one VLAN to a host's load.
#[derive(Clone, Copy, Debug)]
struct Path {
    cost: isize,
    /// The class of the VLAN that the host gets.
    class: usize,
    /// The host from which that VLAN is displaced; `None` for the VLAN that is being placed.
    from: Option<usize>,
}

/// Takes each class with its number of VLANs, and returns how many of them each host gets, by class and host.
pub(super) fn spread(classes: &[(&Class, usize)], hosts: usize) -> Vec<Vec<usize>> {
    let mut placed = vec![vec![0_usize; hosts]; classes.len()];
    let mut loads = vec![0_usize; hosts];
    for (class, (_, count)) in classes.iter().enumerate() {
        for _ in 0..*count {
            let paths = cheapest_paths(classes, &placed, class, hosts);
            let reached =
                (0..hosts).filter_map(|host| Some((loads[host], paths[host]?.cost, host)));
            let Some((_, _, mut host)) = reached.min() else { break };
            loads[host] += 1;
            while let Some(path) = paths[host] {
                placed[path.class][host] += 1;
                let Some(from) = path.from else { break };
                placed[path.class][from] -= 1;
                host = from;
            }
        }
    }
    placed
}

/// Returns the cheapest path to each host for one more VLAN of the class `new` (Bellman-Ford). There is no negative
/// cycle, because `placed` has the fewest moves for its loads.
fn cheapest_paths(
    classes: &[(&Class, usize)],
    placed: &[Vec<usize>],
    new: usize,
    hosts: usize,
) -> Vec<Option<Path>> {
    let mut paths: Vec<Option<Path>> = vec![None; hosts];
    let (first, _) = classes[new];
    for &host in &first.permitted {
        paths[host] = Some(Path { cost: first.cost(host), class: new, from: None });
    }
    let mut has_improved = true;
    while std::mem::take(&mut has_improved) {
        for (index, (class, _)) in classes.iter().enumerate() {
            for &from in class.permitted.iter().filter(|from| placed[index][**from] > 0) {
                let Some(start) = paths[from] else { continue };
                for &to in &class.permitted {
                    let cost = start.cost - class.cost(from) + class.cost(to);
                    if paths[to].is_none_or(|known| cost < known.cost) {
                        paths[to] = Some(Path { cost, class: index, from: Some(from) });
                        has_improved = true;
                    }
                }
            }
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTS: usize = 3;

    /// Returns the sum of the squared loads, which is least for the most even spread, and the number of moves.
    fn score(vlans: &[&Class], hosts: &[usize]) -> (usize, usize) {
        let load = |host| hosts.iter().filter(|one| **one == host).count();
        let moves = vlans.iter().zip(hosts).filter(|(class, host)| class.origin != **host).count();
        ((0..HOSTS).map(|host| load(host).pow(2)).sum(), moves)
    }

    /// Tries every way to place the VLANs that follow those `chosen`.
    fn best(vlans: &[&Class], chosen: &[usize]) -> (usize, usize) {
        let Some(class) = vlans.get(chosen.len()) else { return score(vlans, chosen) };
        class.permitted.iter().map(|host| best(vlans, &[chosen, &[*host]].concat())).min().unwrap()
    }

    #[test]
    fn spread_matches_an_exhaustive_search() {
        let class = |number: usize| Class {
            origin: number % HOSTS,
            permitted: (0..HOSTS).filter(|host| (number / HOSTS + 1) & (1 << host) != 0).collect(),
        };
        let all: Vec<Class> = (0..7 * HOSTS).map(class).collect();
        for number in 0..all.len().pow(3) {
            let pick = |digit: u32| &all[number / all.len().pow(digit) % all.len()];
            let classes = [(pick(0), 2), (pick(1), 1), (pick(2), 2)];

            let placed = spread(&classes, HOSTS);

            let (mut vlans, mut hosts) = (Vec::new(), Vec::new());
            for ((class, _), counts) in classes.iter().zip(&placed) {
                for (host, count) in counts.iter().enumerate() {
                    assert!(*count == 0 || class.permitted.contains(&host), "{classes:?}");
                    vlans.extend(std::iter::repeat_n(*class, *count));
                    hosts.extend(std::iter::repeat_n(host, *count));
                }
            }
            assert_eq!(vlans.len(), 5, "{classes:?}");
            assert_eq!(score(&vlans, &hosts), best(&vlans, &[]), "{classes:?}");
        }
    }
}
